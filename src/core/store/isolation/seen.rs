//! How far this node has caught up with each of the other processes.
//!
//! A *revision* counts the changes of one store. We have *had everything* of a process up to a
//! revision if each entry that it held then, or a newer one for the key, has been in our store.
//!
//! We show these revisions to a peer that returns from an isolation. They prove that we have had
//! the peer's older entries, so an entry among those that we lack now was deleted.

use super::node_revision::NodeRevision;

/// The most processes remembered.
pub const MAX_SEEN: usize = 1024;

/// The place in a full list whose process is forgotten when a new one needs the room.
pub(super) const EVICTION_INDEX: usize = MAX_SEEN / 2;

/// For each process id, a revision of its store up to which this node has had everything.
///
/// The list is filled from both ends and evicts in the middle. Processes met lately are at the
/// front. Those known for long are at the back, so that no number of short-lived pods displaces
/// them. Peers and files get the list in this order.
#[derive(Default)]
pub struct SeenRevisions {
    seen: Vec<Seen>,
    /// Whether the list has changed since it was last written to disk.
    pub(crate) is_unsaved: bool,
}

struct Seen {
    node: u32,
    revision: u64,
    /// When the process first responded to us, if it ever did.
    met_at_uptime_ms: Option<u64>,
}

impl SeenRevisions {
    /// Records that we have everything that `node` had at `revision`.
    pub fn record(&mut self, node: u32, revision: u64) {
        if self.revision_of(node) != Some(revision) {
            self.is_unsaved = true;
        }

        match self.position(node) {
            Some(index) => {
                self.seen[index].revision = revision;
                // A process in the back half stays there, out of the way of new processes.
                if index < EVICTION_INDEX {
                    self.move_to_front(index);
                }
            }
            None => {
                if self.seen.len() == MAX_SEEN {
                    self.seen.remove(EVICTION_INDEX);
                }
                self.seen.insert(0, Seen { node, revision, met_at_uptime_ms: None });
            }
        }
    }

    /// Notes that a recorded process has responded to us. It counts as long known if its first
    /// response was at least `long_known_after_ms` ago.
    pub(super) fn note_response(&mut self, node: u32, uptime_ms: u64, long_known_after_ms: u64) {
        let Some(index) = self.position(node) else { return };

        let met_at_ms = *self.seen[index].met_at_uptime_ms.get_or_insert(uptime_ms);
        if uptime_ms.saturating_sub(met_at_ms) >= long_known_after_ms {
            self.move_to_back(index);
        }
    }

    /// Adopts the list of a peer whose entries we now hold in full. Evicts none of our own.
    pub fn inherit(&mut self, inherited: &[NodeRevision]) {
        for &NodeRevision { node, revision } in inherited {
            match self.position(node) {
                Some(index) if self.seen[index].revision < revision => {
                    self.seen[index].revision = revision;
                    self.is_unsaved = true;
                }
                None if self.seen.len() < MAX_SEEN => {
                    self.seen.push(Seen { node, revision, met_at_uptime_ms: None });
                    self.is_unsaved = true;
                }
                _ => {}
            }
        }
    }

    /// Adopts revisions from disk.
    pub fn restore(&mut self, saved: &[NodeRevision]) {
        self.inherit(saved);

        // `inherit` skips the processes that do not fit. A snapshot's list always fits, so those
        // come from the journal, and are recent enough to evict others.
        for &NodeRevision { node, revision } in saved {
            if self.position(node).is_none() {
                self.record(node, revision);
            }
        }
    }

    pub fn all(&self) -> impl Iterator<Item = NodeRevision> {
        self.seen.iter().map(|seen| NodeRevision { node: seen.node, revision: seen.revision })
    }

    pub fn is_empty(&self) -> bool {
        self.seen.is_empty()
    }

    pub fn revision_of(&self, node: u32) -> Option<u64> {
        self.position(node).map(|index| self.seen[index].revision)
    }

    fn position(&self, node: u32) -> Option<usize> {
        self.seen.iter().position(|seen| seen.node == node)
    }

    fn move_to_front(&mut self, index: usize) {
        self.seen[..=index].rotate_right(1);
    }

    fn move_to_back(&mut self, index: usize) {
        self.seen[index..].rotate_left(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLOOD_SIZE: u32 = 2 * MAX_SEEN as u32;

    /// Records more processes than the list can hold.
    fn flood(seen: &mut SeenRevisions, first_node: u32) {
        for node in first_node..first_node + FLOOD_SIZE {
            seen.record(node, 1);
        }
    }

    #[test]
    fn the_latest_exchange_with_a_process_counts() {
        let mut seen = SeenRevisions::default();
        seen.record(1, 5);
        seen.record(2, 7);
        seen.record(1, 6);

        assert_eq!(seen.revision_of(1), Some(6));
        assert_eq!(seen.revision_of(2), Some(7));
        assert_eq!(seen.revision_of(3), None);
    }

    #[test]
    fn an_inherited_list_lowers_no_revision_and_evicts_no_process() {
        let mut seen = SeenRevisions::default();
        seen.record(1, 5);
        seen.inherit(&[
            NodeRevision { node: 1, revision: 4 },
            NodeRevision { node: 2, revision: 9 },
        ]);
        seen.inherit(&[NodeRevision { node: 1, revision: 8 }]);
        assert_eq!(seen.revision_of(1), Some(8));
        assert_eq!(seen.revision_of(2), Some(9));

        flood(&mut seen, 10_000);
        seen.inherit(&[NodeRevision { node: 3, revision: 1 }]);
        assert_eq!(seen.all().count(), MAX_SEEN);
        assert_eq!(seen.revision_of(3), None);
    }

    #[test]
    fn short_lived_processes_displace_only_one_another() {
        const LONG_MS: u64 = 100;
        const SHORT_LIVED: u32 = 1;
        const LONG_KNOWN: u32 = 2;

        let mut seen = SeenRevisions::default();
        flood(&mut seen, 10_000);
        for (node, known_for_ms) in [(SHORT_LIVED, LONG_MS - 1), (LONG_KNOWN, LONG_MS)] {
            seen.record(node, 1);
            seen.note_response(node, 5_000, LONG_MS);
            seen.note_response(node, 5_000 + known_for_ms, LONG_MS);
        }

        // The protection also holds on a node that has inherited the list.
        let mut inherited = SeenRevisions::default();
        inherited.inherit(&Vec::from_iter(seen.all()));
        inherited.record(LONG_KNOWN, 2);
        flood(&mut inherited, 20_000);

        assert_eq!(inherited.revision_of(SHORT_LIVED), None);
        assert_eq!(inherited.revision_of(LONG_KNOWN), Some(2));
        let oldest_in_front_half = 20_000 + FLOOD_SIZE - EVICTION_INDEX as u32;
        assert_eq!(inherited.revision_of(oldest_in_front_half), Some(1));
    }
}
