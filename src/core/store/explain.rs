//! Works out which of our recent updates a peer lacks, from the two root digests alone.
//!
//! A root digest is an XOR of fingerprints, and each update changes it by a known amount. If the
//! changes of some updates add up to the difference between our digest and the peer's, those
//! updates *explain* it. Sending just their entries then saves the descent through the hash trie.

use super::digest::Item;
use super::recent_updates::{CANDIDATES, MAX_RECENT_UPDATES, RecentUpdates, Update};

/// How our root digest differs from a peer's.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct Difference {
    xor: u64,
    /// How many more entries we have.
    added_keys: u64,
}

impl RecentUpdates {
    /// Finds the updates that explain a difference in the roots' XOR and entry count, and returns
    /// their key hashes. The keys in `excluded`, which the peer has listed itself, are left out.
    pub fn explain(&self, (xor, added_keys): (u64, u64), excluded: &[u64]) -> Option<Vec<u64>> {
        let difference = Difference { xor, added_keys };
        self.explain_by_subset(difference, excluded)
            .or_else(|| self.explain_by_lag(difference, excluded))
    }

    /// Tries all subsets of the latest few updates. XOR is addition over GF(2), so Gaussian
    /// elimination finds the right subset. The chance of a false match is 2⁻⁴⁸.
    fn explain_by_subset(&self, difference: Difference, excluded: &[u64]) -> Option<Vec<u64>> {
        let candidates: Vec<&Update> = self
            .newest_first()
            .take(CANDIDATES)
            .filter(|update| !excluded.contains(&update.hash))
            .take(MAX_RECENT_UPDATES)
            .collect();

        let mut basis = Vec::new();
        for (index, update) in candidates.iter().enumerate() {
            let row = Row { xor: xor_change(update), members: 1 << index };
            basis.push(row.reduced_by(&basis));
        }

        let solution = Row { xor: difference.xor, members: 0 }.reduced_by(&basis);
        if solution.xor != 0 {
            return None;
        }

        let indices = (0..candidates.len()).filter(|&index| solution.has_member(index));
        let subset = indices.map(|index| candidates[index]);
        let added_keys = subset.clone().filter(|update| update.before.is_none()).count();
        if added_keys as u64 != difference.added_keys {
            return None;
        }
        Some(subset.map(|update| update.hash).collect())
    }

    /// Undoes our updates one by one, the newest first, until the digests agree. This succeeds if
    /// the peer merely lags behind, because our latest updates are still on their way.
    fn explain_by_lag(&self, difference: Difference, excluded: &[u64]) -> Option<Vec<u64>> {
        let updates = || self.newest_first().filter(|update| !excluded.contains(&update.hash));

        let mut undone = Difference::default();
        for (count, update) in (1..).zip(updates()) {
            undone.xor ^= xor_change(update);
            if update.before.is_none() {
                undone.added_keys += 1;
            }

            if undone == difference {
                return Some(updates().take(count).map(|update| update.hash).collect());
            }
        }
        None
    }
}

/// How an update has changed the XOR of the store's fingerprints.
fn xor_change(update: &Update) -> u64 {
    let fingerprint = |version| Item { hash: update.hash, version }.fingerprint();
    update.before.map_or(0, fingerprint) ^ fingerprint(update.version)
}

/// A row of the elimination: a set of updates, and the XOR that they leave. Rows compare by `xor`
/// first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    xor: u64,
    /// One bit for each candidate update.
    members: u32,
}

impl Row {
    /// Clears in `self` the leading bit of each row of the basis. XORing a row into `self` flips
    /// that bit and no higher one, so the smaller of `self` and the sum has the bit cleared.
    fn reduced_by(mut self, basis: &[Row]) -> Self {
        for other in basis {
            let sum = Row { xor: self.xor ^ other.xor, members: self.members ^ other.members };
            self = self.min(sum);
        }
        self
    }

    fn has_member(self, index: usize) -> bool {
        self.members & (1 << index) != 0
    }
}
