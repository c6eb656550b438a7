//! Change notification for *watchers*: blocking queries (long polls) and change feeds.
//!
//! The store numbers its changes. A watcher notes the current number and reads the map. Later it
//! asks for the changes since that number, or to be woken at the next change. So the watcher misses
//! no change that happens between its read and its wait.
//!
//! All watchers share one log. A feed has only a position in that log and no queue of its own, so a
//! slow client costs no memory.

use super::change_log::{Change, ChangeKind, ChangeLog, Scope};
use super::entry::Entry;
use super::subscriptions::{Sleeper, Subscriptions, Topic, WakeAt, WatcherId};
use super::time::Timestamp;

/// The most changes in the log, and the most bytes of their keys.
const MAX_CHANGES: usize = 4096;
const MAX_CHANGED_BYTES: usize = 256 * 1024;

/// Counts changes, keeps the latest ones while somebody may ask for them, and wakes watchers.
#[derive(Default)]
pub struct Changes {
    count: u64,
    absent_deletions: u64,
    is_watched: bool,
    log: ChangeLog,
    subscriptions: Subscriptions,
}

impl Changes {
    /// Logs the change for watchers when `new` replaces `old`, unless both leave the key without a
    /// value.
    pub(super) fn note_stored(&mut self, new: &Entry, old: Option<&Entry>, now: Timestamp) {
        // Watchers learn of an expiry when the value becomes a tombstone, and not at the expiry
        // time. Until then they treat the expired value as present.
        let was_gone = old.is_none_or(Entry::is_tombstone);
        if was_gone && new.is_tombstone() {
            self.absent_deletions += 1;
            return;
        }

        // Readers no longer see an expired value, so writing it again is a change.
        let is_rewrite_of = |old: &Entry| old.has_value(now) && old.value() == new.value();
        let kind = match old {
            Some(old) if old.version >= new.version => ChangeKind::Expired,
            // The values are compared only while somebody watches.
            Some(old) if self.is_watched && is_rewrite_of(old) => ChangeKind::Rewritten,
            _ => ChangeKind::Changed,
        };
        self.note(new.key(), kind);
    }

    /// Notes that an entry was removed without a tombstone.
    pub(super) fn note_purged(&mut self, old: &Entry) {
        if !old.is_tombstone() {
            self.note(old.key(), ChangeKind::Changed);
        }
    }

    pub(super) fn note(&mut self, key: &str, kind: ChangeKind) {
        self.count += 1;
        if self.is_watched {
            self.append(Change { number: self.count, key: key.into(), kind });
        } else {
            self.log = ChangeLog::starting_after(self.count);
        }

        self.subscriptions.notify(self.count, key, kind, &|sleeper| is_due(sleeper, &self.log));
    }

    fn append(&mut self, change: Change) {
        self.log.push(change);

        while self.log.len() > MAX_CHANGES || self.log.key_bytes() > MAX_CHANGED_BYTES {
            let Some(dropped) = self.log.pop_oldest() else { break };
            self.subscriptions.rescue(&dropped);
        }
    }

    /// Keeps changed keys from now on; returns the number of changes so far.
    pub fn watch(&mut self) -> u64 {
        self.is_watched = true;
        self.count
    }

    /// Stops keeping changed keys, so that writes cost nothing extra, unless a prefix has a
    /// watcher.
    pub fn unwatch(&mut self) {
        if self.is_watched && self.subscriptions.try_remove_prefixes() {
            self.is_watched = false;
            self.log = ChangeLog::starting_after(self.count);
        }
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// How many tombstones were stored for keys without a value. Those are no changes, so no
    /// watcher hears of them.
    pub fn absent_deletions(&self) -> u64 {
        self.absent_deletions
    }

    /// Whether a watcher that has seen `seen` changes is in no danger yet that the log drops a
    /// change which it has not read.
    pub fn has_headroom(&self, seen: u64) -> bool {
        has_headroom(&self.log, seen)
    }

    /// The changes in the scope whose numbers are above `seen`; `None` if some are no longer kept.
    pub fn since<'a>(
        &'a self,
        seen: u64,
        scope: &Scope,
    ) -> Option<impl Iterator<Item = &'a Change>> {
        let rescued = self.subscriptions.rescued(scope);
        let complete_after = rescued.unwrap_or(&self.log).complete_after();
        if !(complete_after..=self.count).contains(&seen) {
            return None;
        }

        let older = rescued.into_iter().flat_map(move |rescued| rescued.after(seen));
        let newer = self.log.after(seen).filter(|change| scope.includes(&change.key, change.kind));
        Some(older.chain(newer))
    }
}

/// Waking watchers.
impl Changes {
    pub fn subscribe(&mut self, topic: &Topic) {
        self.is_watched |= matches!(topic, Topic::Prefix(_));
        self.subscriptions.add_watcher(topic, self.count, self.log.complete_after());
    }

    pub fn unsubscribe(&mut self, topic: &Topic, id: WatcherId) {
        self.subscriptions.remove_watcher(topic, id, self.count);
    }

    /// Keeps the changes in the scope for a client that is about to come back for them.
    pub fn expect_watcher(&mut self, scope: Scope) {
        const NEVER_ASLEEP: WatcherId = WatcherId::MAX;

        let topic = Topic::Prefix(scope);
        self.subscribe(&topic);
        self.unsubscribe(&topic, NEVER_ASLEEP);
    }

    pub fn has_watchers(&self) -> bool {
        self.subscriptions.has_watchers()
    }

    /// Asks for one wake-up for a watcher that has subscribed to the topic.
    pub fn put_to_sleep(&mut self, topic: &Topic, sleeper: Sleeper) {
        self.subscriptions.put_to_sleep(topic, sleeper, &|sleeper| is_due(sleeper, &self.log));
    }

    /// The watchers that the caller has to wake.
    pub fn take_woken(&mut self) -> Vec<WatcherId> {
        self.subscriptions.take_woken()
    }
}

fn is_due(sleeper: &Sleeper, log: &ChangeLog) -> bool {
    match sleeper.wake_at {
        WakeAt::NextChange => true,
        WakeAt::LogHalfFull => !has_headroom(log, sleeper.seen),
    }
}

/// Whether the log is at most half full, or a watcher needs only the newer half of it.
fn has_headroom(log: &ChangeLog, seen: u64) -> bool {
    let is_half_empty = log.len() <= MAX_CHANGES / 2 && log.key_bytes() <= MAX_CHANGED_BYTES / 2;
    is_half_empty || seen >= log.complete_after() + log.len().div_ceil(2) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(prefix: &str) -> Scope {
        Scope { prefix: prefix.into(), changed_only: false }
    }

    fn since(changes: &Changes, count: u64) -> Option<Vec<&str>> {
        since_in(changes, count, "")
    }

    fn since_in<'a>(changes: &'a Changes, count: u64, prefix: &str) -> Option<Vec<&'a str>> {
        Some(changes.since(count, &scope(prefix))?.map(|change| &*change.key).collect())
    }

    fn note_many(changes: &mut Changes, prefix: &str, count: usize) {
        for number in 0..count {
            changes.note(&format!("{prefix}{number}"), ChangeKind::Changed);
        }
    }

    #[test]
    fn a_flood_of_other_keys_takes_nothing_from_a_subscriber() {
        let mut changes = Changes::default();
        for prefix in ["config/", "bulk/"] {
            changes.subscribe(&Topic::Prefix(scope(prefix)));
        }

        note_many(&mut changes, "config/", 1000);
        note_many(&mut changes, "bulk/", 10 * MAX_CHANGES);
        changes.note("config/last", ChangeKind::Changed);

        let kept = since_in(&changes, 1, "config/").expect("nothing is lost");
        assert_eq!((kept.len(), kept[0], kept[999]), (1000, "config/1", "config/last"));
        assert_eq!(since_in(&changes, 1, "bulk/"), None, "what is rescued has a limit");
        assert_eq!(since_in(&changes, 1, "other/"), None, "nobody has subscribed");
    }

    #[test]
    fn a_late_subscriber_cannot_go_back_further_than_the_log_did() {
        let mut changes = Changes::default();
        changes.watch();
        note_many(&mut changes, "a/", MAX_CHANGES + 1);

        changes.subscribe(&Topic::Prefix(scope("a/")));
        note_many(&mut changes, "b/", 10);
        assert_eq!(since_in(&changes, 0, "a/"), None);
        assert_eq!(since_in(&changes, 1, "a/").unwrap().len(), MAX_CHANGES);
    }

    #[test]
    fn a_sleeper_is_woken_once_and_also_by_a_change_since_its_read() {
        let mut changes = Changes::default();
        let topic = Topic::Key("k".into());
        changes.subscribe(&topic);
        changes.note("k", ChangeKind::Changed);

        changes.put_to_sleep(&topic, Sleeper { id: 7, seen: 0, wake_at: WakeAt::NextChange });
        assert_eq!(changes.take_woken(), [7]);

        changes.put_to_sleep(&topic, Sleeper { id: 7, seen: 1, wake_at: WakeAt::NextChange });
        changes.note("other", ChangeKind::Changed);
        assert!(changes.take_woken().is_empty());

        changes.note("k", ChangeKind::Changed);
        changes.note("k", ChangeKind::Changed);
        assert_eq!(changes.take_woken(), [7]);
    }

    #[test]
    fn a_sleeper_that_collects_is_woken_while_the_log_still_has_its_changes() {
        let mut changes = Changes::default();
        let topic = Topic::Prefix(scope(""));
        changes.subscribe(&topic);
        changes.put_to_sleep(&topic, Sleeper { id: 7, seen: 0, wake_at: WakeAt::LogHalfFull });

        note_many(&mut changes, "", MAX_CHANGES / 2);
        assert!(changes.take_woken().is_empty());

        note_many(&mut changes, "", 1);
        assert_eq!(changes.take_woken(), [7]);
    }

    #[test]
    fn the_log_stays_while_a_prefix_has_a_watcher() {
        let mut changes = Changes::default();
        let topic = Topic::Prefix(scope(""));
        changes.subscribe(&topic);
        changes.note("a", ChangeKind::Changed);

        changes.unwatch();
        assert_eq!(since(&changes, 0), Some(vec!["a"]));

        changes.unsubscribe(&topic, 7);
        changes.unwatch();
        assert_eq!(since(&changes, 0), None);
    }

    #[test]
    fn changed_keys_are_kept_only_while_somebody_watches() {
        let mut changes = Changes::default();
        changes.note("before", ChangeKind::Changed);
        assert_eq!(since(&changes, 1), Some(vec![]));
        assert_eq!(since(&changes, 0), None, "nobody watched");

        assert_eq!(changes.watch(), 1);
        changes.note("a", ChangeKind::Changed);
        changes.note("b", ChangeKind::Changed);
        assert_eq!(since(&changes, 1), Some(vec!["a", "b"]));
        assert_eq!(since(&changes, 2), Some(vec!["b"]));
        assert_eq!(since(&changes, 3), Some(vec![]));
        assert_eq!(since(&changes, 4), None, "that is yet to come");

        changes.unwatch();
        changes.note("c", ChangeKind::Changed);
        assert_eq!(since(&changes, 3), None);
        assert_eq!(changes.count(), 4);
    }

    #[test]
    fn a_scope_selects_by_prefix_and_may_skip_rewrites() {
        for changed_only in [false, true] {
            let scope = Scope { prefix: "a/".into(), changed_only };

            assert!(scope.includes("a/1", ChangeKind::Changed));
            assert!(scope.includes("a/1", ChangeKind::Expired));
            assert_eq!(scope.includes("a/1", ChangeKind::Rewritten), !changed_only);
            assert!(!scope.includes("b/1", ChangeKind::Changed));
        }
    }

    #[test]
    fn the_number_of_kept_changes_is_limited() {
        let mut changes = Changes::default();
        changes.watch();
        for number in 0..=MAX_CHANGES {
            changes.note(&number.to_string(), ChangeKind::Changed);
        }

        assert_eq!(since(&changes, 0), None);
        let kept = since(&changes, 1).unwrap();
        assert_eq!(kept.len(), MAX_CHANGES);
        assert_eq!(kept[0], "1");

        let half_behind = changes.count() - MAX_CHANGES as u64 / 2;
        assert!(changes.has_headroom(half_behind));
        assert!(!changes.has_headroom(half_behind - 1));
    }

    #[test]
    fn the_bytes_of_kept_changes_are_limited() {
        let mut changes = Changes::default();
        changes.watch();
        for _ in 0..5 {
            changes.note(&"k".repeat(MAX_CHANGED_BYTES / 4), ChangeKind::Changed);
        }

        assert_eq!(since(&changes, 0), None);
        assert_eq!(since(&changes, 1).unwrap().len(), 4);

        assert!(changes.has_headroom(3));
        assert!(!changes.has_headroom(1));
    }
}
