//! Merging records from other nodes: the outcome depends neither on their order nor on repeats.

use super::any_record;
use crate::support::{Contents, NOW, WALL, contents, fixed_seed, freshest, store, store_with};
use gossip_sidecar::internals::core::store::{Entry, Version};
use proptest::collection::vec;
use proptest::prelude::*;

/// Some records, and the same records in another order with some of them repeated.
fn records_and_shuffled() -> impl Strategy<Value = (Vec<Entry>, Vec<Entry>)> {
    vec(any_record(), 0..25).prop_flat_map(|records| {
        let repeats = prop::sample::subsequence(records.clone(), 0..=records.len());
        let originals = records.clone();
        let with_repeats = repeats.prop_map(move |repeats| [originals.clone(), repeats].concat());
        (Just(records), with_repeats.prop_shuffle())
    })
}

proptest! {
    #![proptest_config(fixed_seed(300))]

    #[test]
    fn merging_is_commutative_associative_and_idempotent(
        (records, shuffled) in records_and_shuffled(),
        split in any::<prop::sample::Index>(),
    ) {
        let as_map = |record: &Entry| Contents::from([(record.key().into(), record.clone())]);
        let expected = freshest(records.iter().map(as_map));

        let in_order = store_with(1, &records);
        prop_assert_eq!(&contents(&in_order), &expected);

        let any_order = store_with(2, &shuffled);
        prop_assert_eq!(&contents(&any_order), &expected);
        prop_assert_eq!(any_order.root(), in_order.root());

        // Two nodes learn a part each, and then one merges all that the other has.
        let (left, right) = shuffled.split_at(split.index(shuffled.len() + 1));
        let mut left = store_with(3, left);
        let right = store_with(4, right);
        for entry in contents(&right).into_values() {
            let _ = left.merge(entry, WALL);
        }
        prop_assert_eq!(&contents(&left), &expected);
        prop_assert_eq!(left.root(), in_order.root());
    }
}

#[test]
fn an_ephemeral_record_that_replaces_a_lasting_value_loses_its_flag() {
    let lasting = Entry::new("key", Version::new(NOW, 0, 2), b"old", None);
    let brief = Entry::new("key", Version::new(NOW, 1, 3), b"new", Some(NOW + 1_000));
    let records = [lasting, brief.with_ephemeral(true)];
    let is_ephemeral = |records| store_with(1, records).entry("key").unwrap().is_ephemeral();

    assert!(is_ephemeral(&records[1..]), "the ephemeral record alone");
    assert!(!is_ephemeral(&records[..]), "after the lasting value");
}

#[test]
fn a_record_from_the_future_that_arrives_again_does_not_make_a_version_repeat() {
    let later = NOW + 3_600_000;
    let future = Entry::new("key", Version::new(later, 0, 2), b"old", Some(NOW + 1_000));
    let mut store = store(1);

    let [first, second] = [b"one", b"two"].map(|value| {
        let _ = store.merge(future.clone().with_ephemeral(true), WALL);
        let _ = store.put("key", value.to_vec(), Some(2_000), WALL);
        let version = store.entry("key").unwrap().version;

        // The time jumps ahead for a moment, so that the value expires.
        assert!(store.purge_expired(WALL + 60_000) > 0);
        version
    });
    assert!(first < second);
}
