//! Tells whether an entry already existed at an earlier revision of this store.
//!
//! Entries do not record the revision at which they were stored, since that would cost memory for
//! each of them. Instead, a *checkpoint* records the oldest version that was stored after its
//! revision. Any entry with an even older version must have been there before.

use crate::core::store::version::Version;

/// The most checkpoints kept. Older ones lie further apart. Even among a million revisions, the gap
/// before a checkpoint is at most half of the checkpoint's *age*: the number of revisions since.
pub const MAX_CHECKPOINTS: usize = 64;

/// Ratios are compared as integers, in parts of this number.
const RATIO_SCALE: u64 = 1 << 16;

#[derive(Clone, Copy)]
pub struct Checkpoint {
    pub revision: u64,
    /// The oldest version that was stored after that revision, if any was.
    pub oldest_since: Option<Version>,
}

/// A store's checkpoints, sorted by revision.
#[derive(Default)]
pub struct Checkpoints {
    by_revision: Vec<Checkpoint>,
}

impl Checkpoints {
    /// Whether a current entry with this version existed at `revision`. False if in doubt.
    pub fn existed_at(&self, revision: u64, version: Version) -> bool {
        let Some(checkpoint) = self.at(revision) else { return false };
        checkpoint.oldest_since.is_none_or(|oldest| version < oldest)
    }

    /// The latest checkpoint that is no later than `revision`.
    pub fn at(&self, revision: u64) -> Option<&Checkpoint> {
        self.all().iter().rfind(|checkpoint| checkpoint.revision <= revision)
    }

    pub fn all(&self) -> &[Checkpoint] {
        &self.by_revision
    }

    pub fn last_revision(&self) -> Option<u64> {
        self.all().last().map(|checkpoint| checkpoint.revision)
    }

    /// Follows a save on disk at this revision, and returns the revision from which to count on.
    ///
    /// Most saves come without checkpoints. The earlier ones then stay, since noting the save's
    /// records has kept them up to date.
    pub fn resume(&mut self, revision: u64, saved: &[Checkpoint]) -> u64 {
        if !saved.is_empty() {
            self.by_revision = saved.to_vec();
        }

        let revision = revision.max(self.last_revision().unwrap_or(0));
        self.set(revision);
        revision
    }

    /// Records that an entry with this version was written or merged.
    pub fn note_stored(&mut self, version: Version) {
        for checkpoint in self.by_revision.iter_mut().rev() {
            // What was stored after this checkpoint was also stored after all earlier ones. So if
            // this checkpoint needs no update, neither do they.
            if checkpoint.oldest_since.is_some_and(|oldest| oldest <= version) {
                break;
            }
            checkpoint.oldest_since = Some(version);
        }
    }

    /// Sets a checkpoint at the store's current revision.
    pub fn set(&mut self, revision: u64) {
        if self.last_revision() == Some(revision) {
            return;
        }

        if self.by_revision.len() == MAX_CHECKPOINTS {
            self.drop_one(revision);
        }
        self.by_revision.push(Checkpoint { revision, oldest_since: None });
    }

    /// Drops the checkpoint that leaves the smallest gap relative to its age. The first one stays.
    fn drop_one(&mut self, current_revision: u64) {
        let checkpoints = &mut self.by_revision;
        let relative_gap = |&index: &usize| {
            let before = checkpoints[index - 1].revision;
            let after = checkpoints.get(index + 1).map_or(current_revision, |next| next.revision);
            let age = current_revision - before;
            (after - before).saturating_mul(RATIO_SCALE) / age
        };

        if let Some(index) = (1..checkpoints.len()).min_by_key(relative_gap) {
            checkpoints.remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn version(ms: u64) -> Version {
        Version::new(ms, 0, 1)
    }

    #[test]
    fn an_entry_older_than_all_changes_since_a_checkpoint_was_there() {
        let mut checkpoints = Checkpoints::default();
        assert!(!checkpoints.existed_at(9, version(1)), "nothing is known");

        checkpoints.set(5);
        assert!(checkpoints.existed_at(5, version(99)));
        assert!(!checkpoints.existed_at(4, version(1)));

        checkpoints.note_stored(version(50));
        assert!(checkpoints.existed_at(5, version(49)));
        assert!(!checkpoints.existed_at(5, version(50)));

        checkpoints.set(6);
        assert!(checkpoints.existed_at(6, version(50)));
        assert!(!checkpoints.existed_at(5, version(50)));

        checkpoints.note_stored(version(30));
        assert!(!checkpoints.existed_at(6, version(30)), "an old entry came late");

        checkpoints.note_stored(version(70));
        assert!(checkpoints.existed_at(7, version(29)));
        assert!(!checkpoints.existed_at(7, version(31)));
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(64))]

        #[test]
        fn no_entry_is_said_to_have_existed_before_it_was_stored(
            changes in prop::collection::vec((1..1_000u64, any::<bool>()), 1..400),
            questions in prop::collection::vec((0..400u64, 0..400usize), 50),
        ) {
            let mut checkpoints = Checkpoints::default();
            for (revision, &(written_ms, sets_checkpoint)) in (0..).zip(&changes) {
                if sets_checkpoint {
                    checkpoints.set(revision);
                }
                checkpoints.note_stored(version(written_ms));
                prop_assert!(checkpoints.all().len() <= MAX_CHECKPOINTS);
            }

            for (revision, index) in questions {
                let stored_at = index % changes.len();
                let (written_ms, _) = changes[stored_at];
                if checkpoints.existed_at(revision, version(written_ms)) {
                    prop_assert!((stored_at as u64) < revision);
                }
            }
        }

        #[test]
        fn what_was_there_is_known_however_many_checkpoints_follow(
            count in 1..20_000u64,
            ages in prop::collection::vec(0..20_000u64, 50),
        ) {
            // Each entry is dated by the revision at which it is stored.
            let mut checkpoints = Checkpoints::default();
            for revision in 0..count {
                checkpoints.set(revision);
                checkpoints.note_stored(version(revision));
            }

            for age in ages {
                let age = age % count;
                let revision = count - age;
                if let Some(long_before) = revision.checked_sub(age / 2 + 2) {
                    prop_assert!(checkpoints.existed_at(revision, version(long_before)), "{age}");
                }
            }
        }
    }
}
