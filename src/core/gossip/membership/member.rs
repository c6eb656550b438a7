//! One row of the table of peers, and its failure detector: an address, how our calls to it have
//! gone, what is known of the process there, and whether a call to it is wanted.
//!
//! Only our own calls decide whether a peer is failing. Unlike in SWIM, there are no indirect
//! probes. A peer can be in several of these states at once, and is in none of the first four
//! before our first call ends:
//!
//! | state | meaning |
//! |---|---|
//! | alive | our last call succeeded |
//! | failing | our last call failed |
//! | suspect | failing, and the peer has not called us since |
//! | dead | our last three calls failed |
//! | slow | an exchange or an `ack` was overdue, and no call of ours has succeeded since |
//! | draining | the peer is shutting down, or is a guest |
//! | unavailable | failing or draining |
//! | seems gone | suspect or draining |

use crate::core::exchange::{PushAgreement, Summary};
use crate::core::store::{KnownToHave, Size, TtlSource};
use crate::core::wire::MapStatus;
use std::net::SocketAddr;

/// An address counts as dead after this many failures in a row.
const DEAD_AFTER_FAILURES: u32 = 3;

/// How long an address must fail, or be missing from DNS, before that counts as lasting. DNS lags
/// behind every roll-out, so shorter periods are normal.
pub const SETTLED_MS: u64 = 10_000;

/// The pause after a first failure. It doubles with each further failure.
const MIN_PAUSE_MS: u64 = 1_000;

/// The longest pause: by then the address may belong to a new pod.
pub(crate) const MAX_PAUSE_MS: u64 = 5_000;

/// Once the pause has grown to this, with the third failure, pushes no longer wait for the peer.
const GIVE_UP_AT_PAUSE_MS: u64 = 4 * MIN_PAUSE_MS;

/// An address belongs to one process if this many connections in a row reach the same process.
const PROBES: u8 = 8;

/// An address counts as load-balanced once its node id has changed this often without a streak of
/// [`PROBES`] connections to the same process.
const BALANCED_AFTER_CHANGES: u8 = 4;

/// The streak after which an address no longer counts as load-balanced. It is longer than
/// [`PROBES`] since, given time, a balancer produces a short streak by chance.
const PROBES_ONCE_BALANCED: u8 = 4 * PROBES;

/// One address of a peer.
pub struct Member {
    pub address: SocketAddr,
    /// Whether DNS lists the address. Otherwise it is an [unlisted peer](super::unlisted_peers).
    pub is_listed: bool,
    /// Whether a DNS answer that lists this node has listed the address too. The pods in any other
    /// answer may have left before this node started.
    pub(super) was_listed_beside_us: bool,
    pub(super) added_ms: u64,
    /// When a pod at the address last called us or responded, or else when the row was added.
    pub(super) heard_ms: u64,
    health: Health,
    /// When the peer and this node last refused each other, unless a call has succeeded since.
    pub refused_at_ms: Option<u64>,
    /// Whether the peer has closed a connection without a reply, unless a call has succeeded since.
    pub(super) has_hung_up: bool,
    /// The process that last responded at the address.
    pub process: Option<Box<Process>>,
    /// Whether the last pod known at the address was reported as draining, by itself or by a peer.
    /// That matters while our calls reach no process there.
    pub(super) is_said_to_drain: bool,
    pub(super) balancing: Balancing,

    // Its join, and ours.
    /// When a new pod first called us from the address.
    pub(crate) joined_ms: Option<u64>,
    /// Whether the pod has been seen with the map, or degraded, and so may be serving by now.
    pub(crate) has_caught_up: bool,
    /// How many exchanges of our own [join](super::join) the peer has had.
    pub(super) join_exchanges: u8,
    /// Whether a peer has named the address for our join, and no pod has answered there since.
    pub(crate) is_named: bool,

    // When to call.
    /// The priority of an exchange that is wanted with this particular member, and has not begun
    /// yet.
    pub(crate) wanted: Option<Priority>,
    /// What our last call asked about. The default if the pod that is there now was never called.
    pub(crate) asked: SyncPoint,
    pub(crate) back_off: BackOff,
    /// How many incomplete exchanges in a row have moved no record.
    pub(crate) futile_calls: u8,

    // Its part in the broadcast tree.
    /// Whether the peer agreed, in our last successful call, to take pushes on that connection.
    pub(crate) push: PushAgreement,
    /// Whether the next call to end is the second on its connection, which makes that a link.
    pub(crate) is_opening_link: bool,
    /// Whether the peer cannot pass pushes on, since it is of an older release or is full.
    pub(crate) is_leaf: bool,
    /// Whether an exchange or an `ack` has taken too long. The next successful exchange clears it.
    pub(crate) is_slow: bool,
}

/// How our last call went.
enum Health {
    Untried,
    /// Our last call succeeded. Responses are numbered across all members, which tells who has
    /// responded after whom.
    Alive {
        response: u64,
    },
    Failing(Box<FailureStreak>),
}

/// Calls that have failed in a row.
pub struct FailureStreak {
    calls: u32,
    /// When the first of the calls failed.
    pub since_ms: u64,
    latest_ms: u64,
    pub latest: Failure,
}

/// Why an exchange that we opened has failed.
#[derive(Clone, Default, Debug)]
pub struct Failure {
    pub reason: String,
    /// Whether a sidecar is there, but has another cluster name, key or protocol.
    pub is_refusal: bool,
}

/// How soon an exchange is wanted, the least urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Priority {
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

// How our calls have gone.
impl Member {
    pub(crate) fn new(address: SocketAddr, is_listed: bool, now_ms: u64) -> Self {
        Self {
            address,
            is_listed,
            was_listed_beside_us: false,
            added_ms: now_ms,
            heard_ms: now_ms,
            health: Health::Untried,
            refused_at_ms: None,
            has_hung_up: false,
            process: None,
            is_said_to_drain: false,
            balancing: Balancing::default(),
            joined_ms: None,
            has_caught_up: false,
            join_exchanges: 0,
            is_named: false,
            wanted: None,
            asked: SyncPoint::default(),
            back_off: BackOff::default(),
            futile_calls: 0,
            push: PushAgreement::Undecided,
            is_opening_link: false,
            is_leaf: false,
            is_slow: false,
        }
    }

    /// Records the first call of the new pod with this process id. Unless our own calls have
    /// reached that pod already, all that they have shown is about a former pod at the address.
    pub(super) fn record_new_pod(&mut self, node: u32, now_ms: u64) {
        self.joined_ms = Some(now_ms);
        if self.node() == Some(node) {
            return;
        }

        if !self.is_untried() {
            self.want(Priority::Soon);
        }
        self.asked = SyncPoint::default();
        self.health = Health::Untried;
        self.process = None;
        self.has_caught_up = false;
    }

    /// Records that a peer has named the address for our join. That makes up for our calls so
    /// far, which may have come before the pod had started.
    pub(super) fn record_named(&mut self) {
        self.is_named = true;
        self.asked = SyncPoint::default();
        self.back_off.reset();
        self.want(Priority::Join);
    }

    pub(super) fn record_success(&mut self, response: u64, summary: &Summary) {
        self.health = Health::Alive { response };
        self.refused_at_ms = None;
        self.has_hung_up = false;
        self.is_named = false;
        self.back_off.reset();
        self.asked.revision = self.asked.revision.max(summary.revision);
        self.has_caught_up |=
            matches!(summary.map_status_of_peer(), MapStatus::Whole | MapStatus::Degraded { .. });

        self.push = summary.push;
        match summary.push {
            // A peer whose store is full cannot forward what it cannot store.
            PushAgreement::Agreed => self.is_leaf = summary.peer_is_full,
            PushAgreement::Declined => self.is_leaf = true,
            PushAgreement::Undecided => {}
        }
    }

    pub(super) fn record_failure(&mut self, failure: Failure, now_ms: u64) {
        let calls = self.failures().saturating_add(1);
        let since_ms = self.failing().map_or(now_ms, |streak| streak.since_ms);

        let streak = FailureStreak { calls, since_ms, latest_ms: now_ms, latest: failure };
        self.health = Health::Failing(Box::new(streak));
        self.back_off.escalate(now_ms);
    }

    /// Records how long a successful call took.
    pub(crate) fn record_duration(&mut self, duration_ms: u64) {
        self.is_slow = false;
        if let Some(process) = &mut self.process {
            process.last_call_ms = Some(duration_ms);
        }
    }

    /// How long our last successful call took, if there was one.
    pub(crate) fn last_call_ms(&self) -> Option<u64> {
        self.process.as_ref()?.last_call_ms
    }

    pub(crate) fn is_untried(&self) -> bool {
        matches!(self.health, Health::Untried)
    }

    /// Whether our last call succeeded.
    pub(crate) fn is_alive(&self) -> bool {
        self.has_responded_since(0)
    }

    /// Whether our last call succeeded, and not before the response with this number.
    pub(super) fn has_responded_since(&self, earliest: u64) -> bool {
        matches!(self.health, Health::Alive { response } if response >= earliest)
    }

    /// Set while our calls to the address keep failing.
    pub fn failing(&self) -> Option<&FailureStreak> {
        match &self.health {
            Health::Failing(streak) => Some(streak),
            Health::Untried | Health::Alive { .. } => None,
        }
    }

    /// Whether our last call failed.
    pub fn is_failing(&self) -> bool {
        self.failing().is_some()
    }

    /// Whether our last call failed, and nothing has been heard of the peer since.
    pub(crate) fn is_suspect(&self) -> bool {
        self.is_failing() && self.back_off.has_begun()
    }

    /// How many of our calls in a row have failed.
    pub fn failures(&self) -> u32 {
        self.failing().map_or(0, |streak| streak.calls)
    }

    pub(super) fn is_dead(&self) -> bool {
        self.failures() >= DEAD_AFTER_FAILURES
    }

    pub(crate) fn keeps_failing(&self) -> bool {
        self.failing().is_some_and(|streak| streak.latest_ms >= streak.since_ms + SETTLED_MS)
    }

    /// Asks for an exchange that begins from now on. Returns whether this has raised the priority.
    pub(crate) fn want(&mut self, priority: Priority) -> bool {
        let is_more_urgent = Some(priority) > self.wanted;
        self.wanted = self.wanted.max(Some(priority));
        is_more_urgent
    }
}

// What the member can be relied on for.
impl Member {
    /// The id of the process that last responded at the address.
    pub fn node(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.node)
    }

    pub(super) fn is_load_balanced(&self) -> bool {
        self.process.is_some() && self.balancing.is_balanced()
    }

    pub(crate) fn is_draining(&self) -> bool {
        match &self.process {
            Some(process) => process.is_draining || (self.is_said_to_drain && self.is_failing()),
            None => self.is_said_to_drain,
        }
    }

    /// Whether the member is a guest: it says `draining`, and DNS does not list it. A pod that DNS
    /// has dropped during its drain looks the same, and is as good as gone.
    pub(crate) fn is_guest(&self) -> bool {
        !self.is_listed && self.is_draining()
    }

    /// Whether the member fails to respond, or is about to exit.
    pub(crate) fn is_unavailable(&self) -> bool {
        self.is_failing() || self.is_draining()
    }

    /// Like [`Self::is_unavailable`], except that a call from the member makes up for a failure.
    pub(super) fn seems_gone(&self) -> bool {
        self.is_suspect() || self.is_draining()
    }

    /// The member's process, if our last successful call brought us all that the process had.
    pub(crate) fn fetched_process(&self) -> Option<&Process> {
        self.process.as_deref().filter(|process| process.has_given_all)
    }

    /// Whether the member responds, and has nothing that we lack.
    pub(crate) fn is_compared(&self) -> bool {
        self.is_alive() && self.fetched_process().is_some()
    }

    /// Whether the member may have keys that this node would never get if the member left now. A
    /// pod that has drained without ever answering us has handed its keys to other pods.
    pub(crate) fn is_missed(&self) -> bool {
        let may_have_keys = match &self.process {
            Some(process) => !process.has_given_all,
            None => !self.is_said_to_drain,
        };
        may_have_keys && self.was_listed_beside_us && self.is_failing()
    }

    /// Whether our last call has found nobody at the address. A peer that closes the connection is
    /// there, and may be refusing this node without a `refuse` line.
    pub(crate) fn seems_absent(&self) -> bool {
        self.is_failing() && !self.has_hung_up
    }

    /// The member's process, if it responds and is not draining.
    pub(super) fn staying_process(&self) -> Option<&Process> {
        self.process.as_deref().filter(|process| self.is_alive() && !process.is_draining)
    }

    /// The member's process, if it stays and holds entries for which this node has no room.
    pub(crate) fn process_with_excess(&self) -> Option<&Process> {
        self.staying_process().filter(|process| process.is_in_stalemate && !process.has_given_all)
    }

    /// Whether the member stays, and has said in our last call that it is full.
    pub(crate) fn is_full(&self) -> bool {
        self.staying_process().is_some_and(|process| process.is_full)
    }

    /// Whether the peer can be relied on to pass pushes on. A peer that was never called can.
    pub(crate) fn may_forward(&self) -> bool {
        !self.is_leaf && !self.is_slow && !self.is_failing() && !self.is_said_to_drain
    }
}

/// What is known about the process that responds at an address, and how the last exchange with it
/// went, whoever opened it.
///
/// A process is identified by its node id, which it draws when it starts. The revisions are those
/// of our own store: one number says how much of it a process holds.
#[derive(Clone, Default)]
pub struct Process {
    pub(crate) node: u32,
    /// How long our last successful call took.
    last_call_ms: Option<u64>,
    /// When the last exchange ended.
    pub exchanged_at_ms: u64,
    /// Whether the last exchange found that neither side had anything that the other lacked.
    pub agreed: bool,
    /// Whether the last exchange moved nothing, since one side has no room for what it lacks.
    pub(super) is_in_stalemate: bool,
    /// Since when every exchange has left something out; `None` if the last one left out nothing.
    pub incomplete_since_ms: Option<u64>,
    /// How far its clock is ahead of ours, once a prompt response has shown that.
    pub clock_offset_ms: Option<i64>,
    pub(crate) release: Release,
    /// Whether it has started after our process. It tells its uptime only once on a connection.
    pub(crate) is_younger: Option<bool>,
    /// When the process last responded, and its map status then.
    pub(crate) responded_ms: u64,
    pub(crate) map_status: MapStatus,
    /// Whether it said then that it is full.
    is_full: bool,
    /// See [`Summary::reported_ttl_source`].
    pub(super) ttl_source: Option<TtlSource>,
    /// See [`Summary::outgrown_by`].
    pub(super) outgrown_size: Option<Size>,
    /// That call, if it has found the process [too small](Summary::is_peer_too_small).
    pub(super) too_small_at: Option<SyncPoint>,
    /// Whether that call brought us everything that the process had.
    has_given_all: bool,
    /// The number of the latest call that did so; 0 if none has.
    pub(super) fetched_call: u64,
    /// Whether we have told the process that we are draining.
    pub(crate) knows_of_our_drain: bool,
    /// A drain is never cancelled, so this is never reset.
    pub(crate) is_draining: bool,
    /// The process has confirmed that it holds everything up to this revision.
    pub(crate) confirmed_revision: u64,
    /// The process is full, and has taken what fits of everything up to this revision.
    pub(super) filled_revision: u64,
    /// Like `confirmed_revision`, but from any complete exchange, even from one that the process
    /// opened. It is only good for not sending records twice.
    known_revision: u64,
    /// Our revision at the last exchange that found both stores equal, and in which we also
    /// recorded the process's current revision as seen.
    agreed_revision: u64,
}

/// Whether the process's release reports if it has the map, and which pods have left.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Release {
    /// The second exchange on a connection tells, at the latest.
    #[default]
    Unknown,
    Current,
    /// A release up to 0.4.0. Such a process claims the map even if it has only met degraded pods,
    /// so it matters whether it has started before ours.
    Earlier,
}

impl Process {
    pub(crate) fn new(node: u32) -> Self {
        Self { node, ..Self::default() }
    }

    /// Records what any exchange shows, whoever opened it.
    pub(crate) fn record_exchange(&mut self, summary: &Summary, now_ms: u64) {
        let has_moved_nothing = summary.given == 0 && summary.taken == 0 && summary.purged == 0;
        self.exchanged_at_ms = now_ms;
        self.agreed = summary.is_complete() && has_moved_nothing;
        self.is_in_stalemate =
            summary.is_either_side_full && !summary.is_complete() && has_moved_nothing;
        self.incomplete_since_ms =
            if summary.is_complete() { None } else { self.incomplete_since_ms.or(Some(now_ms)) };
        self.clock_offset_ms = summary.clock_offset_ms.or(self.clock_offset_ms);
        self.is_draining |= summary.peer_is_draining;

        if summary.is_complete() {
            self.known_revision = self.known_revision.max(summary.revision);
        }
        if self.agreed && summary.has_seen_current_revision {
            self.agreed_revision = summary.revision;
        }
    }

    /// Records what only an exchange that we opened can show. `call` is its number.
    pub(super) fn record_response(&mut self, call: u64, summary: &Summary, now_ms: u64) {
        self.responded_ms = now_ms;
        self.map_status = summary.map_status_of_peer();
        self.is_full = summary.peer_is_full;
        self.ttl_source = summary.reported_ttl_source;
        self.outgrown_size = summary.outgrown_by;
        self.too_small_at =
            summary.is_peer_too_small.then_some(SyncPoint { call, revision: summary.revision });
        self.has_given_all = summary.has_all_of_peer;
        self.knows_of_our_drain |= summary.has_said_draining;

        if summary.peer_map_status.is_some() {
            self.release = Release::Current;
        } else if self.release == Release::Unknown && summary.push != PushAgreement::Undecided {
            self.release = Release::Earlier;
        }
        if let Some(uptime_ms) = summary.peer_uptime_ms {
            self.is_younger = Some(uptime_ms <= summary.began_at_uptime_ms);
        }

        if summary.has_all_of_peer {
            self.fetched_call = self.fetched_call.max(call);
        }
        if summary.is_confirmed_by_peer {
            self.confirmed_revision = self.confirmed_revision.max(summary.revision);
        } else if summary.peer_is_full && summary.given == 0 {
            self.filled_revision = self.filled_revision.max(summary.revision);
        }
    }

    pub(crate) fn known(&self) -> KnownToHave {
        KnownToHave { node: Some(self.node), revision: self.known_revision, pushed_revision: 0 }
    }

    /// Whether another call to the process would tell us nothing new, as of our `revision`.
    pub(super) fn is_settled(&self, revision: u64) -> bool {
        // We need to have seen the peer's current revision. Otherwise, should the peer become
        // isolated, we could not show it afterwards which of its keys were deleted.
        let is_up_to_date = self.agreed && self.agreed_revision == revision;

        !self.is_draining && (is_up_to_date || self.is_in_stalemate)
    }
}

/// Exponential back-off: for how long an address is not called after a call that did not succeed.
/// The default is no pause.
#[derive(Default)]
pub(crate) struct BackOff {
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

    /// Sets the end of the current pause, without changing the length of later pauses.
    pub fn retry_at(&mut self, retry_ms: u64) {
        self.until_ms = retry_ms;
    }

    pub fn reset(&mut self) {
        *self = Self::default();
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

/// Tells whether an address belongs to one process, or to a load balancer in front of several.
///
/// A Service that is not headless resolves to a cluster IP, where each connection may reach another
/// pod. The evidence is the node id that responds on each new connection: the id changes once when
/// a pod restarts, and again and again behind a balancer.
#[derive(Default)]
pub(super) struct Balancing {
    /// Responses in a row from the same process.
    streak: u8,
    /// How often the process has changed since the last long streak.
    changes: u8,
}

impl Balancing {
    /// A new connection has reached the same process as the previous connection.
    pub fn record_same_process(&mut self) {
        self.streak = self.streak.saturating_add(1);

        let needed = if self.is_balanced() { PROBES_ONCE_BALANCED } else { PROBES };
        if self.streak >= needed {
            self.changes = 0;
        }
    }

    /// A connection has reached another process than the previous connection.
    pub fn record_other_process(&mut self) {
        self.streak = 0;
        self.changes = self.changes.saturating_add(1);
    }

    pub fn is_balanced(&self) -> bool {
        self.changes >= BALANCED_AFTER_CHANGES
    }

    pub fn is_one_process(&self) -> bool {
        self.streak >= PROBES
    }

    pub fn has_changed(&self) -> bool {
        self.changes > 0
    }

    /// Whether the process has changed more often than one restart explains.
    pub fn keeps_changing(&self) -> bool {
        self.changes > 1
    }
}
