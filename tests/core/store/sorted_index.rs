//! The store's sorted index of keys: that it agrees with a sorted map, and that a read
//! visits few entries beyond those that it returns.

use crate::support::{COLLIDING, WALL, contents, sized};
use fastrand::Rng;
use gossip_sidecar::internals::api::{self, Feed, FeedStep, Listing, Response, TextFormat};
use gossip_sidecar::internals::core::store::{
    Defaults, Entry, Limits, MAX_RANGE_KEYS, SHARDS, Scope, Store, Timestamp, UNOBSERVED, Version,
    WallTime, key_hash,
};
use std::collections::{BTreeMap, BTreeSet};
use std::io::BufRead;

/// The most entries that reading one range of the index visits.
const RANGE: u64 = MAX_RANGE_KEYS as u64;

fn empty_store(seed: u64) -> Store {
    Store::new(1, seed, Limits { max_store_bytes: 1 << 30, tombstone_ttl_ms: 500 })
}

/// Mostly a letter and one of `numbers` numbers; now and then a key that is an edge case.
fn any_key(rng: &mut Rng, numbers: u32) -> String {
    match rng.u8(..100) {
        0 => COLLIDING[rng.usize(..2)].to_owned(),
        1 => ["", "a", "a/", "é", "\u{10ffff}"][rng.usize(..5)].to_owned(),
        _ => format!("{}/{}", rng.choice(['a', 'b', 'z']).unwrap(), rng.u32(..numbers)),
    }
}

/// The versions that readers see, found by looking at every entry.
fn visible(store: &Store, wall: WallTime) -> BTreeMap<String, Version> {
    let stored = contents(store).into_keys().map(String::from);
    let defaults = store.defaults().sorted().iter().map(|entry| entry.key().to_owned());
    let with_version = |key: String| store.find(&key, wall).map(|entry| (key, entry.version));
    stored.chain(defaults).filter_map(with_version).collect()
}

/// What a value adds to the ETag of a list. Pods that differ in this cannot answer 304 for each
/// other.
fn etag_hash(key: &str, version: Version) -> u64 {
    let text = version.to_string();
    let (time, node) = text.split_once('-').unwrap();
    let [time, node] = [time, node].map(|digits| u64::from_str_radix(digits, 16).unwrap());

    let mut mixed = key_hash(key) ^ time ^ node.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Asserts that walks and digests for some random prefixes agree with a sorted map.
fn assert_agrees(store: &mut Store, rng: &mut Rng, numbers: u32, wall: WallTime) {
    let all = visible(store, wall);
    for _ in 0..10 {
        let prefix: String = any_key(rng, numbers).chars().take(rng.usize(..5)).collect();
        let after = rng.bool().then(|| any_key(rng, numbers));
        let with_prefix = || all.iter().filter(|(key, _)| key.starts_with(&prefix));

        let wanted = with_prefix().filter(|(key, _)| Some(*key) > after.as_ref());
        let wanted: Vec<_> = wanted.map(|(key, version)| (&**key, *version)).collect();
        let walk = store.indexed().values(&prefix, after.as_deref(), wall);
        let found: Vec<_> = walk.map(|entry| (entry.key(), entry.version)).collect();
        assert!(found == wanted, "{prefix:?} after {after:?}");

        let digest = store.indexed().digest(&prefix, wall);
        let xor = with_prefix().fold(0, |xor, (key, version)| xor ^ etag_hash(key, *version));
        assert_eq!((digest.xor, digest.count), (xor, with_prefix().count()), "{prefix:?}");
    }
}

/// Asserts that the pages of some random levels agree with rolling up every key of a sorted map.
fn assert_levels_agree(store: &mut Store, rng: &mut Rng, numbers: u32, wall: WallTime) {
    let all = visible(store, wall);
    for _ in 0..3 {
        let prefix: String = any_key(rng, numbers).chars().take(rng.usize(..4)).collect();
        let separator = rng.choice(["/", "/1", "1", "11", "7", "é"]).unwrap();
        let after = rng.bool().then(|| any_key(rng, numbers));

        let roll_up = |rest: &str| match rest.split_once(separator) {
            Some((folder, _)) => format!("{prefix}{folder}{separator}"),
            None => format!("{prefix}{rest}"),
        };
        let names = all.keys().filter_map(|key| key.strip_prefix(&prefix)).map(roll_up);
        let wanted: BTreeSet<String> = names.filter(|name| Some(name) > after.as_ref()).collect();

        let limit = 1 + rng.usize(..=wanted.len().min(1_000));
        let listing = Listing { prefix, separator: Some(separator.to_owned()), after, limit };
        assert!(all_pages(store, listing.clone(), wall).iter().eq(&wanted), "{listing:?}");
    }
}

/// The names on all pages, each of which begins after the last name of the one before.
fn all_pages(store: &mut Store, mut listing: Listing, wall: WallTime) -> Vec<String> {
    let mut names = Vec::new();
    loop {
        let response = respond(store, &listing, TextFormat::Json, wall);
        let body: serde_json::Value = serde_json::from_slice(&response.body).unwrap();
        let page = body["keys"].as_array().unwrap();
        names.extend(page.iter().map(|name| name.as_str().unwrap().to_owned()));
        if response.has_more == Some(false) {
            return names;
        }

        assert_eq!(page.len(), listing.limit);
        listing.after = names.last().cloned();
    }
}

/// Deletes or writes a random key. One write in five expires.
fn change_any_key(
    store: &mut Store,
    rng: &mut Rng,
    numbers: u32,
    deleting_percent: u8,
    wall: WallTime,
) {
    let key = any_key(rng, numbers);
    if rng.u8(..100) < deleting_percent {
        let _ = store.delete(&key, wall);
    } else {
        let ttl_ms = (rng.u8(..5) == 0).then(|| rng.u64(1..2_000));
        let _ = store.put(&key, Vec::new(), ttl_ms, wall);
    }
}

#[test]
fn walks_levels_and_digests_agree_with_a_sorted_map_whatever_changes_between_the_steps() {
    compare_with_sorted_map(1..sized(4, 24));
}

/// A test of its own, since it takes as long as all other seeds together.
#[test]
fn walks_levels_and_digests_agree_with_a_large_sorted_map() {
    compare_with_sorted_map(0..1);
}

fn compare_with_sorted_map(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let rng = &mut Rng::with_seed(seed);
        // The largest map has several groups of ranges. At full size its shards are sliced too.
        let largest = sized(8_000, 60_000);
        let numbers = if seed == 0 { largest } else { [30, 1_000, 6_000][seed as usize % 3] };
        let mut store = empty_store(seed);
        let mut wall = WALL;

        for round in 0..sized(4, 8) {
            let deleting_percent = [0, 30, 95][round % 3];
            for _ in 0..4 * numbers {
                change_any_key(&mut store, rng, numbers, deleting_percent, wall);

                // Round 0 has no index, round 1 builds it between the changes, and later rounds
                // keep it.
                if round == 1 && rng.u32(..300) == 0 {
                    store.extend_index();
                }
            }

            let mut defaults = Defaults::default();
            for _ in 0..20 {
                defaults.insert(&any_key(rng, numbers), Vec::new()).unwrap();
            }
            store.set_defaults(defaults, wall);

            // The purge lags behind, so some expired values are not tombstones yet.
            wall = wall + 700;
            while store.purge_expired(wall - 300) > 0 {}
            if round > 0 {
                assert_agrees(&mut store, rng, numbers, wall);
                assert_levels_agree(&mut store, rng, numbers, wall);
            }
        }
    }
}

/// A store with the keys `key/0000000`, `key/0000001`, and so on.
fn filled(count: u64) -> Store {
    let mut store = empty_store(1);
    for number in 0..count {
        let _ = store.put(&format!("key/{number:07}"), Vec::new(), None, WALL);
    }
    store
}

/// How many entries the store visits during `act`.
fn visited_by(store: &mut Store, act: impl FnOnce(&mut Store)) -> u64 {
    let before = store.entries_visited();
    act(store);
    store.entries_visited() - before
}

fn list(store: &mut Store, prefix: &str, after: Option<String>, limit: usize) -> Response {
    let listing = Listing { prefix: prefix.to_owned(), separator: None, after, limit };
    respond(store, &listing, TextFormat::Plain, WALL)
}

fn respond(store: &mut Store, listing: &Listing, format: TextFormat, wall: WallTime) -> Response {
    let allocate = &mut |_| Some(Vec::new());
    api::list(store.indexed(), listing, format, &Default::default(), allocate, wall).unwrap()
}

/// Follows a feed until it is up to date, and returns the number of its `put` events.
fn follow_until_synced(store: &mut Store, prefix: &str) -> usize {
    let _ = store.changes.watch();
    let mut feed = Feed::new(Scope { prefix: prefix.to_owned(), changed_only: false }, None, store);

    let mut puts = 0;
    loop {
        let mut out = String::new();
        let step = feed.write_next(store, &Default::default(), &mut out, 64 * 1024, WALL).unwrap();
        puts += out.matches("event: put").count();
        if matches!(step, FeedStep::UpToDate { .. }) {
            return puts;
        }
    }
}

#[test]
fn without_a_read_by_prefix_nothing_is_put_in_order() {
    let mut store = filled(10_000);
    assert!(store.delete("key/0000001", WALL).is_some());
    assert_eq!(store.entries_visited(), 0);
}

#[test]
fn the_index_is_built_in_short_steps_that_visit_each_entry_a_few_times() {
    const KEYS: u64 = 200_000;
    let mut store = filled(KEYS);

    let mut is_complete = false;
    while !is_complete {
        let visited = visited_by(&mut store, |store| is_complete = store.extend_index());
        assert!(visited <= 1_000, "{visited} entries in one step");
    }

    assert!((KEYS..3 * KEYS).contains(&store.entries_visited()), "{}", store.entries_visited());
}

#[test]
fn a_handful_of_keys_costs_the_same_in_any_map() {
    for count in [1_000, 30_000, sized(60_000, 400_000)] {
        let mut store = filled(count);
        let _ = store.indexed();

        for number in (0..count).step_by(count as usize / 50) {
            let prefix = format!("key/{number:07}/");
            for key in ["a", "b", "c"] {
                let _ = store.put(&(prefix.clone() + key), Vec::new(), None, WALL);
            }

            let listed = visited_by(&mut store, |store| {
                let body = list(store, &prefix, None, 10).body;
                assert_eq!(body.iter().filter(|&&byte| byte == b'\n').count(), 3);
            });
            let followed =
                visited_by(&mut store, |store| assert_eq!(follow_until_synced(store, &prefix), 3));
            let deleted = visited_by(&mut store, |store| {
                let response =
                    api::delete_prefix(store, &prefix, TextFormat::Plain, WALL, UNOBSERVED);
                assert_eq!(response.deleted, Some(3));
            });

            // The keys may lie in two ranges. A list reads both a second time for its ETag, and a
            // deletion reads them a second time to check that all keys can be deleted.
            assert!(listed <= 4 * RANGE, "{listed}");
            assert!(followed <= 2 * RANGE, "{followed}");
            assert!(deleted <= 4 * RANGE, "{deleted}");
        }
    }
}

#[test]
fn a_level_costs_the_same_however_many_keys_its_folders_hide() {
    for count in [3_000, sized(30_000, 300_000)] {
        let mut store = empty_store(1);
        for number in 0..count {
            let _ = store.put(&format!("top/{}/{number}", number % 3), Vec::new(), None, WALL);
        }
        let _ = store.indexed();

        let separator = Some("/".to_owned());
        let listing = Listing { prefix: "top/".to_owned(), separator, after: None, limit: 10 };
        let visited = visited_by(&mut store, |store| {
            assert_eq!(all_pages(store, listing, WALL), ["top/0/", "top/1/", "top/2/"]);
        });

        // At most two ranges where each folder begins, one at the end, and two for the ETag.
        assert!(visited <= 9 * RANGE, "{visited} of {count}");
    }
}

#[test]
fn a_page_of_very_many_large_folders_ends_early_and_the_next_goes_on() {
    let mut store = empty_store(1);
    for number in 0..200_000 {
        let _ = store.put(&format!("top/{:04}/{number}", number / 100), Vec::new(), None, WALL);
    }
    let _ = store.indexed();

    let separator = Some("/".to_owned());
    let mut listing = Listing { prefix: "top/".to_owned(), separator, after: None, limit: 10_000 };

    let first = respond(&mut store, &listing, TextFormat::Plain, WALL);
    let listed = first.body.lines().count();
    assert!(first.has_more == Some(true) && (500..1_500).contains(&listed), "{listed}");

    listing.after = Some(format!("top/{:04}/", listed - 1));
    let second = respond(&mut store, &listing, TextFormat::Plain, WALL);
    assert!(second.body.starts_with(format!("top/{listed:04}/\n").as_bytes()));
}

#[test]
fn deleted_keys_cost_a_reader_nothing() {
    let mut store = filled(50_000);
    let _ = store.indexed();

    let deleting = visited_by(&mut store, |store| {
        assert_eq!(
            api::delete_prefix(store, "key/", TextFormat::Plain, WALL, UNOBSERVED).deleted,
            Some(50_000)
        );
    });
    assert!(deleting < 50_000 * 5 / 2, "{deleting}");

    assert_eq!(store.tombstones(), 50_000);
    let listing = visited_by(&mut store, |store| assert_eq!(list(store, "", None, 1).body, b""));
    assert_eq!(listing, 0);
}

#[test]
fn all_pages_and_a_whole_feed_visit_each_entry_about_once() {
    for count in [10_000, sized(30_000, 200_000)] {
        let mut store = filled(count);
        let _ = store.indexed();

        let listed = visited_by(&mut store, |store| {
            for page in 0..count / 1_000 {
                let after = (page * 1_000).checked_sub(1).map(|last| format!("key/{last:07}"));
                let body = list(store, "", after, 1_000).body;
                assert_eq!(body.len(), 1_000 * "key/0000000\n".len());
            }
        });
        let followed = visited_by(&mut store, |store| {
            assert_eq!(follow_until_synced(store, ""), count as usize);
        });

        assert!(listed.max(followed) < count * 5 / 4, "{listed} and {followed} of {count}");
    }
}

#[test]
fn the_newest_values_are_known_without_a_search_until_most_of_them_are_deleted() {
    const SHOWN: usize = 24;
    let newest = |store: &Store| -> Vec<String> {
        store.newest_values(WALL).take(SHOWN).map(|entry| entry.key().to_owned()).collect()
    };
    let names = |numbers: std::ops::Range<u64>| -> Vec<String> {
        numbers.rev().map(|number| format!("key/{number:07}")).collect()
    };
    let mut store = filled(10_000);

    // One busy key does not displace the other new values.
    for _ in 0..10_000 {
        let _ = store.put("key/0009999", Vec::new(), None, WALL);
    }
    assert!(store.find_newest(SHOWN));
    assert_eq!(newest(&store), names(9_976..10_000));

    // Old values that arrive late do not take the place of the deleted ones.
    assert_eq!(store.delete_all(&names(9_000..10_000), WALL, UNOBSERVED), Ok(1_000));
    for number in 0..30 {
        let old = Entry::lasting(
            &number.to_string(),
            Version::new(Timestamp::from_unix_ms(1), number, 2),
            [],
        );
        let _ = store.merge(old, WALL);
    }

    let steps = (1..).find(|_| store.find_newest(SHOWN));
    assert_eq!(steps, Some(SHARDS));
    assert_eq!(newest(&store), names(8_976..9_000));
    assert!(store.find_newest(SHOWN));
}
