//! Dirty tracking: which entries have changed since they were last written to disk, and how soon
//! they must be saved.
//!
//! Each entry has a dirty bit, and so has each shard. The bits cost no memory however many changes
//! pile up, and a key that changes a thousand times is written once.
//!
//! A save walks over the dirty entries in short steps, between which the store can be unlocked. The
//! walk flushes each entry: it clears the dirty bit before the disk has the entry, so that a later
//! change sets the bit again, and it sets a second bit, *flushing*. If the save fails, the flush is
//! aborted: the flushing entries become dirty again.
//!
//! On a shared volume one pod writes the files, and the other pods are *standbys*. A standby
//! makes the same walk but writes nothing. It reads the saving pod's files, and confirms each
//! flushing entry that it finds there, by clearing the flushing bit.
//!
//! So every pod keeps dirty bits, and the age of its oldest dirty entry reveals a hanging disk, a
//! stale lock and a partitioned saver alike.

use super::digest::{Item, SHARDS};
use super::entry::{Entry, EntryState};
use super::shards::{ShardCursor, Shards, shard_of};
use super::time::Timestamp;
use super::version::Version;

/// Saving a new key can wait if its time to live is at most this: it would hardly outlast a reboot.
const SHORT_NEW_TTL_MS: u64 = 30_000;

/// Saving a *renewal*, a write that extends the life of an expiring value, can wait if its time to
/// live is at most this. The client is likely to renew the value again soon.
const SHORT_RENEWAL_TTL_MS: u64 = 300_000;

/// The part of an entry's [cost](Entry::cost) that only memory needs. Subtracting it gives an upper
/// bound for the size of the entry's record on disk.
pub(super) const NOT_ON_DISK_BYTES: u64 = 56;

/// The files may hold purged tombstones up to the quota divided by this.
const MAX_DROPPED_DIVISOR: u64 = 16;

/// The summary of all dirty changes. All times are uptimes.
pub struct DirtySet {
    scope: SaveScope,
    interval: SaveInterval,
    urgency: Urgency,
    /// Whether an entry was *lost*: purged from the store, while the files may still hold a value
    /// of its key, or too many such tombstones. The journal cannot record a purge, so only a new
    /// snapshot keeps a restore from bringing them back.
    has_lost_entry: bool,
    dropped: Dropped,
    /// About what the dirty entries will take on disk.
    bytes: u64,
    /// For each shard, whether it may hold dirty entries.
    dirty_shards: [bool; SHARDS],
    uptime_ms: u64,
    /// When the most urgent change is due on disk, among the changes that are not flushing yet.
    due_ms: Option<u64>,
    /// When the most urgent of the flushing changes is due on disk. A successful save clears this.
    flushing_due_ms: Option<u64>,
    /// The first and the last deferred write that have not been found on disk yet. The saving pod
    /// always saves all the changes that it has, so the writes between these two are not checked.
    deferred: Vec<DeferredWrite>,
}

/// The [cost](Entry::cost) of the entries that the store has dropped, but the files may still hold.
#[derive(Clone, Copy, Default)]
pub(crate) struct Dropped {
    /// Of all those entries. A restore may need room for them while it reads the files.
    pub bytes: u64,
    /// Of those that a restore with a longer tombstone TTL would keep.
    revivable_bytes: u64,
}

/// A standby's write that need not be saved at once, such as a heartbeat. Its entry is not marked
/// as dirty, since a standby expects to find every dirty entry on disk at once.
struct DeferredWrite {
    item: Item,
    due_ms: u64,
}

/// How soon the changes so far should be on disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Urgency {
    /// There are no changes.
    #[default]
    Never,
    /// Losing the changes would cost little: they are renewals, expiries, or what the node knows
    /// about its peers.
    Eventually,
    /// The changes include a peer's first receipt for a long-lived value.
    Shortly,
    /// The changes include a deletion, or a write that is not short-lived.
    Soon,
}

/// The pause between two saves: `SNAPSHOT_INTERVAL`.
#[derive(Clone, Copy)]
pub enum SaveInterval {
    /// The user has not set it. Urgent changes are saved sooner.
    Default { ms: u64 },
    /// The user has set it, so urgent changes wait that long too.
    Chosen { ms: u64 },
}

/// The changes for which this process must make sure that they reach the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SaveScope {
    /// No changes: the map is not saved to disk.
    Nothing,
    /// All changes: this process writes the files.
    Everything,
    /// All changes. Another process writes the files, and this process checks them.
    WatchAll,
    /// Only the writes of the process with this id, which is our own. Another process writes the
    /// files, and this process checks them.
    WatchWritesOf(u32),
}

/// How far the walk over all dirty entries has come.
#[derive(Default)]
pub struct DirtyCursor {
    shard: usize,
    /// The place within that shard; `None` until the walk has entered it.
    within: Option<ShardCursor>,
    /// The shards that the walk has entered.
    entered: Vec<usize>,
    /// How urgent the changes were when the walk began.
    urgency: Urgency,
    /// The newest version among the entries that the walk has visited.
    newest: Option<Version>,
}

impl Default for DirtySet {
    fn default() -> Self {
        Self {
            scope: SaveScope::Nothing,
            interval: SaveInterval::Default { ms: 0 },
            urgency: Urgency::Never,
            has_lost_entry: false,
            dropped: Dropped::default(),
            bytes: 0,
            dirty_shards: [false; SHARDS],
            uptime_ms: 0,
            due_ms: None,
            flushing_due_ms: None,
            deferred: Vec::new(),
        }
    }
}

/// Tracking the store's changes.
impl DirtySet {
    /// Sets the dirty bit of an entry that is about to replace `old`, if it has to be saved.
    pub(super) fn note_stored(
        &mut self,
        hash: u64,
        entry: &mut Entry,
        old: Option<&Entry>,
        now: Timestamp,
    ) {
        if self.scope == SaveScope::Nothing {
            entry.set_dirty(false);
            return;
        }

        // Only an expiry replaces an entry without a newer version.
        let has_merely_expired = old.is_some_and(|old| old.version >= entry.version);
        let can_wait = has_merely_expired || is_short_lived(entry, old, now);
        let urgency = if can_wait { Urgency::Eventually } else { Urgency::Soon };
        let makes_dirty = self.scope.makes_dirty(entry, urgency);
        if makes_dirty {
            self.note_change(urgency);
        } else if self.scope.covers(entry) {
            self.defer(entry, now);
        }

        // An expiry needs saving only if the value itself is still dirty. A value on disk has its
        // expiry time with it, so a restore turns it into the same tombstone.
        let is_old_dirty = old.is_some_and(Entry::is_dirty);
        let needs_saving = (makes_dirty && !has_merely_expired) || is_old_dirty;
        entry.set_dirty(needs_saving);
        if needs_saving {
            self.dirty_shards[shard_of(hash)] = true;
        }

        // The new entry inherits the flushing bit, since the flush of the old entry may still fail.
        entry.set_flushing(old.is_some_and(Entry::is_flushing));

        self.bytes += dirty_bytes(entry);
        self.bytes -= old.map_or(0, dirty_bytes);
    }

    /// Notes that an entry was removed without a tombstone.
    pub(super) fn note_purged(
        &mut self,
        entry: &Entry,
        hid_unexpired_value: bool,
        max_store_bytes: u64,
    ) {
        self.bytes -= dirty_bytes(entry);
        self.settle_deferred(entry);

        // An ephemeral entry ends with its value's expiry, whatever the tombstone TTL.
        let is_revivable = !entry.is_ephemeral() || hid_unexpired_value;
        self.note_dropped(entry, is_revivable);

        let restore_could_revive_key = match entry.state() {
            EntryState::Lasting | EntryState::Expiring { .. } => true,
            // If the tombstone never reached the disk, the value that it replaced is still there.
            EntryState::Deleted | EntryState::Expired { .. } | EntryState::Blind => {
                entry.is_dirty()
            }
            // These tombstones replace only values with a TTL, which expire by themselves.
            EntryState::EphemeralTombstone { .. } | EntryState::EarlyTombstone { .. } => {
                hid_unexpired_value && entry.is_dirty()
            }
        };
        if restore_could_revive_key {
            self.require_snapshot();
        } else if is_revivable {
            self.limit_dropped(max_store_bytes);
        }
    }

    /// Has the files rewritten if they hold many purged tombstones. A pod with a longer tombstone
    /// TTL would restore those, and lose their room again.
    pub(super) fn limit_dropped(&mut self, max_store_bytes: u64) {
        if self.dropped.revivable_bytes > max_store_bytes / MAX_DROPPED_DIVISOR {
            self.require_snapshot();
        }
    }

    fn require_snapshot(&mut self) {
        if self.scope == SaveScope::Everything {
            self.has_lost_entry = true;
            self.note_change(Urgency::Soon);
        }
    }

    /// Notes that the files may hold an entry for a key that the store lacks.
    pub(super) fn note_dropped(&mut self, entry: &Entry, is_revivable: bool) {
        self.dropped.bytes += entry.cost();
        if is_revivable {
            self.dropped.revivable_bytes += entry.cost();
        }
    }

    /// Notes that a new snapshot lacks what the store had dropped when the snapshot began.
    pub(crate) fn forget_dropped(&mut self, before_snapshot: Dropped) {
        self.dropped.bytes -= before_snapshot.bytes;
        self.dropped.revivable_bytes -= before_snapshot.revivable_bytes;
    }

    pub(crate) fn dropped(&self) -> Dropped {
        self.dropped
    }

    /// Notes that there is something to save as of now.
    pub(crate) fn note_change(&mut self, urgency: Urgency) {
        let wait_ms = self.interval.wait_ms(urgency);
        self.due_ms = earlier(self.due_ms, Some(self.uptime_ms.saturating_add(wait_ms)));
        self.urgency = self.urgency.max(urgency);
    }

    pub(super) fn note_time(&mut self, uptime_ms: u64) {
        self.uptime_ms = uptime_ms;
    }

    /// Records a deferred write, which the saving pod is expected to save within the interval. A
    /// value that expires before then is not recorded.
    fn defer(&mut self, entry: &Entry, now: Timestamp) {
        let wait_ms = self.interval.wait_ms(Urgency::Eventually);
        if entry.has_value(now.saturating_add(wait_ms)) {
            let due_ms = self.uptime_ms.saturating_add(wait_ms);
            self.deferred.truncate(1);
            self.deferred.push(DeferredWrite { item: entry.item(), due_ms });
        }
    }

    /// Stops waiting for the deferred writes of this entry's key, up to the entry's version. The
    /// entry has been found on disk, or was purged.
    fn settle_deferred(&mut self, entry: &Entry) {
        let is_settled =
            |item: Item| item.version <= entry.written_version() && item.hash == entry.hash();
        self.deferred.retain(|write| !is_settled(write.item));
    }
}

/// When to save.
impl DirtySet {
    /// Tracks all changes from now on.
    pub fn track(&mut self, interval: SaveInterval) {
        self.scope = SaveScope::Everything;
        self.interval = interval;
    }

    pub fn set_scope(&mut self, scope: SaveScope) {
        self.scope = scope;
    }

    pub(super) fn has_disk(&self) -> bool {
        self.scope != SaveScope::Nothing
    }

    /// About what the dirty entries will take on disk.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How soon a save is needed. `of_proof` is the urgency of the version vector and the receipts,
    /// which counts only in the process that writes the files.
    pub(super) fn urgency(&self, of_proof: Urgency) -> Urgency {
        let mut urgency = self.urgency;
        if self.scope == SaveScope::Everything {
            urgency = urgency.max(of_proof);
        }
        if !self.deferred.is_empty() {
            urgency = urgency.max(Urgency::Eventually);
        }
        urgency
    }

    /// Whether an entry was lost since the last call, so that a new snapshot is needed.
    pub fn take_lost_entry(&mut self) -> bool {
        std::mem::take(&mut self.has_lost_entry)
    }

    /// For how long the oldest change that is not on disk has been due; 0 if none is.
    pub fn overdue_ms(&self) -> u64 {
        let dirty_due_ms = earlier(self.due_ms, self.flushing_due_ms);
        let due_ms = earlier(dirty_due_ms, self.deferred_due_ms());
        due_ms.map_or(0, |due_ms| self.uptime_ms.saturating_sub(due_ms))
    }

    /// When another process should have saved the oldest deferred write.
    pub(crate) fn deferred_due_ms(&self) -> Option<u64> {
        self.deferred.first().map(|write| write.due_ms)
    }

    /// Notes that this process has saved all the flushing changes.
    pub(crate) fn note_saved(&mut self) {
        self.flushing_due_ms = None;

        // A standby that starts to save writes a whole snapshot first, which includes its deferred
        // writes.
        self.deferred.clear();
    }

    /// Restarts a standby's wait for the saving pod. The entries that are dirty now count as
    /// urgent changes of this moment. All earlier deadlines are forgotten, and so is the note of a
    /// lost entry.
    pub(crate) fn restart_wait(&mut self) {
        self.due_ms = None;
        self.flushing_due_ms = None;
        self.has_lost_entry = false;
        self.urgency = Urgency::Never;
        if self.bytes > 0 {
            self.note_change(Urgency::Soon);
        }
    }

    /// Like [`Self::restart_wait`], but takes at most `by_ms` off the time for which the changes
    /// that are not flushing yet have been overdue.
    pub(crate) fn shorten_wait(&mut self, by_ms: u64) {
        let waited_ms = self.due_ms.map_or(0, |due_ms| self.uptime_ms.saturating_sub(due_ms));
        let still_counted_ms = waited_ms.saturating_sub(by_ms);

        self.restart_wait();
        self.due_ms = self.due_ms.map(|due_ms| due_ms.saturating_sub(still_counted_ms));
    }
}

/// The walk that flushes the dirty entries.
impl DirtySet {
    /// Begins a walk for a save of this urgency, which flushes the changes so far.
    pub(super) fn begin_walk(&mut self, urgency: Urgency) -> DirtyCursor {
        self.flushing_due_ms = earlier(self.flushing_due_ms, self.due_ms.take());

        // A save flushes only entries that exist. A purge that needs a new snapshot stays urgent.
        self.urgency = Urgency::Never;
        if self.has_lost_entry {
            self.note_change(Urgency::Soon);
        }

        DirtyCursor { urgency, ..DirtyCursor::default() }
    }

    /// Takes one step of the walk: visits dirty entries of one shard and marks them as flushing,
    /// until `visit` returns false. Returns whether another step is needed.
    pub(super) fn flush(
        &mut self,
        shards: &mut Shards,
        cursor: &mut DirtyCursor,
        visit: &mut dyn FnMut(&Entry) -> bool,
    ) -> bool {
        if cursor.within.is_none() {
            let dirty_shards = &mut self.dirty_shards;
            let Some(shard) = (cursor.shard..SHARDS).find(|&shard| dirty_shards[shard]) else {
                return false;
            };

            // The shard's dirty bit is cleared on entering, so that a change behind the cursor sets
            // it again.
            dirty_shards[shard] = false;
            cursor.shard = shard;
            cursor.entered.push(shard);

            // The entries of an earlier flush are on the disk by now, or dirty again.
            shards.flushing(shard).for_each(|entry| entry.set_flushing(false));
        }

        let within = cursor.within.get_or_insert_default();
        while let Some(entry) = shards.next_dirty(cursor.shard, within) {
            self.set_dirty_bit(cursor.shard, entry, false);
            entry.set_flushing(true);
            cursor.newest = cursor.newest.max(Some(entry.version));

            let wants_more = visit(entry);
            if !wants_more {
                return true;
            }
        }

        cursor.shard += 1;
        cursor.within = None;
        true
    }

    /// Takes one step of undoing the latest walk, whose save has failed: marks the flushing entries
    /// of one shard as dirty again. Returns whether another step is needed.
    pub(super) fn abort_flush(&mut self, shards: &mut Shards, cursor: &mut DirtyCursor) -> bool {
        self.urgency = self.urgency.max(cursor.urgency);
        let Some(shard) = cursor.entered.pop() else { return false };

        // The walk may have ended in the middle of this shard.
        self.dirty_shards[shard] = true;
        for entry in shards.flushing(shard) {
            self.set_dirty_bit(shard, entry, true);
        }
        true
    }

    /// Notes that a standby has found this record in the saving pod's files, so that it can stop
    /// waiting for the key's entry. The walk of `flushing` must have ended.
    pub(super) fn confirm_flushed(
        &mut self,
        shards: &mut Shards,
        record: &Entry,
        flushing: &DirtyCursor,
        now: Timestamp,
    ) {
        self.settle_deferred(record);

        let hash = record.hash();
        let Some(entry) = shards.get_mut(hash, record.key_bytes()) else { return };

        let is_saved = record.version >= entry.version
            || urgency_beside(entry, Some(record), now) < Urgency::Soon;
        if is_saved {
            self.set_dirty_bit(shard_of(hash), entry, false);
        }

        // The files never hold the current version of a key that keeps changing. It is enough that
        // they hold a version at least as new as every entry that the walk visited.
        if is_saved || Some(record.version) >= flushing.newest {
            entry.set_flushing(false);
        }
    }

    /// Clears the dirty bits in a shard that the current [`SaveScope`] does not need, after this
    /// pod has become a standby. Flushing entries in scope become dirty again, since the pod that
    /// saves from now on may lack them.
    pub(super) fn narrow_dirty_set(&mut self, shards: &mut Shards, shard: usize, now: Timestamp) {
        for entry in shards.entries_mut(shard) {
            let is_open = entry.is_dirty() || entry.is_flushing();
            if is_open {
                let is_in_scope = self.scope.makes_dirty(entry, urgency_beside(entry, None, now));
                self.set_dirty_bit(shard, entry, is_in_scope);
            }
        }
    }

    /// Sets or clears the dirty bit of a stored entry of this shard.
    pub(super) fn set_dirty_bit(&mut self, shard: usize, entry: &mut Entry, is_dirty: bool) {
        self.bytes -= dirty_bytes(entry);
        entry.set_dirty(is_dirty);
        self.bytes += dirty_bytes(entry);
        self.dirty_shards[shard] |= is_dirty;
    }
}

impl DirtyCursor {
    /// Takes one step in checking whether a standby has found all flushing entries on disk. Each
    /// step checks one shard, and drops that shard from the walk if none of its entries is still
    /// awaited. Returns the answer, or `None` if another step is needed.
    pub(super) fn is_all_flushed(&mut self, shards: &Shards) -> Option<bool> {
        let Some(&shard) = self.entered.last() else { return Some(true) };
        if shards.entries(shard).any(Entry::is_flushing) {
            return Some(false);
        }

        self.entered.pop();
        None
    }
}

impl SaveInterval {
    /// How long a change may wait before it is due.
    fn wait_ms(self, urgency: Urgency) -> u64 {
        match self {
            Self::Default { .. } if urgency == Urgency::Soon => 0,
            Self::Default { ms } | Self::Chosen { ms } => ms,
        }
    }
}

impl SaveScope {
    fn covers(self, entry: &Entry) -> bool {
        match self {
            Self::Nothing => false,
            Self::Everything | Self::WatchAll => true,
            Self::WatchWritesOf(node) => entry.version.node() == node,
        }
    }

    fn makes_dirty(self, entry: &Entry, urgency: Urgency) -> bool {
        self.covers(entry) && (self == Self::Everything || urgency == Urgency::Soon)
    }
}

fn earlier(one_ms: Option<u64>, other_ms: Option<u64>) -> Option<u64> {
    one_ms.into_iter().chain(other_ms).min()
}

/// How soon an entry has to reach a disk that holds the older `record` of its key, or none.
fn urgency_beside(entry: &Entry, record: Option<&Entry>, now: Timestamp) -> Urgency {
    let can_wait = match entry.state() {
        EntryState::Expired { .. } | EntryState::EphemeralTombstone { .. } => {
            record.is_none_or(|record| !record.has_value(now))
        }
        _ => is_short_lived(entry, record, now),
    };
    if can_wait { Urgency::Eventually } else { Urgency::Soon }
}

/// Whether the entry is a value that expires soon, and either is new or renews an expiring value.
fn is_short_lived(entry: &Entry, old: Option<&Entry>, now: Timestamp) -> bool {
    let EntryState::Expiring { expires_at } = entry.state() else { return false };
    let ttl_ms = expires_at.ms_since(now);

    match old {
        Some(old) if old.has_value(now) => {
            let is_renewal = old.value_expiry().is_some_and(|old_expiry| old_expiry <= expires_at);
            is_renewal && ttl_ms <= SHORT_RENEWAL_TTL_MS
        }
        // Otherwise the files would collect more blind tombstones than their share.
        Some(old) if old.is_blind() => false,
        _ => ttl_ms <= SHORT_NEW_TTL_MS,
    }
}

/// The entry's share of [`DirtySet::bytes`].
fn dirty_bytes(entry: &Entry) -> u64 {
    if entry.is_dirty() { entry.cost() - NOT_ON_DISK_BYTES } else { 0 }
}
