//! Publish/subscribe within the process: which watchers (blocking queries and feeds) wait for which
//! keys.
//!
//! A write looks its key up here, so it wakes only the watchers of that key, and costs the same
//! however many other watchers there are.
//!
//! The store's change log is short, and many writes in quick succession can replace all of it. So a
//! subscription *rescues* the changes of its own keys: it copies them as they drop out of the log.
//! Writes to other keys then cannot make its watchers miss a change.

use super::change_log::{Change, ChangeKind, ChangeLog, Scope};

/// The limit for all rescued changes together. Beyond it, the subscription that has rescued the
/// most bytes drops the older half of its changes.
const MAX_RESCUED_BYTES: usize = 192 * 1024;

/// The size of a rescued change besides its key.
const CHANGE_OVERHEAD_BYTES: usize = 64;

/// How many subscriptions to prefixes are kept without a watcher, for clients that poll in a loop
/// or reconnect, and how long such a prefix may be.
const MAX_UNUSED: usize = 64;
const MAX_UNUSED_PREFIX_BYTES: usize = 1024;

/// The caller's name for a watcher.
pub type WatcherId = u64;

/// What a watcher watches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Topic {
    Key(String),
    Prefix(Scope),
}

impl Topic {
    fn text(&self) -> &[u8] {
        self.sort_key().0
    }

    fn sort_key(&self) -> (&[u8], Option<bool>) {
        match self {
            Self::Key(key) => (key.as_bytes(), None),
            Self::Prefix(scope) => (scope.prefix.as_bytes(), Some(scope.changed_only)),
        }
    }

    fn includes(&self, key: &str, kind: ChangeKind) -> bool {
        match self {
            Self::Key(own) => own == key,
            Self::Prefix(scope) => scope.includes(key, kind),
        }
    }
}

/// When a watcher wants to be woken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WakeAt {
    NextChange,
    /// The watcher collects changes, but must read them before the log drops them.
    LogHalfFull,
}

/// A watcher that waits to be woken.
#[derive(Clone, Copy)]
pub struct Sleeper {
    pub id: WatcherId,
    /// The store's count of changes when the watcher last read.
    pub seen: u64,
    pub wake_at: WakeAt,
}

/// Says whether a sleeper is to be woken, given that a change concerns it.
pub(super) type IsDue<'a> = &'a dyn Fn(&Sleeper) -> bool;

#[derive(Default)]
pub(super) struct Subscriptions {
    /// Sorted by their topics.
    list: Vec<Subscription>,
    watchers: usize,
    rescued_bytes: usize,
    woken: Vec<WatcherId>,
}

/// All watchers of one topic.
struct Subscription {
    topic: Topic,
    watchers: usize,
    sleepers: Vec<Sleeper>,
    /// No change with a higher number belongs to the topic.
    last_change: u64,
    rescued: ChangeLog,
    /// The store's count of changes when a watcher last left.
    left_at: u64,
}

impl Subscription {
    fn rescued_bytes(&self) -> usize {
        self.rescued.len() * CHANGE_OVERHEAD_BYTES + self.rescued.key_bytes()
    }
}

impl Subscriptions {
    /// Subscribes a watcher. `count` is the store's number of changes so far, and the store's log
    /// holds all changes after `logged_after`.
    pub fn add_watcher(&mut self, topic: &Topic, count: u64, logged_after: u64) {
        let index = self.find(topic.sort_key()).unwrap_or_else(|index| {
            let subscription = Subscription {
                topic: topic.clone(),
                watchers: 0,
                sleepers: Vec::new(),
                last_change: count,
                rescued: ChangeLog::starting_after(logged_after),
                left_at: count,
            };
            self.list.insert(index, subscription);
            index
        });

        self.list[index].watchers += 1;
        self.watchers += 1;
    }

    pub fn remove_watcher(&mut self, topic: &Topic, id: WatcherId, count: u64) {
        let Ok(index) = self.find(topic.sort_key()) else { return };
        let subscription = &mut self.list[index];
        subscription.sleepers.retain(|sleeper| sleeper.id != id);
        subscription.left_at = count;
        subscription.watchers -= 1;
        self.watchers -= 1;
        if subscription.watchers > 0 {
            return;
        }

        match topic {
            Topic::Prefix(scope) if scope.prefix.len() <= MAX_UNUSED_PREFIX_BYTES => {
                self.limit_unused();
            }
            _ => self.remove(index),
        }
    }

    fn limit_unused(&mut self) {
        let unused = || (0..self.list.len()).filter(|&index| self.list[index].watchers == 0);
        if unused().count() <= MAX_UNUSED {
            return;
        }

        if let Some(oldest) = unused().min_by_key(|&index| self.list[index].left_at) {
            self.remove(oldest);
        }
    }

    /// Removes the subscriptions to prefixes, unless one has a watcher. Returns whether it did.
    pub fn try_remove_prefixes(&mut self) -> bool {
        let is_for_key = |subscription: &Subscription| matches!(subscription.topic, Topic::Key(_));
        if self.list.iter().any(|other| other.watchers > 0 && !is_for_key(other)) {
            return false;
        }

        self.list.retain(is_for_key);
        self.rescued_bytes = 0;
        true
    }

    fn remove(&mut self, index: usize) {
        self.rescued_bytes -= self.list.remove(index).rescued_bytes();
    }

    fn find(&self, sort_key: (&[u8], Option<bool>)) -> Result<usize, usize> {
        self.list.binary_search_by(|subscription| subscription.topic.sort_key().cmp(&sort_key))
    }

    pub fn has_watchers(&self) -> bool {
        self.watchers > 0
    }

    /// Lets a watcher of the topic sleep. It is woken at once if its change has come already.
    pub fn put_to_sleep(&mut self, topic: &Topic, sleeper: Sleeper, is_due: IsDue<'_>) {
        let Ok(index) = self.find(topic.sort_key()) else { return };
        let subscription = &mut self.list[index];
        subscription.sleepers.retain(|other| other.id != sleeper.id);

        if subscription.last_change > sleeper.seen && is_due(&sleeper) {
            self.woken.push(sleeper.id);
        } else {
            subscription.sleepers.push(sleeper);
        }
    }

    /// Wakes the sleepers that the change concerns.
    pub fn notify(&mut self, number: u64, key: &str, kind: ChangeKind, is_due: IsDue<'_>) {
        for_each_concerned(&mut self.list, key, kind, &mut |subscription| {
            subscription.last_change = number;
            subscription.sleepers.retain(|sleeper| {
                let wakes = is_due(sleeper);
                self.woken.extend(wakes.then_some(sleeper.id));
                !wakes
            });
        });
    }

    pub fn take_woken(&mut self) -> Vec<WatcherId> {
        std::mem::take(&mut self.woken)
    }

    /// Keeps a change that the store's log has dropped, for the prefixes that it concerns.
    pub fn rescue(&mut self, change: &Change) {
        for_each_concerned(&mut self.list, &change.key, change.kind, &mut |subscription| {
            // The watcher of a key reads only its current value.
            if matches!(subscription.topic, Topic::Prefix(_)) {
                subscription.rescued.push(change.clone());
                self.rescued_bytes += CHANGE_OVERHEAD_BYTES + change.key.len();
            }
        });

        while self.rescued_bytes > MAX_RESCUED_BYTES {
            let largest = self.list.iter_mut().max_by_key(|other| other.rescued_bytes());
            let Some(largest) = largest else { return };

            self.rescued_bytes -= largest.rescued_bytes();
            largest.rescued.drop_older_half();
            self.rescued_bytes += largest.rescued_bytes();
        }
    }

    /// The changes in the scope that are older than the store's log, if the scope is subscribed to.
    pub fn rescued(&self, scope: &Scope) -> Option<&ChangeLog> {
        let index = self.find((scope.prefix.as_bytes(), Some(scope.changed_only))).ok()?;
        Some(&self.list[index].rescued)
    }
}

/// Visits the subscriptions in a sorted list whose topics include the change.
fn for_each_concerned(
    mut list: &mut [Subscription],
    key: &str,
    kind: ChangeKind,
    visit: &mut dyn FnMut(&mut Subscription),
) {
    // The topics that are left to find are prefixes of `stem`, and so sort no later than `stem`.
    let mut stem = key.as_bytes();
    loop {
        let end = list.partition_point(|subscription| subscription.topic.text() <= stem);
        let Some((candidate, earlier)) = list[..end].split_last_mut() else { return };
        if candidate.topic.includes(key, kind) {
            visit(candidate);
        }

        // A prefix of the stem that sorts before the candidate is a prefix of the candidate too.
        let pairs = stem.iter().zip(candidate.topic.text());
        stem = &stem[..pairs.take_while(|(left, right)| left == right).count()];
        list = earlier;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn topic((text, form): (String, u8)) -> Topic {
        match form {
            0 => Topic::Key(text),
            _ => Topic::Prefix(Scope { prefix: text, changed_only: form == 1 }),
        }
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(2000))]

        #[test]
        fn a_change_wakes_exactly_the_watchers_whose_topics_include_it(
            topics in prop::collection::vec(("[abé]{0,3}", 0..3_u8).prop_map(topic), 0..30),
            key in "[abé]{1,4}",
            kind in prop::sample::select(&[ChangeKind::Changed, ChangeKind::Rewritten][..]),
        ) {
            let mut subscriptions = Subscriptions::default();
            for (id, topic) in (0..).zip(&topics) {
                subscriptions.add_watcher(topic, 0, 0);
                let sleeper = Sleeper { id, seen: 0, wake_at: WakeAt::NextChange };
                subscriptions.put_to_sleep(topic, sleeper, &|_| true);
            }

            subscriptions.notify(1, &key, kind, &|_| true);
            let mut woken = subscriptions.take_woken();
            woken.sort_unstable();

            let concerned = (0..).zip(&topics).filter(|(_, topic)| topic.includes(&key, kind));
            prop_assert_eq!(woken, concerned.map(|(id, _)| id).collect::<Vec<_>>());
        }
    }

    #[test]
    fn only_the_latest_short_prefixes_outlast_their_watchers() {
        let mut subscriptions = Subscriptions::default();
        let short = (0..=MAX_UNUSED).map(|number| topic((number.to_string(), 2)));
        let others =
            [topic(("key".into(), 0)), topic(("p".repeat(MAX_UNUSED_PREFIX_BYTES + 1), 2))];

        let topics: Vec<Topic> = short.chain(others).collect();
        for (count, topic) in (0..).zip(&topics) {
            subscriptions.add_watcher(topic, count, count);
            subscriptions.remove_watcher(topic, 7, count);
        }

        let is_kept = |topic: &&Topic| subscriptions.find(topic.sort_key()).is_ok();
        assert!(topics.iter().filter(is_kept).eq(&topics[1..=MAX_UNUSED]));
    }
}
