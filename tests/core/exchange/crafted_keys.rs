//! Keys and versions chosen so that fingerprints cancel each other out: digests are equal where the
//! entries are not.

use super::turn;
use crate::support::{
    COLLIDING, NOW, WALL, call, contents, exchange, freshest, keys_in, member, store_with,
    tombstone, value, values,
};
use gossip_sidecar::internals::core::store::{
    Bucket, Entry, Item, Store, Version, WallTime, key_hash,
};

fn fingerprint(record: &Entry) -> u64 {
    Item { hash: key_hash(record.key()), version: record.version }.fingerprint()
}

/// The indices of a subset of the numbers whose XOR is 0, found by Gaussian elimination over GF(2).
/// Any 65 numbers have such a subset.
fn cancelling(numbers: &[u64]) -> Vec<usize> {
    assert!(numbers.len() > 64 && numbers.len() < 128);
    // Each element is paired with a bit set of the numbers whose XOR it is.
    let mut basis: Vec<(u64, u128)> = Vec::new();
    for (index, &number) in numbers.iter().enumerate() {
        let mut rest = number;
        let mut chosen = 1u128 << index;
        for &(element, made_of) in &basis {
            if rest ^ element < rest {
                rest ^= element;
                chosen ^= made_of;
            }
        }

        if rest == 0 {
            return (0..numbers.len()).filter(|index| chosen >> index & 1 > 0).collect();
        }

        basis.push((rest, chosen));
        basis.sort_unstable_by(|a, b| b.cmp(a));
    }
    unreachable!("64 bits have no more than 64 independent numbers")
}

/// A hundred keys within one shard or anywhere.
fn keys(is_one_shard: bool) -> Vec<String> {
    let bucket = if is_one_shard { Bucket::of(0x5a << 56, 2) } else { Bucket::ROOT };
    keys_in(bucket, "crafted", 100)
}

/// Two stores with the same roots of which only the first has the crafted keys.
fn stores_that_differ_in_count(is_one_shard: bool) -> (Store, Store) {
    let in_common = values("common", 1_000);
    let version = Version::new(NOW - 7_200_000, 0, 9);
    let crafted: Vec<Entry> =
        keys(is_one_shard).iter().map(|key| value(key, version, b"v")).collect();
    let fingerprints: Vec<u64> = crafted.iter().map(fingerprint).collect();

    let mut ours = in_common.clone();
    ours.extend(cancelling(&fingerprints).into_iter().map(|index| crafted[index].clone()));
    let with_crafted = store_with(1, &ours);
    let without_crafted = store_with(2, &in_common);

    assert_eq!(with_crafted.root().xor, without_crafted.root().xor);
    assert!(with_crafted.root().count > without_crafted.root().count);
    (with_crafted, without_crafted)
}

/// Two stores with the same roots, counts and keys, which differ in the versions of crafted keys.
fn stores_that_differ_in_versions(is_one_shard: bool) -> (Store, Store) {
    let in_common = values("common", 1_000);
    let written = |key: &String, ms| value(key, Version::new(NOW - ms, 0, 9), b"v");
    let pairs: Vec<[Entry; 2]> = keys(is_one_shard)
        .iter()
        .map(|key| [written(key, 7_200_000), written(key, 7_100_000)])
        .collect();

    let differences: Vec<u64> =
        pairs.iter().map(|pair| fingerprint(&pair[0]) ^ fingerprint(&pair[1])).collect();
    let crafted = cancelling(&differences);
    let side = |chosen: usize| {
        let mut records = in_common.clone();
        records.extend(crafted.iter().map(|&index| pairs[index][chosen].clone()));
        records
    };

    let older = store_with(1, &side(0));
    let newer = store_with(2, &side(1));

    assert_eq!(older.root(), newer.root());
    assert!(contents(&older) != contents(&newer));
    (older, newer)
}

/// The next time at which an exchange checks a shard whose hexadecimal name begins with `shard`.
fn next_check(store: &mut Store, from: WallTime, shard: &str) -> WallTime {
    let is_checked = |&wall: &WallTime| {
        let said = turn(&mut call(member(), store, wall), store);
        String::from_utf8(said).unwrap().contains(&format!("\ncheck {shard}"))
    };
    (0..400_000).map(|ms| from + ms).find(is_checked).expect("each shard has its turn")
}

#[test]
fn keys_that_one_side_alone_has_are_found_at_once() {
    for is_one_shard in [true, false] {
        for initiator_has_them in [true, false] {
            let (mut ours, mut theirs) = stores_that_differ_in_count(is_one_shard);
            if initiator_has_them {
                exchange(&mut ours, &mut theirs, WALL);
            } else {
                exchange(&mut theirs, &mut ours, WALL);
            }
            assert!(contents(&ours) == contents(&theirs), "in one shard: {is_one_shard}");
        }
    }
}

#[test]
fn versions_that_differ_are_found_by_a_check_of_their_shard() {
    for first_initiates in [true, false] {
        let (mut ours, mut theirs) = stores_that_differ_in_versions(true);
        if !first_initiates {
            std::mem::swap(&mut ours, &mut theirs);
        }

        // Another shard is checked: the difference stays hidden.
        let wall = next_check(&mut ours, WALL, "0");
        let outcome = exchange(&mut ours, &mut theirs, wall);
        assert_eq!(outcome.round_trips(), 1, "{}", outcome.transcript());
        assert!(outcome.payload_bytes() <= 128, "{}", outcome.transcript());
        assert!(contents(&ours) != contents(&theirs));

        let wall = next_check(&mut ours, WALL, "5a");
        exchange(&mut ours, &mut theirs, wall);
        assert!(contents(&ours) == contents(&theirs));
    }
}

#[test]
fn keys_that_share_a_hash_are_settled_like_others() {
    // The four digits of `case` in base 4 say what each side has of each of the two keys.
    for case in 0..4_usize.pow(4) {
        let [mut ours, mut theirs] = [1, 2].map(|node| store_with(node, &values("common", 20)));
        for (place, key) in [0, 1, 0, 1].into_iter().enumerate() {
            // No two writes have the same version.
            let version = |ms| Version::new(NOW + ms, key as u16, 9);
            let entry = match case / 4_usize.pow(place as u32) % 4 {
                0 => continue,
                1 => value(COLLIDING[key], version(1), b"v"),
                2 => tombstone(COLLIDING[key], version(2)),
                _ => value(COLLIDING[key], version(3), b"v"),
            };
            let side = if place < 2 { &mut ours } else { &mut theirs };
            let _ = side.merge(entry, WALL);
        }

        let best = freshest([contents(&ours), contents(&theirs)]);
        let outcome = exchange(&mut ours, &mut theirs, WALL + 4);
        assert!(outcome.initiator.is_complete(), "{case}");
        assert_eq!((contents(&ours), contents(&theirs)), (best.clone(), best), "{case}");
    }
}

#[test]
fn one_exchange_in_64_checks_a_shard() {
    let mut store = store_with(1, &values("key", 100));
    let mut checks = 0;
    let mut shards = std::collections::BTreeSet::new();

    for wall in (0..64_000).map(|ms| WALL + ms) {
        let said = turn(&mut call(member(), &mut store, wall), &mut store);
        if let Some((_, check)) = String::from_utf8(said).unwrap().split_once("check ") {
            checks += 1;
            shards.insert(check[..2].to_owned());
        }
    }

    assert!((900..1_100).contains(&checks), "{checks} of 64 000");
    assert!(shards.len() > 240, "{} shards", shards.len());
}

#[test]
fn versions_that_differ_anywhere_are_found_before_long() {
    let (mut ours, mut theirs) = stores_that_differ_in_versions(false);
    let rounds = (1..10_000).find(|round| {
        exchange(&mut ours, &mut theirs, WALL + round * 1_000);
        contents(&ours) == contents(&theirs)
    });
    println!("{rounds:?} exchanges");
    assert!(rounds.is_some(), "the difference stays hidden");
}
