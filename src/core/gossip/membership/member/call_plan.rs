//! When to call one member: whether a call is wanted, what the last call asked about, and the
//! pause after a failure.

/// The pause after a first failure. It doubles with each further failure.
const MIN_PAUSE_MS: u64 = 1_000;

/// The longest pause: by then the address may belong to a new pod.
pub const MAX_PAUSE_MS: u64 = 5_000;

/// Once the pause has grown to this, with the third failure, pushes no longer wait for the peer.
const GIVE_UP_AT_PAUSE_MS: u64 = 4 * MIN_PAUSE_MS;

/// How many incomplete exchanges that moved nothing are repeated. A peer that always claims to
/// have more must not keep us busy.
const MAX_FUTILE_CALLS: u8 = 32;

/// The pause before an *unfinished* call, one that stayed incomplete or found the peer busy, is
/// repeated for somebody who waits.
const QUICK_REPEAT_MS: u64 = 20;

/// After this many unfinished calls in a row, the pause is the longer one.
const MAX_QUICK_REPEATS: u8 = 32;
const SLOW_REPEAT_MS: u64 = 500;

#[derive(Default)]
pub struct CallPlan {
    wanted: Option<Priority>,
    asked: SyncPoint,
    back_off: BackOff,
    /// How many incomplete exchanges in a row have moved no record.
    futile_calls: u8,
    /// How many calls have been unfinished since the last complete one.
    unfinished_calls: u8,
    repeat_at_ms: Option<u64>,
}

/// How soon an exchange is wanted, the least urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Priority {
    /// Nobody waits for it, so such calls are rate-limited.
    Spare,
    /// As soon as there is room beside the calls that deliver fresh writes.
    Soon,
    /// Our join waits for a pod that is known to be there. That pod goes before the untried
    /// addresses, since it can tell which of those have left.
    Join,
    /// The member lacks writes that no link can carry.
    Push,
}

/// A point in this node's history, given by a call and a revision. A member has to be called again
/// if its last call was before the point that is wanted.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct SyncPoint {
    /// The number of a call. Calls are numbered from 1 as they begin, across all members.
    pub call: u64,
    /// A revision of our store.
    pub revision: u64,
}

impl SyncPoint {
    /// The earliest point that is before neither of the two.
    pub fn join(self, other: Self) -> Self {
        Self { call: self.call.max(other.call), revision: self.revision.max(other.revision) }
    }
}

impl CallPlan {
    /// Asks for an exchange that begins from now on. Returns whether this has raised the priority.
    pub fn want(&mut self, priority: Priority) -> bool {
        let is_more_urgent = Some(priority) > self.wanted;
        self.wanted = self.wanted.max(Some(priority));
        is_more_urgent
    }

    /// Records the start of a call. Returns the want that the call satisfies.
    pub fn record_begun(&mut self, asked: SyncPoint) -> Option<Priority> {
        debug_assert!(asked.call > self.asked.call, "calls are numbered from 1 as they begin");
        self.asked = asked;
        self.repeat_at_ms = None;
        self.wanted.take()
    }

    /// Records a successful call, which has compared this revision of our store.
    pub(super) fn record_success(&mut self, revision: u64) {
        self.end_back_off();
        self.asked.revision = self.asked.revision.max(revision);
    }

    pub(super) fn record_failure(&mut self, now_ms: u64) {
        self.back_off.escalate(now_ms);
    }

    pub fn record_complete(&mut self) {
        self.futile_calls = 0;
        self.unfinished_calls = 0;
    }

    /// Wants another call for what the exchange has left out, unless that seems hopeless.
    pub fn record_incomplete(&mut self, moved_records: bool, now_ms: u64) {
        self.record_unfinished(now_ms);
        self.futile_calls = if moved_records { 0 } else { self.futile_calls.saturating_add(1) };
        if self.has_retries_left() {
            self.want(Priority::Spare);
        }
    }

    /// Records that the peer had no room for a call, so the call is still `wanted` as before.
    pub fn record_busy(&mut self, wanted: Option<Priority>, now_ms: u64) {
        self.back_off.until_ms = self.record_unfinished(now_ms);
        self.wanted = self.wanted.max(wanted);
    }

    /// Returns when the call may be repeated.
    fn record_unfinished(&mut self, now_ms: u64) -> u64 {
        self.unfinished_calls = self.unfinished_calls.saturating_add(1);

        let is_quick = self.unfinished_calls <= MAX_QUICK_REPEATS;
        let pause_ms = if is_quick { QUICK_REPEAT_MS } else { SLOW_REPEAT_MS };
        *self.repeat_at_ms.insert(now_ms + pause_ms)
    }

    /// Records that our calls so far may not have been to the pod that has the address now.
    pub(super) fn record_new_pod(&mut self) {
        self.asked = SyncPoint::default();
    }

    /// Sets the end of the current pause, without changing the length of later pauses.
    pub fn retry_at(&mut self, retry_ms: u64) {
        self.back_off.until_ms = retry_ms;
    }

    pub(super) fn end_back_off(&mut self) {
        self.back_off = BackOff::default();
    }

    /// The priority of an exchange that is wanted with this particular member, and has not begun
    /// yet.
    pub fn wanted(&self) -> Option<Priority> {
        self.wanted
    }

    /// What our last call asked about.
    pub fn asked(&self) -> SyncPoint {
        self.asked
    }

    /// Whether we have begun no call to the pod that has the address now.
    pub fn awaits_first_call(&self) -> bool {
        self.asked.call == 0
    }

    /// Whether the last exchange stayed incomplete, and moved no record.
    pub fn was_futile(&self) -> bool {
        self.futile_calls > 0
    }

    /// Whether a call has been unfinished since the last complete one.
    pub fn has_unfinished_calls(&self) -> bool {
        self.unfinished_calls > 0
    }

    /// If the last call was unfinished, when it is repeated for somebody who waits.
    pub fn repeat_at_ms(&self) -> Option<u64> {
        self.repeat_at_ms
    }

    /// Whether an exchange that stays incomplete, and moves no record, is still repeated.
    pub fn has_retries_left(&self) -> bool {
        self.futile_calls <= MAX_FUTILE_CALLS
    }

    pub fn back_off(&self) -> &BackOff {
        &self.back_off
    }
}

/// Exponential back-off: for how long an address is not called after a call that did not succeed.
/// The default is no pause.
#[derive(Default)]
pub struct BackOff {
    until_ms: u64,
    /// The pause after the latest failure; 0 if there was none.
    pause_ms: u64,
}

impl BackOff {
    /// Begins the pause after a failure.
    pub fn escalate(&mut self, now_ms: u64) {
        self.pause_ms = (2 * self.pause_ms).clamp(MIN_PAUSE_MS, MAX_PAUSE_MS);
        self.until_ms = now_ms + self.pause_ms;
    }

    pub fn until_ms(&self) -> u64 {
        self.until_ms
    }

    /// Whether a call has failed, and nothing has been heard of the peer since.
    pub fn has_begun(&self) -> bool {
        self.pause_ms > 0
    }

    /// Whether the peer is left alone for so long that pushes should not wait for it.
    pub fn is_long(&self) -> bool {
        self.pause_ms >= GIVE_UP_AT_PAUSE_MS
    }
}
