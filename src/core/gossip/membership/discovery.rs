//! DNS-based service discovery: what DNS says about the pods, and when to look them up again.
//!
//! The names in `SERVICE_DNS_NAME` list every pod, dead or alive. The names in `READY_DNS_NAME`,
//! the *ready names*, list the pods that Kubernetes considers ready. All names are looked up on the
//! same schedule, since a cache that serves expired answers refreshes only the names that it is
//! asked for.
//!
//! Only a complete answer removes an address that works. A truncated or empty answer only adds to
//! the addresses of earlier answers, and drops the dead ones among them.
//!
//! Look-ups are rare while nothing changes. Any hint that the list of pods is out of date begins a
//! *refresh*: the next look-up is brought forward, and for a while the pauses stay short.

use std::net::SocketAddr;

/// The usual time between look-ups, unless rounds are further apart.
pub const LOOK_UP_EVERY_MS: u64 = 10_000;

/// How long an answer counts as current. Also the pause between look-ups in a refresh, unless
/// `SYNC_INTERVAL` is shorter.
const FRESH_FOR_MS: u64 = 1_000;

/// Once a look-up is this overdue, nobody waits for it: the previous answer has to do.
const OVERDUE_MS: u64 = 500;

/// The first pause between look-ups while DNS does not list us yet. It grows with the uptime.
const FIRST_PAUSE_MS: u64 = 200;

/// How long DNS usually caches an answer, or "no such name": the default of `DNS_CACHE_TIME`.
pub const USUAL_CACHE_MS: u64 = 30_000;

/// Allows for the time from a pod's start to its DNS record, and from a fresh answer to our
/// look-up.
const CACHE_MARGIN_MS: u64 = 5_000;

/// The most addresses that are carried over from earlier answers.
const MAX_CARRIED_OVER: usize = 16_384;

/// The state of all names.
pub struct Discovery {
    names: Vec<ServiceName>,
    /// Their indices follow those of `names`.
    ready_names: Vec<ServiceName>,
    environment: Environment,
    /// `SYNC_INTERVAL`.
    interval_ms: u64,
    /// The current time between the scheduler's rounds, which grows while nothing changes.
    round_ms: u64,
    /// `DNS_CACHE_TIME`.
    cache_ms: u64,
    /// The addresses at which others reach this node, in the order in which they became known.
    own: Vec<OwnAddress>,
    /// When the answers last stopped listing this node; 0 if they never have listed it.
    unlisted_since_ms: u64,
    /// Until then the pauses between look-ups stay short.
    refresh_until_ms: u64,
    /// Whether the resolver threads have yet to learn that a look-up was brought forward.
    is_rescheduled: bool,
}

/// Where this process runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Environment {
    /// In a pod, which a Service is expected to list.
    Pod,
    /// Anywhere else. DNS need not list the process.
    Standalone,
    /// Outside Kubernetes, and no setting speaks of a group. The default name may yet list one.
    Unconfigured,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum NameKind {
    #[default]
    Dns,
    /// An IP address in place of a name. It never goes stale.
    Literal,
}

/// The result of looking up one name. Addresses include our own, in any order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Resolution {
    /// All addresses of the name.
    Complete(Vec<SocketAddr>),
    /// All addresses of a name that cannot list this pod, since their IP family or port differs.
    Foreign(Vec<SocketAddr>),
    /// As many addresses as fit into the answer.
    Truncated(Vec<SocketAddr>),
    /// NXDOMAIN or no data: what a headless Service answers until it has a pod.
    NoRecords,
    /// One nameserver denies the name, while another that may know it fails. A starting pod waits
    /// as long as for `NoRecords`; in all else this counts as `Unknown`.
    Unconfirmed,
    /// An error or a timeout, which says nothing about the name.
    Unknown,
}

struct OwnAddress {
    address: SocketAddr,
    is_listed: bool,
}

// Looking up.
impl Discovery {
    pub fn new(names: &[NameKind], interval_ms: u64, environment: Environment) -> Self {
        Self {
            names: names.iter().map(|&kind| ServiceName::new(kind)).collect(),
            ready_names: Vec::new(),
            environment,
            interval_ms,
            round_ms: interval_ms,
            cache_ms: USUAL_CACHE_MS,
            own: Vec::new(),
            unlisted_since_ms: 0,
            refresh_until_ms: 0,
            is_rescheduled: false,
        }
    }

    /// Declares for how long DNS caches answers. A starting pod may then wait for that long.
    pub fn with_cache_time(self, cache_ms: u64) -> Self {
        Self { cache_ms, ..self }
    }

    pub fn with_ready_names(self, names: &[NameKind]) -> Self {
        Self { ready_names: names.iter().map(|&kind| ServiceName::new(kind)).collect(), ..self }
    }

    /// Records a look-up of the name with this index, and schedules the next one. Returns whether
    /// the answer has changed.
    pub(crate) fn record(
        &mut self,
        index: usize,
        resolution: Resolution,
        is_dead: impl Fn(&SocketAddr) -> bool,
        now_ms: u64,
    ) -> bool {
        if let Some(index) = index.checked_sub(self.names.len()) {
            let has_changed = self.ready_names[index].replace_answer(resolution, now_ms);
            self.ready_names[index].due_ms =
                now_ms + self.pause_ms(&self.ready_names[index], now_ms);
            return has_changed;
        }

        let answer = self.names[index].note_look_up(resolution, now_ms);
        let has_changed =
            answer.is_some_and(|answer| self.record_answer(index, answer, is_dead, now_ms));

        self.names[index].due_ms = now_ms + self.pause_ms(&self.names[index], now_ms);
        has_changed
    }

    fn record_answer(
        &mut self,
        index: usize,
        answer: Answer,
        is_dead: impl Fn(&SocketAddr) -> bool,
        now_ms: u64,
    ) -> bool {
        let coverage = answer.coverage;
        let previous_coverage = self.names[index].coverage.replace(coverage);

        // An incomplete answer removes only dead addresses.
        let is_credible = self.lists_anybody();
        let may_drop = |address: &SocketAddr| is_credible && is_dead(address);
        let have_addresses_changed = self.names[index].update_addresses(answer, may_drop);

        if have_addresses_changed && coverage == Coverage::Truncated {
            // A server that shuffles its records reveals more of them with each answer.
            self.refresh_until_ms = now_ms + LOOK_UP_EVERY_MS;
        }
        have_addresses_changed || previous_coverage != Some(coverage)
    }

    /// The time until the next look-up of a name that has just been looked up.
    fn pause_ms(&self, name: &ServiceName, now_ms: u64) -> u64 {
        let awaits_own_record = self.omits_us() && now_ms < self.unlisted_since_ms + self.lag_ms();
        // After a refresh, a DNS cache may still hide the change that caused the refresh.
        let is_refresh_long_over = now_ms >= self.refresh_until_ms + self.lag_ms();
        let is_complete = |name: &ServiceName| name.coverage == Some(Coverage::Complete);
        let is_settled = self.lists_us()
            && is_complete(name)
            && self.names.iter().all(is_complete)
            && is_refresh_long_over;

        let usual_ms = if awaits_own_record || now_ms < self.refresh_until_ms {
            self.refresh_pause_ms()
        } else if is_settled {
            self.round_ms.max(LOOK_UP_EVERY_MS)
        } else {
            self.interval_ms.max(LOOK_UP_EVERY_MS)
        };
        if self.lists_us() && name.coverage.is_some() {
            return usual_ms;
        }

        let starting_pause_ms = FIRST_PAUSE_MS.max(now_ms / 4);
        usual_ms.min(starting_pause_ms)
    }

    fn refresh_pause_ms(&self) -> u64 {
        self.interval_ms.min(FRESH_FOR_MS)
    }

    pub(crate) fn follow_rounds(&mut self, round_ms: u64) {
        self.round_ms = round_ms;
    }

    /// Looks up the pods as soon as the rate limit allows, and keeps doing so for a while.
    pub(crate) fn refresh_soon(&mut self, now_ms: u64) {
        self.refresh_until_ms = now_ms + LOOK_UP_EVERY_MS;
        self.refresh_once(now_ms);
    }

    /// Looks up the pods once, as soon as the rate limit allows.
    pub(crate) fn refresh_once(&mut self, now_ms: u64) {
        self.refresh_until_ms = self.refresh_until_ms.max(now_ms);

        let pause_ms = self.refresh_pause_ms();
        for name in self.names.iter_mut().chain(&mut self.ready_names) {
            self.is_rescheduled |= name.bring_forward(pause_ms, now_ms);
        }
    }

    fn name(&self, index: usize) -> &ServiceName {
        self.names.get(index).unwrap_or_else(|| &self.ready_names[index - self.names.len()])
    }

    /// When to look up the name with this index next.
    pub fn due_ms(&self, index: usize) -> u64 {
        self.name(index).due_ms
    }

    /// Whether a look-up was brought forward since the last call, so that resolvers must be woken.
    pub(crate) fn take_rescheduled(&mut self) -> bool {
        std::mem::take(&mut self.is_rescheduled)
    }
}

// What the answers say, and how far they can be believed.
impl Discovery {
    /// The addresses of all pods, sorted.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        let mut addresses: Vec<SocketAddr> =
            self.names.iter().flat_map(|name| &name.addresses).copied().collect();
        addresses.sort_unstable();
        addresses
    }

    /// Whether every name of the pods has been answered at some time.
    pub fn is_answered(&self) -> bool {
        self.names.iter().all(|name| name.coverage.is_some())
    }

    /// Whether a name of the pods has no answer yet, or had none at its last look-up.
    pub(crate) fn is_silent(&self) -> bool {
        self.names.iter().any(ServiceName::is_silent)
    }

    /// Whether no newer answer is worth waiting for.
    pub(crate) fn is_fresh(&self, now_ms: u64) -> bool {
        self.names.iter().all(|name| {
            let is_recent = now_ms <= name.looked_up_ms + FRESH_FOR_MS;
            let is_overdue = now_ms >= name.due_ms + OVERDUE_MS;
            name.kind == NameKind::Literal || is_recent || is_overdue
        })
    }

    pub fn is_truncated(&self) -> bool {
        self.any_answer_is(Coverage::Truncated)
    }

    /// The addresses of the name with this index, sorted, if its latest answer shows which pods
    /// have left.
    pub(super) fn whole_answer(&self, index: usize) -> Option<&[SocketAddr]> {
        let name = self.name(index);
        let is_credible = self.lists_anybody() && !self.omits_us();
        (is_credible && name.coverage != Some(Coverage::Truncated)).then_some(&name.addresses)
    }

    /// DNS that lists nobody, not even us, is more likely broken than right.
    fn lists_anybody(&self) -> bool {
        self.any_answer_is(Coverage::Complete) || self.is_truncated()
    }

    fn any_answer_is(&self, coverage: Coverage) -> bool {
        self.names.iter().any(|name| name.coverage == Some(coverage))
    }

    /// For how long look-ups have shown that no name lists any pod, if that is so.
    pub fn lists_nobody_for_ms(&self) -> Option<u64> {
        empty_for_ms(&self.names, 0)
    }

    /// Since when the look-ups of the name with this index have had no result.
    pub fn failing_since_ms(&self, index: usize) -> Option<u64> {
        self.name(index).failing_since_ms
    }

    pub(crate) fn is_pod(&self) -> bool {
        self.environment == Environment::Pod
    }

    pub(super) fn is_unconfigured(&self) -> bool {
        self.environment == Environment::Unconfigured
    }

    pub(crate) fn has_only_literals(&self) -> bool {
        self.names.iter().all(|name| name.kind == NameKind::Literal)
    }

    /// Whether the pods are known only through DNS, whose answers may be out of date.
    pub(crate) fn may_lag(&self) -> bool {
        self.is_pod() && !self.has_only_literals()
    }

    /// For how long DNS caches an answer.
    pub(super) fn cache_ms(&self) -> u64 {
        self.cache_ms
    }

    /// See [`dns_lag_ms`].
    pub fn lag_ms(&self) -> u64 {
        dns_lag_ms(self.cache_ms)
    }
}

// This node's own addresses.
impl Discovery {
    pub fn lists_us(&self) -> bool {
        self.own.iter().any(|own| own.is_listed)
    }

    /// Whether DNS answers without this pod, although it should list it. The answer is then old or
    /// wrong, and says nothing about which other pods exist.
    pub fn omits_us(&self) -> bool {
        let should_list_us = self.is_pod() && self.names.iter().any(|name| name.should_list_us);
        should_list_us && !self.lists_us() && !self.is_truncated()
    }

    /// Since when no answer has listed this process. Meaningless while [`Discovery::lists_us`].
    pub fn unlisted_since_ms(&self) -> u64 {
        self.unlisted_since_ms
    }

    pub(super) fn is_own(&self, address: SocketAddr) -> bool {
        self.own.iter().any(|own| own.address == address)
    }

    /// The address by which others place us in their trees and rings: the lowest that DNS lists.
    pub(crate) fn own_ring_address(&self) -> Option<SocketAddr> {
        let listed = self.own.iter().filter(|own| own.is_listed);
        let lowest = listed.min_by_key(|own| own.address);
        lowest.or(self.own.first()).map(|own| own.address)
    }

    pub(super) fn add_own(&mut self, address: SocketAddr, is_listed: bool) {
        if !self.is_own(address) {
            self.own.push(OwnAddress { address, is_listed });
        }
    }

    /// Notes which of our addresses are among the `listed` ones, which must be sorted. A further
    /// address that DNS drops is forgotten, since it may come back as another pod's.
    pub(super) fn find_own_among(&mut self, listed: &[SocketAddr], now_ms: u64) {
        let did_list_us = self.lists_us();
        let first = self.own.first().map(|own| own.address);
        self.own.retain_mut(|own| {
            let was_listed = own.is_listed;
            own.is_listed = listed.binary_search(&own.address).is_ok();
            own.is_listed || !was_listed || Some(own.address) == first
        });

        if did_list_us && !self.lists_us() {
            self.unlisted_since_ms = now_ms;
        }
    }
}

// The ready names.
impl Discovery {
    pub(crate) fn has_ready_names(&self) -> bool {
        !self.ready_names.is_empty()
    }

    pub(super) fn is_ready_name(&self, index: usize) -> bool {
        index >= self.names.len()
    }

    /// The addresses in the latest answers, our own included.
    pub(crate) fn ready_addresses(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.ready_names.iter().flat_map(|name| &name.addresses).copied()
    }

    pub(super) fn lists_as_ready(&self, address: SocketAddr) -> bool {
        self.ready_names.iter().any(|name| name.addresses.binary_search(&address).is_ok())
    }

    pub(crate) fn lists_us_as_ready(&self) -> bool {
        self.own.iter().any(|own| self.lists_as_ready(own.address))
    }

    pub(crate) fn is_ready_name_silent(&self) -> bool {
        self.ready_names.iter().any(ServiceName::is_silent)
    }

    /// Whether a ready name's first look-up has yet to end.
    pub(crate) fn awaits_ready_name(&self) -> bool {
        self.ready_names
            .iter()
            .any(|name| name.coverage.is_none() && name.failing_since_ms.is_none())
    }

    /// For how long look-ups have shown that no ready name lists any pod, if that is so. Time
    /// before `since_ms` does not count.
    pub(crate) fn lists_none_ready_for_ms(&self, since_ms: u64) -> Option<u64> {
        empty_for_ms(&self.ready_names, since_ms)
    }

    /// Whether there are ready names, and each has just been answered in full.
    pub(super) fn is_ready_list_current(&self, now_ms: u64) -> bool {
        let is_current = |name: &ServiceName| {
            let is_recent = now_ms <= name.looked_up_ms + FRESH_FOR_MS + OVERDUE_MS;
            let is_whole = !name.is_silent() && name.coverage != Some(Coverage::Truncated);
            is_whole && (is_recent || name.kind == NameKind::Literal)
        };
        self.has_ready_names() && self.ready_names.iter().all(is_current)
    }
}

/// For how long after a pod's start or end DNS may fail to show the change. Takes `DNS_CACHE_TIME`.
pub fn dns_lag_ms(cache_ms: u64) -> u64 {
    cache_ms + CACHE_MARGIN_MS
}

/// For how long after `since_ms` all of these names have had empty answers; `None` if one has not.
///
/// The time ends at the latest look-up, since a cached empty answer says nothing about the time
/// after it.
fn empty_for_ms(names: &[ServiceName], since_ms: u64) -> Option<u64> {
    let durations = names.iter().map(|name| {
        let empty_since_ms = name.empty_since_ms?.max(since_ms);
        Some(name.looked_up_ms.saturating_sub(empty_since_ms))
    });

    // `None` is less than any duration.
    durations.min().flatten()
}

/// What is known about one name.
#[derive(Default)]
struct ServiceName {
    kind: NameKind,
    /// Sorted.
    addresses: Vec<SocketAddr>,
    /// `None` until the first answer.
    coverage: Option<Coverage>,
    /// Whether the last answer would have held our address, if DNS knew of us.
    should_list_us: bool,
    /// Since when the look-ups have had no result.
    failing_since_ms: Option<u64>,
    /// Since when the look-ups have found no such name, or no address.
    empty_since_ms: Option<u64>,
    /// When the last look-up ended.
    looked_up_ms: u64,
    /// When the next look-up is due.
    due_ms: u64,
}

/// How many of a name's addresses an answer holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Coverage {
    Complete,
    Truncated,
    Empty,
}

/// A look-up that has had a result.
struct Answer {
    coverage: Coverage,
    addresses: Vec<SocketAddr>,
    /// Whether this pod's address belongs among `addresses`.
    can_list_us: bool,
}

impl Resolution {
    fn into_answer(self) -> Option<Answer> {
        let can_list_us = matches!(self, Self::Complete(_) | Self::NoRecords);
        let (coverage, addresses) = match self {
            Self::Complete(addresses) | Self::Foreign(addresses) => (Coverage::Complete, addresses),
            Self::Truncated(addresses) => (Coverage::Truncated, addresses),
            Self::NoRecords => (Coverage::Empty, Vec::new()),
            Self::Unconfirmed | Self::Unknown => return None,
        };
        Some(Answer { coverage, addresses, can_list_us })
    }
}

impl ServiceName {
    fn new(kind: NameKind) -> Self {
        Self { kind, ..Self::default() }
    }

    /// Notes that a look-up has ended, and returns its answer if it has had one.
    fn note_look_up(&mut self, resolution: Resolution, now_ms: u64) -> Option<Answer> {
        // The denial may be a cached one, which hides the pods.
        self.should_list_us |= self.coverage.is_none() && resolution == Resolution::Unconfirmed;

        let answer = resolution.into_answer();
        self.looked_up_ms = now_ms;
        self.failing_since_ms = match answer {
            Some(_) => None,
            None => self.failing_since_ms.or(Some(now_ms)),
        };
        self.empty_since_ms = match &answer {
            Some(answer) if answer.coverage == Coverage::Empty => {
                self.empty_since_ms.or(Some(now_ms))
            }
            Some(_) => None,
            None => self.empty_since_ms,
        };
        answer
    }

    fn is_silent(&self) -> bool {
        self.coverage.is_none() || self.failing_since_ms.is_some()
    }

    /// Makes a look-up due once `pause_ms` have passed since the last. Returns whether that is
    /// sooner than planned.
    fn bring_forward(&mut self, pause_ms: u64, now_ms: u64) -> bool {
        let earliest_ms = now_ms.max(self.looked_up_ms + pause_ms);
        let is_sooner = earliest_ms < self.due_ms;
        self.due_ms = self.due_ms.min(earliest_ms);
        is_sooner
    }

    /// Replaces all earlier answers with this one, even if it is empty: an empty answer says that
    /// no pod is ready. Returns whether anything has changed that a starting node may be waiting
    /// for.
    fn replace_answer(&mut self, resolution: Resolution, now_ms: u64) -> bool {
        let was_failing = self.failing_since_ms.is_some();
        let Some(answer) = self.note_look_up(resolution, now_ms) else { return !was_failing };

        let is_first = self.coverage.replace(answer.coverage).is_none();
        self.update_addresses(answer, |_| true) || is_first || was_failing
    }

    /// Takes the addresses of an answer, and returns whether they have changed. If the answer is
    /// not complete, the earlier addresses stay too, except those for which `may_drop` holds.
    fn update_addresses(&mut self, answer: Answer, may_drop: impl Fn(&SocketAddr) -> bool) -> bool {
        let Answer { coverage, mut addresses, can_list_us } = answer;
        if coverage != Coverage::Complete {
            let kept = self.addresses.iter().filter(|address| !may_drop(address));
            addresses.extend(kept.take(MAX_CARRIED_OVER));
        }
        addresses.sort_unstable();
        addresses.dedup();

        let has_changed = addresses != self.addresses;
        self.addresses = addresses;
        self.should_list_us = self.kind == NameKind::Dns && can_list_us;
        has_changed
    }
}
