//! Reduces the store's log of changes to one change per key, for feeds and for polling clients.

use crate::core::store::{Change, Scope, Store};

pub struct NumberedChange<'a> {
    /// The store's count of changes right after this one.
    pub number: u64,
    pub change: &'a Change,
}

/// The latest change of each key in `scope`, among those after the first `seen`, oldest first.
/// `None` if the store has forgotten some of them.
pub fn latest_change_per_key<'a>(
    store: &'a Store,
    seen: u64,
    scope: &Scope,
) -> Option<Vec<NumberedChange<'a>>> {
    let numbered = (seen + 1..).zip(store.changes.since(seen)?);
    let mut changes: Vec<_> =
        numbered.map(|(number, change)| NumberedChange { number, change }).collect();
    changes.retain(|numbered| scope.includes(numbered.change));

    // Each key's latest change is sorted first, because `dedup_by` keeps the first.
    changes.sort_unstable_by(|left, right| {
        let by_key = left.change.key.cmp(&right.change.key);
        let latest_first = right.number.cmp(&left.number);
        by_key.then(latest_first)
    });
    changes.dedup_by(|left, right| left.change.key == right.change.key);

    changes.sort_unstable_by_key(|change| change.number);
    Some(changes)
}
