//! Keeps a node that was cut off for long from bringing deleted keys back.
//!
//! Such a node may hold entries whose tombstones the others have already purged. It drops an entry
//! that a peer lacks, but only if the peer provably had it:
//!
//! 1. The node announces that it is isolated ([`LastComplete`]).
//! 2. The peer says how far it has had everything of each process ([`seen`](super::seen)).
//! 3. That covers an entry if it names a revision of the node at which the entry existed ([`Checkpoints`]),
//!    or a process that had confirmed the entry by then ([`receipts`](super::receipts)).
//!
//! Without this proof the two merge as usual: a deleted key may return, but no live one is lost.
//! Since anybody can call us, only exchanges that we opened record revisions, drop entries or end
//! an isolation. In an incoming exchange the entry is merely not sent. The most that a caller can cause is
//! that tombstones are purged on time.

use super::version::Version;

/// When the latest complete exchange that we opened began. The start counts because a halted process may
/// read the last message much later.
#[derive(Clone, Copy, Default)]
pub struct LastComplete {
    /// Our uptime then, which cannot be set.
    age_ms: Option<u64>,
    /// The wall clock, which also counts the time for which the machine was suspended.
    wall_ms: u64,
}

impl LastComplete {
    /// Records a complete exchange. Concurrent ones may end in any order.
    pub fn record(&mut self, began_at_age_ms: u64, began_at_wall_ms: u64) {
        if self.age_ms <= Some(began_at_age_ms) {
            *self = Self { age_ms: Some(began_at_age_ms), wall_ms: began_at_wall_ms };
        }
    }

    /// Whether there was none within half of the tombstone TTL, by either clock. A false alarm does no harm.
    pub fn is_isolated(self, age_ms: u64, wall_ms: u64, tombstone_ttl_ms: u64) -> bool {
        let Some(began_ms) = self.age_ms else { return true };
        let passed_ms = age_ms.saturating_sub(began_ms).max(wall_ms.saturating_sub(self.wall_ms));
        passed_ms > tombstone_ttl_ms / 2
    }
}

/// A running process calls [`Halts::observe`] at least this often.
pub const HEARTBEAT_MS: u64 = 1_000;

/// Detects that the process was halted. Records that waited in its sockets meanwhile look like news,
/// though their keys may have been deleted and purged since.
#[derive(Default)]
pub struct Halts {
    seen_at_ms: u64,
    resumed_at_ms: u64,
}

impl Halts {
    /// Notes that the process is running. Returns the uptime at which its latest halt ended, or 0.
    /// Connections from before that must be closed unread.
    pub fn observe(&mut self, age_ms: u64) -> u64 {
        if age_ms > self.seen_at_ms + HEARTBEAT_MS * 3 / 2 {
            self.resumed_at_ms = age_ms;
        }
        self.seen_at_ms = self.seen_at_ms.max(age_ms);
        self.resumed_at_ms
    }
}

/// The most checkpoints kept. Older ones lie further apart: even among a million revisions, the gap
/// before any of them is at most half its age.
pub const MAX_CHECKPOINTS: usize = 64;

pub struct Checkpoint {
    pub revision: u64,
    /// The oldest version among all changes since then, if there were any.
    pub oldest_since: Option<Version>,
}

/// Tells which entries existed at an earlier revision, with no memory per entry: an entry older
/// than everything stored since a checkpoint was there at the checkpoint. Sorted by revision.
#[derive(Default)]
pub struct Checkpoints(pub(crate) Vec<Checkpoint>);

impl Checkpoints {
    /// Sets a checkpoint at the current revision.
    pub fn set(&mut self, revision: u64) {
        if self.0.last().is_some_and(|last| last.revision == revision) {
            return;
        }
        if self.0.len() == MAX_CHECKPOINTS {
            self.drop_one(revision);
        }
        self.0.push(Checkpoint { revision, oldest_since: None });
    }

    /// Drops the checkpoint that leaves the smallest gap relative to its age.
    fn drop_one(&mut self, now: u64) {
        let revision =
            |index: usize| self.0.get(index).map_or(now, |checkpoint| checkpoint.revision);
        let gap = |&index: &usize| {
            let before = revision(index - 1);
            let after = revision(index + 1);
            (after - before).saturating_mul(1 << 16) / (now - before)
        };
        if let Some(index) = (1..self.0.len()).min_by_key(gap) {
            self.0.remove(index);
        }
    }

    /// Records that an entry with this version was written or merged.
    pub fn changed(&mut self, version: Version) {
        for checkpoint in self.0.iter_mut().rev() {
            if checkpoint.oldest_since.is_some_and(|oldest| oldest <= version) {
                break;
            }
            checkpoint.oldest_since = Some(version);
        }
    }

    /// The latest checkpoint that is no later than `revision`.
    pub fn at(&self, revision: u64) -> Option<&Checkpoint> {
        self.0.iter().rfind(|checkpoint| checkpoint.revision <= revision)
    }

    /// Whether a current entry with this version existed at `revision`. False if in doubt.
    pub fn had(&self, revision: u64, version: Version) -> bool {
        self.at(revision).is_some_and(|it| it.oldest_since.is_none_or(|oldest| version < oldest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn half_of_the_tombstones_time_without_a_peer_isolates_a_node() {
        let mut last = LastComplete::default();
        assert!(last.is_isolated(5, 0, 100), "it never had a peer");
        last.record(1_000, 0);
        assert!(!last.is_isolated(1_050, 0, 100));
        assert!(last.is_isolated(1_051, 0, 100));
        assert!(!last.is_isolated(999, 0, 100), "another thread was faster");
    }

    #[test]
    fn an_exchange_that_began_before_an_isolation_does_not_end_it() {
        let mut last = LastComplete::default();
        last.record(1_000, 0);
        last.record(1_010, 0);
        last.record(1_005, 0);
        assert!(!last.is_isolated(1_060, 0, 100), "the latest counts, whichever ends last");
        assert!(last.is_isolated(9_000, 0, 100));
        last.record(1_011, 0);
        assert!(last.is_isolated(9_000, 0, 100), "its last message was only read now");
        last.record(8_999, 0);
        assert!(!last.is_isolated(9_000, 0, 100));
    }

    #[test]
    fn a_machine_that_was_suspended_is_isolated() {
        let mut last = LastComplete::default();
        last.record(1_000, 70_000);
        assert!(!last.is_isolated(1_001, 70_050, 100));
        assert!(last.is_isolated(1_001, 70_051, 100));
        assert!(!last.is_isolated(1_001, 5, 100), "its clock was set back");
    }

    fn version(ms: u64) -> Version {
        Version::new(ms, 0, 1)
    }

    #[test]
    fn an_entry_older_than_all_changes_since_a_checkpoint_was_there() {
        let mut checkpoints = Checkpoints::default();
        assert!(!checkpoints.had(9, version(1)), "nothing is known");
        checkpoints.set(5);
        assert!(checkpoints.had(5, version(99)) && !checkpoints.had(4, version(1)));
        checkpoints.changed(version(50));
        assert!(checkpoints.had(5, version(49)) && !checkpoints.had(5, version(50)));
        checkpoints.set(6);
        assert!(checkpoints.had(6, version(50)) && !checkpoints.had(5, version(50)));
        checkpoints.changed(version(30));
        assert!(!checkpoints.had(6, version(30)), "an old one came late");
        checkpoints.changed(version(70));
        assert!(checkpoints.had(7, version(29)) && !checkpoints.had(7, version(31)));
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(64))]

        #[test]
        fn what_was_there_is_never_mistaken(
            changes in prop::collection::vec((1..1_000u64, any::<bool>()), 1..400),
            asked in prop::collection::vec((0..400u64, 0..400usize), 50),
        ) {
            let mut checkpoints = Checkpoints::default();
            for (revision, &(ms, sets)) in (0..).zip(&changes) {
                if sets {
                    checkpoints.set(revision);
                }
                checkpoints.changed(version(ms));
                prop_assert!(checkpoints.0.len() <= MAX_CHECKPOINTS);
            }
            for (revision, index) in asked {
                let index = index % changes.len();
                if checkpoints.had(revision, version(changes[index].0)) {
                    prop_assert!((index as u64) < revision);
                }
            }
        }

        #[test]
        fn what_was_there_is_known_however_many_checkpoints_follow(
            count in 1..20_000u64,
            ages in prop::collection::vec(0..20_000u64, 50),
        ) {
            let mut checkpoints = Checkpoints::default();
            for revision in 0..count {
                checkpoints.set(revision);
                checkpoints.changed(version(revision));
            }
            for age in ages {
                let age = age % count;
                let revision = count - age;
                let long_before = revision.checked_sub(age / 2 + 2);
                prop_assert!(long_before.is_none_or(|ms| checkpoints.had(revision, version(ms))), "{age}");
            }
        }
    }
}
