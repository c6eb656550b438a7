//! Merging: its laws.

use super::any_record;
use crate::support::{WALL_MS, contents, fixed_seed, freshest, store, store_with};
use gossip_sidecar::{Entry, Version};
use proptest::collection::vec;
use proptest::prelude::*;

proptest! {
    #![proptest_config(fixed_seed(300))]

    #[test]
    fn merging_is_commutative_associative_and_idempotent(
        (records, shuffled) in vec(any_record(), 0..25).prop_flat_map(|records| {
            // All records in another order, and some of them more than once.
            let again = prop::sample::subsequence(records.clone(), 0..=records.len());
            let twice = again.prop_map({
                let records = records.clone();
                move |again| [records.clone(), again].concat()
            });
            (Just(records), twice.prop_shuffle())
        }),
        split in any::<prop::sample::Index>(),
    ) {
        let forth = store_with(1, &records);
        let best = freshest(records.iter().map(|r| [(r.key().into(), r.clone())].into()));
        prop_assert_eq!(&contents(&forth), &best);

        let any_order = store_with(2, &shuffled);
        prop_assert_eq!(&contents(&any_order), &best);
        prop_assert_eq!(any_order.root(), forth.root());

        // Two nodes learn a part each, and then one merges all that the other has.
        let (left, right) = shuffled.split_at(split.index(shuffled.len() + 1));
        let mut left = store_with(3, left);
        let right = store_with(4, right);
        for entry in contents(&right).into_values() {
            let _ = left.merge(entry, WALL_MS);
        }
        prop_assert_eq!(&contents(&left), &best);
        prop_assert_eq!(left.root(), forth.root());
    }
}

#[test]
fn an_ephemeral_record_that_replaces_a_lasting_value_loses_its_mark() {
    let lasting = Entry::new("key", Version::new(WALL_MS, 0, 2), b"old", None);
    let brief = Entry::new("key", Version::new(WALL_MS, 1, 3), b"new", Some(WALL_MS + 1_000));
    let records = [lasting, brief.ephemeral(true)];
    let is_marked = |records| store_with(1, records).entry("key").unwrap().is_ephemeral();
    assert!(is_marked(&records[1..]) && !is_marked(&records[..]));
}

#[test]
fn a_record_from_the_future_that_arrives_again_does_not_make_a_version_repeat() {
    let later_ms = WALL_MS + 3_600_000;
    let future = Entry::new("key", Version::new(later_ms, 0, 2), b"old", Some(WALL_MS + 1_000));
    let mut store = store(1);
    let [first, second] = [b"one", b"two"].map(|value| {
        let _ = store.merge(future.clone().ephemeral(true), WALL_MS);
        let _ = store.put("key", value.to_vec(), Some(2_000), WALL_MS);
        let version = store.entry("key").unwrap().version;
        // The time jumps ahead for a moment.
        assert!(store.purge_expired(WALL_MS + 60_000) > 0);
        version
    });
    assert!(first < second);
}
