//! The evidence for the proof of deletion: who has had which entries.
//!
//! A node that was away for long may hold values whose tombstones its peers have purged. The node
//! drops such a value only if a peer lacks the value, and provably had it once. This file collects
//! the evidence, and [`super::seen_versions`] judges it. `docs/internals/DELETIONS.md` has the
//! argument.

use super::dirty::Urgency;
use super::entry::Entry;
use super::expiry_watermarks::ExpiryWatermarks;
use super::time::Timestamp;
use super::version::Version;

/// The most processes remembered.
pub const MAX_VECTOR_ITEMS: usize = 1024;

/// The index of the process that is evicted from a full list when another process needs the room.
const EVICTION_INDEX: usize = MAX_VECTOR_ITEMS / 2;

/// The most checkpoints kept. Older ones lie further apart. Even among a million revisions, the gap
/// before a checkpoint is at most half of the checkpoint's *age*: the number of revisions since.
pub const MAX_CHECKPOINTS: usize = 64;

/// Ratios are compared as integers, in parts of this number.
const RATIO_SCALE: u64 = 1 << 16;

/// The most receipts kept, each from another process.
pub const MAX_RECEIPTS: usize = 16;

/// A revision so high that no process reaches it, but low enough to be valid in a journal.
pub const UNREACHABLE_REVISION: u64 = 1 << 62;

/// What a store knows about who has had which entries.
#[derive(Default)]
pub struct Proof {
    /// The version vector: up to which revision we have received all entries of each other process.
    pub version_vector: VersionVector,
    /// Since when we have had our entries.
    pub(crate) checkpoints: Checkpoints,
    /// Which peers have had our entries.
    pub receipts: Receipts,
    /// Which values a clock may have removed, here or in a store whose evidence we have adopted.
    pub watermarks: ExpiryWatermarks,
}

/// A process id, and a revision of that process's store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NodeRevision {
    pub node: u32,
    pub revision: u64,
}

/// An item of a version vector: a store has had everything of a process up to this revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VectorItem {
    pub node: u32,
    pub revision: u64,
    /// Whether the expiry watermarks of that process, and of all who passed the item on, came with
    /// it. Only then does the item prove anything about values with a TTL.
    pub has_watermarks: bool,
}

impl VectorItem {
    pub fn new(process: NodeRevision, has_watermarks: bool) -> Self {
        Self { node: process.node, revision: process.revision, has_watermarks }
    }

    pub fn process(self) -> NodeRevision {
        NodeRevision { node: self.node, revision: self.revision }
    }

    pub fn without_watermarks(self) -> Self {
        Self { has_watermarks: false, ..self }
    }
}

impl Proof {
    /// Notes that an entry was written or merged, which no checkpoint or receipt so far covers.
    pub(super) fn note_unconfirmed(&mut self, entry: &Entry, tombstone_ttl_ms: u64) {
        self.checkpoints.note_stored(entry.version);
        self.receipts.note_stored(entry.version);

        // Any other value has expired by the time that the tombstone of its deletion is purged.
        let may_need_proof =
            entry.has_value(entry.version.timestamp().saturating_add(tombstone_ttl_ms));
        if may_need_proof {
            self.receipts.unconfirmed = self.receipts.unconfirmed.max(Some(entry.version));
        }
    }

    /// Records that the peer `node`, at its `revision`, has had everything up to `our_revision`.
    pub fn record_receipt(&mut self, node: u32, revision: u64, our_revision: u64) {
        let Some(checkpoint) = self.checkpoints.at(our_revision) else { return };

        // A peer whose revision has gone back was reverted to a snapshot of its machine. Other
        // nodes may have seen the same revisions before the revert, so none of this peer's receipts
        // proves anything from now on.
        let is_later = |earlier: &Receipt| earlier.node == node && earlier.revision > revision;
        let was_reverted = self.receipts.all().iter().any(is_later);
        let revision = if was_reverted { UNREACHABLE_REVISION } else { revision };

        let oldest_since = checkpoint.oldest_since;
        self.receipts.record(Receipt { node, revision, oldest_since, has_watermarks: true });
    }

    /// Records that we have given a peer a receipt: we had all of its entries at our `revision`.
    pub fn record_receipt_given(&mut self, revision: u64) {
        self.receipts.last_given = revision;
    }

    /// The version vector, with our `own` revision first.
    pub(super) fn vector_including(&self, own: NodeRevision) -> Vec<VectorItem> {
        let own = VectorItem::new(own, true);
        let others = self.version_vector.all().filter(|other| other.node != own.node);

        let mut seen: Vec<_> = std::iter::once(own).chain(others).collect();
        if seen.len() > MAX_VECTOR_ITEMS {
            seen.remove(EVICTION_INDEX);
        }
        seen
    }

    /// The version vector for a peer. It gives our own revision only up to the last receipt that we
    /// remember giving. If the peer holds a receipt with a later revision, we gave that receipt
    /// before this process was reverted, and it must not count as a proof.
    pub(super) fn vector_for_peer(&self, own_node: u32) -> Vec<VectorItem> {
        self.vector_including(NodeRevision { node: own_node, revision: self.receipts.last_given })
    }

    /// Takes in the expiry watermarks of one save in a file. A save without watermarks is from
    /// before 0.6.0. Its writer's clock may have removed any value that the evidence so far covers.
    pub fn restore_watermarks(&mut self, saved: Option<&ExpiryWatermarks>) {
        if let Some(watermarks) = saved {
            self.watermarks.merge(watermarks);
            return;
        }

        self.version_vector.seen.iter_mut().for_each(|seen| seen.item.has_watermarks = false);
        self.receipts.receipts.iter_mut().for_each(|receipt| receipt.has_watermarks = false);
    }

    /// How soon the changes to the version vector and the receipts should be on disk.
    pub(super) fn urgency(&self) -> Urgency {
        let of_seen =
            if self.version_vector.is_dirty { Urgency::Eventually } else { Urgency::Never };
        of_seen.max(self.receipts.urgency)
    }

    pub(super) fn mark_saved(&mut self) {
        self.version_vector.is_dirty = false;
        self.receipts.urgency = Urgency::Never;
    }
}

/// A version vector. For each process id, it holds a revision of that process's store up to which
/// this node has had everything: each entry that the process held then, or a newer one for the key,
/// has been in our store.
///
/// The list is filled from both ends and evicts in the middle. Processes met lately are at the
/// front. Those known for long are at the back, so that no number of short-lived pods displaces
/// them. Peers and files get the list in this order.
#[derive(Default)]
pub struct VersionVector {
    seen: Vec<VectorSlot>,
    /// Whether the list has changed since it was last written to disk.
    is_dirty: bool,
}

struct VectorSlot {
    item: VectorItem,
    /// When the process first responded to us, if it ever did.
    met_at_uptime_ms: Option<u64>,
}

impl VersionVector {
    /// Records that we have everything that a process had at a revision.
    pub fn record(&mut self, item: VectorItem) {
        match self.index_of(item.node) {
            Some(index) => {
                self.is_dirty |= self.seen[index].item != item;
                self.seen[index].item = item;

                // A process in the back half stays there, out of the way of new processes.
                if index < EVICTION_INDEX {
                    self.move_to_front(index);
                }
            }
            None => {
                if self.seen.len() == MAX_VECTOR_ITEMS {
                    self.seen.remove(EVICTION_INDEX);
                }
                self.seen.insert(0, VectorSlot { item, met_at_uptime_ms: None });
                self.is_dirty = true;
            }
        }
    }

    /// Notes that a recorded process has responded to us. It counts as long known if its first
    /// response was at least `long_known_after_ms` ago.
    pub(super) fn note_response(&mut self, node: u32, uptime_ms: u64, long_known_after_ms: u64) {
        let Some(index) = self.index_of(node) else { return };

        let met_at_ms = *self.seen[index].met_at_uptime_ms.get_or_insert(uptime_ms);
        if uptime_ms.saturating_sub(met_at_ms) >= long_known_after_ms {
            self.move_to_back(index);
        }
    }

    /// Adopts the list of a peer whose entries we now hold in full. Evicts none of our own.
    pub fn inherit(&mut self, inherited: &[VectorItem]) {
        let strength = |item: VectorItem| (item.revision, item.has_watermarks);
        let eviction_index = self.seen.len().max(EVICTION_INDEX);

        for &item in inherited {
            match self.index_of(item.node) {
                Some(index) if strength(self.seen[index].item) < strength(item) => {
                    self.seen[index].item = item;
                    self.is_dirty = true;
                }
                None if eviction_index < MAX_VECTOR_ITEMS => {
                    // The peer's longest-known processes come last, and must not be the ones to go.
                    if self.seen.len() == MAX_VECTOR_ITEMS {
                        self.seen.remove(eviction_index);
                    }
                    self.seen.push(VectorSlot { item, met_at_uptime_ms: None });
                    self.is_dirty = true;
                }
                _ => {}
            }
        }
    }

    /// Adopts revisions from disk.
    pub fn restore(&mut self, saved: &[VectorItem]) {
        self.inherit(saved);

        // `inherit` skips the processes that do not fit. A snapshot's list always fits, so any
        // skipped processes come from the journal, and are recent enough to evict others.
        for &item in saved {
            if self.index_of(item.node).is_none() {
                self.record(item);
            }
        }
    }

    pub fn all(&self) -> impl Iterator<Item = VectorItem> {
        self.seen.iter().map(|seen| seen.item)
    }

    pub fn is_empty(&self) -> bool {
        self.seen.is_empty()
    }

    pub fn revision_of(&self, node: u32) -> Option<u64> {
        self.index_of(node).map(|index| self.seen[index].item.revision)
    }

    fn index_of(&self, node: u32) -> Option<usize> {
        self.seen.iter().position(|seen| seen.item.node == node)
    }

    fn move_to_front(&mut self, index: usize) {
        self.seen[..=index].rotate_right(1);
    }

    fn move_to_back(&mut self, index: usize) {
        self.seen[index..].rotate_left(1);
    }
}

#[derive(Clone, Copy)]
pub struct Checkpoint {
    pub revision: u64,
    /// The oldest version that was stored after that revision, if any was.
    pub oldest_since: Option<Version>,
}

/// Tells whether an entry already existed at an earlier revision of this store.
///
/// Entries do not record the revision at which they were stored, since that would cost memory for
/// each of them. Instead, a checkpoint records the oldest version that was stored after its
/// revision. Any entry with an even older version must have been there before.
#[derive(Default)]
pub struct Checkpoints {
    by_revision: Vec<Checkpoint>,
}

impl Checkpoints {
    /// A time such that all current entries written before it existed at `revision`.
    pub(super) fn all_existed_before(&self, revision: u64) -> Timestamp {
        match self.at(revision) {
            Some(Checkpoint { oldest_since: Some(oldest), .. }) => oldest.timestamp(),
            // Nothing was stored since.
            Some(Checkpoint { oldest_since: None, .. }) => Timestamp::INFINITY,
            // Without a checkpoint, nothing is certain.
            None => Timestamp::BEGINNING,
        }
    }

    /// The latest checkpoint that is no later than `revision`.
    pub fn at(&self, revision: u64) -> Option<&Checkpoint> {
        self.all().iter().rfind(|checkpoint| checkpoint.revision <= revision)
    }

    pub fn all(&self) -> &[Checkpoint] {
        &self.by_revision
    }

    fn last_revision(&self) -> Option<u64> {
        self.all().last().map(|checkpoint| checkpoint.revision)
    }

    /// Applies a save that was read from disk and has this revision. Returns the revision from
    /// which the store counts on.
    ///
    /// Most saves come without checkpoints. The earlier checkpoints then stay, since they were
    /// updated as the save's records were restored.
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
    pub(super) fn set(&mut self, revision: u64) {
        if self.last_revision() == Some(revision) {
            return;
        }

        debug_assert!(self.last_revision() < Some(revision), "a store's revision never goes back");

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

/// A peer's confirmation that it had our entries by a certain revision of its own.
///
/// Any other node that has had everything of that peer up to that revision has therefore had our
/// entries too, even if it never met us. If it lacks one of them now, the key was deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Receipt {
    /// The peer's process id.
    pub node: u32,
    /// The peer's revision once it had our entries.
    pub revision: u64,
    /// The oldest version that we have stored since. Only older entries are certain to be covered.
    pub oldest_since: Option<Version>,
    /// Whether the process that was given the receipt kept expiry watermarks. A journal from
    /// before 0.6.0 has only receipts without them.
    pub has_watermarks: bool,
}

impl Receipt {
    /// Whether the peer had our current entry with this version. False if that is uncertain.
    pub fn covers(&self, version: Version) -> bool {
        self.oldest_since.is_none_or(|oldest| version < oldest)
    }
}

/// The latest receipt of each of the peers that confirmed last.
#[derive(Default)]
pub struct Receipts {
    /// The least recent first.
    receipts: Vec<Receipt>,
    /// How soon the latest receipts should be on disk.
    urgency: Urgency,
    /// The newest long-lived value that no receipt covers yet.
    unconfirmed: Option<Version>,
    /// Our revision in the last receipt that we have given to a peer.
    last_given: u64,
}

impl Receipts {
    /// Adds a receipt, in place of the same peer's earlier one or, if there is no room, the oldest.
    pub fn record(&mut self, receipt: Receipt) {
        let replaced = match self.receipts.iter().position(|old| old.node == receipt.node) {
            Some(index) => Some(self.receipts.remove(index)),
            None if self.receipts.len() == MAX_RECEIPTS => Some(self.receipts.remove(0)),
            None => None,
        };
        self.receipts.push(receipt);

        // An idle node gets a new receipt in every exchange, and must not keep the disk busy. If
        // the replaced receipt still covered all our entries, the new one is not worth a write.
        let replaced_covered_all = replaced.is_some_and(|old| old.oldest_since.is_none());
        if !replaced_covered_all {
            self.urgency = self.urgency.max(Urgency::Eventually);
        }

        // After a crash, a value can be proved deleted only if a receipt for it was saved.
        if self.unconfirmed.take_if(|version| receipt.covers(*version)).is_some() {
            self.urgency = Urgency::Shortly;
        }
    }

    /// The greatest version up to which some receipt covers our entries. `newest` is an upper bound
    /// for the versions of all our entries.
    pub fn confirmed_up_to(&self, newest: Version) -> Option<Version> {
        let bound = |receipt: &Receipt| receipt.oldest_since.map_or(newest, Version::just_below);
        self.receipts.iter().map(bound).max()
    }

    /// Records that an entry with this version was written or merged.
    pub fn note_stored(&mut self, version: Version) {
        for receipt in &mut self.receipts {
            if receipt.covers(version) {
                receipt.oldest_since = Some(version);
            }
        }
    }

    pub fn all(&self) -> &[Receipt] {
        &self.receipts
    }

    /// Our receipt from the process `seen.node`, if its revision is at most `seen.revision`. A peer
    /// that has seen that revision has also had the entries which the receipt covers.
    pub fn implied_by(&self, seen: NodeRevision) -> Option<&Receipt> {
        self.receipts
            .iter()
            .find(|receipt| receipt.node == seen.node && receipt.revision <= seen.revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::SeenVersions;
    use proptest::prelude::*;

    const FLOOD_SIZE: u32 = 2 * MAX_VECTOR_ITEMS as u32;

    fn at(node: u32, revision: u64) -> VectorItem {
        VectorItem { node, revision, has_watermarks: true }
    }

    impl Checkpoints {
        /// Whether the proof takes an entry with this version to have existed at `revision`.
        fn existed_at(&self, revision: u64, version: Version) -> bool {
            let seen = [at(1, revision)];
            SeenVersions::new(&seen, self, &Receipts::default(), |_| Some(u64::MAX))
                .includes(version)
        }
    }

    /// Records more processes than the list can hold.
    fn flood(seen: &mut VersionVector, first_node: u32) {
        for node in first_node..first_node + FLOOD_SIZE {
            seen.record(at(node, 1));
        }
    }

    #[test]
    fn the_latest_exchange_with_a_process_counts() {
        let mut seen = VersionVector::default();
        seen.record(at(1, 5));
        seen.record(at(2, 7));
        seen.record(at(1, 6));

        assert_eq!(seen.revision_of(1), Some(6));
        assert_eq!(seen.revision_of(2), Some(7));
        assert_eq!(seen.revision_of(3), None);
    }

    #[test]
    fn an_inherited_list_lowers_no_revision_and_evicts_no_process() {
        let mut seen = VersionVector::default();
        seen.record(at(1, 5));
        seen.inherit(&[at(1, 4), at(2, 9)]);
        seen.inherit(&[at(1, 8)]);
        assert_eq!(seen.revision_of(1), Some(8));
        assert_eq!(seen.revision_of(2), Some(9));

        flood(&mut seen, 10_000);
        seen.inherit(&[at(3, 1)]);
        assert_eq!(seen.all().count(), MAX_VECTOR_ITEMS);
        assert_eq!(seen.revision_of(3), None);
    }

    #[test]
    fn short_lived_processes_displace_only_one_another() {
        const LONG_MS: u64 = 100;
        const SHORT_LIVED: u32 = 1;
        const LONG_KNOWN: u32 = 2;

        let mut seen = VersionVector::default();
        flood(&mut seen, 10_000);
        for (node, known_for_ms) in [(SHORT_LIVED, LONG_MS - 1), (LONG_KNOWN, LONG_MS)] {
            seen.record(at(node, 1));
            seen.note_response(node, 5_000, LONG_MS);
            seen.note_response(node, 5_000 + known_for_ms, LONG_MS);
        }

        // The protection also holds on a node that has met another new pod, and then inherited the
        // list.
        let mut inherited = VersionVector::default();
        inherited.record(at(3, 1));
        inherited.inherit(&Vec::from_iter(seen.all()));
        inherited.record(at(LONG_KNOWN, 2));
        flood(&mut inherited, 20_000);

        assert_eq!(inherited.revision_of(SHORT_LIVED), None);
        assert_eq!(inherited.revision_of(LONG_KNOWN), Some(2));
        let oldest_in_front_half = 20_000 + FLOOD_SIZE - EVICTION_INDEX as u32;
        assert_eq!(inherited.revision_of(oldest_in_front_half), Some(1));
    }

    fn version(ms: u64) -> Version {
        Version::new(Timestamp::from_unix_ms(ms), 0, 1)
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
