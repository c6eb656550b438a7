//! The scheduler's peer table: one record for each address that it has contacted.
//!
//! The log of joins and leaves is derived from the records. DNS lags behind every roll-out, so an
//! address has to fail, or be missing, for [`SETTLED_MS`] before that is reported.

use crate::core::exchange::Summary;
use crate::core::sort::sort;

/// The back-off after the first failure; it doubles with each further one.
const MIN_BACK_OFF_MS: u64 = 1_000;

/// The longest back-off: by then the address may belong to a new pod.
const MAX_BACK_OFF_MS: u64 = 5_000;

/// The back-off from a peer that has never responded, while we are starting too.
const NEW_BACK_OFF_MS: u64 = 150;

/// The back-off from a peer that was too busy for an exchange.
const BUSY_BACK_OFF_MS: u64 = 20;

/// How many incomplete exchanges that moved nothing are continued at once, so that a peer which
/// always claims to have more cannot keep us busy.
const MAX_FUTILE: u32 = 32;

/// How long an address must fail, or be missing from DNS, before it is reported.
pub const SETTLED_MS: u64 = 10_000;

/// How an exchange that we opened ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Each side has everything that the other had.
    Complete {
        /// Whether the peer lacked anything that we had.
        was_news: bool,
    },
    /// It succeeded, but there was more than fits into one exchange.
    Incomplete {
        /// Whether any record moved, in either direction.
        was_news: bool,
    },
    /// The peer is at its connection limit.
    Busy,
    /// The peer could not be reached, or the exchange broke off.
    Failed,
    /// The address is our own.
    OwnAddress,
}

impl Outcome {
    pub fn is_success(self) -> bool {
        matches!(self, Self::Complete { .. } | Self::Incomplete { .. })
    }

    /// The outcome of an exchange that did not fail.
    pub fn of(summary: &Summary) -> Self {
        match summary.peer {
            Some(_) if summary.complete => Self::Complete { was_news: summary.given > 0 },
            // Retrying at once would not make room in a full store.
            Some(_) if summary.is_full => Self::Complete { was_news: false },
            _ => Self::Incomplete { was_news: summary.given + summary.taken > 0 },
        }
    }
}

/// A change in the membership that is worth a log line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transition {
    /// The address has responded for the first time.
    Joined,
    /// DNS no longer lists an address that was reported before.
    Left,
    /// Exchanges with a listed address keep failing.
    Failing,
    /// A peer that had joined and was reported as failing responds again.
    Back,
}

/// Everything that the scheduler knows about one address.
#[derive(Default)]
pub struct Peer {
    is_own: bool,
    /// Whether our last exchange with it succeeded.
    pub is_responsive: bool,
    /// Whether an exchange with it has ever been complete.
    has_completed: bool,
    /// How long the last successful exchange with it took.
    pub took_ms: u64,
    /// Whether an answer has been overdue since then.
    pub is_late: bool,
    /// Whether it cannot pass news on: it is of an older release, or full.
    pub is_leaf: bool,
    /// Failures since it last responded or called.
    pub failures: u32,
    pub back_off_until_ms: u64,
    /// The times of the first and the last failure since it last responded.
    failed_ms: Option<(u64, u64)>,
    /// Consecutive incomplete exchanges, and those among them since a record last moved.
    incomplete: u32,
    futile: u32,
    unlisted_since_ms: Option<u64>,
    has_joined: bool,
    is_reported_failing: bool,
}

impl Peer {
    /// Shortens the back-off from a pod that started along with us and may not be listening yet.
    pub fn retry_soon_if_new(&mut self, now_ms: u64) {
        if !self.has_completed {
            self.back_off_until_ms = now_ms + NEW_BACK_OFF_MS;
        }
    }

    fn may_forward(&self) -> bool {
        !self.is_leaf && !self.is_late && self.failed_ms.is_none()
    }

    fn keeps_failing(&self) -> bool {
        self.failed_ms.is_some_and(|(first_ms, last_ms)| last_ms >= first_ms + SETTLED_MS)
    }

    /// Brings the reported state of a listed peer up to date.
    fn transition(&mut self) -> Option<Transition> {
        let is_failing = !self.is_responsive && (self.is_reported_failing || self.keeps_failing());
        let was_failing = std::mem::replace(&mut self.is_reported_failing, is_failing);
        if self.is_responsive && !std::mem::replace(&mut self.has_joined, true) {
            return Some(Transition::Joined);
        }
        let transition = if is_failing { Transition::Failing } else { Transition::Back };
        (is_failing != was_failing).then_some(transition)
    }
}

/// The peer table; `P` is an address. Addresses and records are sorted.
pub struct Peers<P> {
    /// Our configured addresses.
    pub own: Vec<P>,
    /// What DNS lists, including our own addresses.
    listed: Vec<P>,
    /// Whom to contact even if DNS does not list them; not sorted.
    pub acquaintances: Vec<P>,
    /// Whom to contact, as of the last [`Peers::refresh`].
    pub active: Vec<P>,
    records: Vec<(P, Peer)>,
}

impl<P: Copy + Ord> Peers<P> {
    pub fn new() -> Self {
        Self {
            own: Vec::new(),
            listed: Vec::new(),
            acquaintances: Vec::new(),
            active: Vec::new(),
            records: Vec::new(),
        }
    }

    pub fn get(&self, address: &P) -> Option<&Peer> {
        let index = self.records.binary_search_by_key(address, |record| record.0).ok()?;
        Some(&self.records[index].1)
    }

    pub fn entry(&mut self, address: P) -> &mut Peer {
        let index = self.records.partition_point(|record| record.0 < address);
        if self.get(&address).is_none() {
            self.records.insert(index, (address, Peer::default()));
        }
        &mut self.records[index].1
    }

    pub fn set_listed(&mut self, mut listed: Vec<P>) {
        sort(&mut listed);
        listed.dedup();
        for (address, peer) in &mut self.records {
            let was_listed = self.listed.binary_search(address).is_ok();
            if was_listed && listed.binary_search(address).is_err() {
                // The address may come back as another pod's, so only the log's state survives.
                let Peer { has_joined, is_reported_failing, .. } = *peer;
                *peer = Peer { has_joined, is_reported_failing, ..Peer::default() };
            }
        }
        self.listed = listed;
    }

    /// Recomputes whom to contact; returns whether that has changed.
    pub fn refresh(&mut self) -> bool {
        let mut active = [&self.listed[..], &self.acquaintances].concat();
        active.retain(|address| !self.is_own(address));
        sort(&mut active);
        active.dedup();
        std::mem::replace(&mut self.active, active) != self.active
    }

    fn is_own(&self, address: &P) -> bool {
        self.own.contains(address) || self.get(address).is_some_and(|peer| peer.is_own)
    }

    pub fn lists_us(&self) -> bool {
        self.listed.iter().any(|address| self.is_own(address))
    }

    pub fn is_listed(&self, address: &P) -> bool {
        self.listed.binary_search(address).is_ok()
    }

    pub fn is_active(&self, address: &P) -> bool {
        self.active.binary_search(address).is_ok()
    }

    /// The peers in the order of their addresses, as a ring that begins after us.
    pub fn ring(&self) -> impl Iterator<Item = P> + '_ {
        let own = self.own.last();
        let (before, after) =
            self.active.split_at(self.active.partition_point(|it| Some(it) < own));
        after.iter().chain(before).copied()
    }

    /// The address by which others place us in their trees: the least that they know.
    pub fn own_place(&self) -> Option<P> {
        self.listed.iter().find(|address| self.is_own(address)).or(self.own.last()).copied()
    }

    /// Whether the address may be a head. One that was never contacted may.
    pub fn may_forward(&self, address: &P) -> bool {
        self.get(address).is_none_or(Peer::may_forward)
    }

    pub fn is_backed_off(&self, address: &P, now_ms: u64) -> bool {
        self.get(address).is_some_and(|peer| now_ms < peer.back_off_until_ms)
    }

    pub fn end_back_off(&mut self, address: P) {
        if self.get(&address).is_some() {
            let peer = self.entry(address);
            peer.failures = 0;
            peer.back_off_until_ms = 0;
        }
    }

    /// Records an exchange that we opened; returns whether [`Peers::refresh`] is needed.
    pub fn record(&mut self, address: P, outcome: Outcome, now_ms: u64) -> bool {
        let peer = self.entry(address);
        match outcome {
            Outcome::Complete { .. } => {
                peer.has_completed = true;
                peer.incomplete = 0;
                peer.futile = 0;
            }
            Outcome::Incomplete { was_news } => {
                peer.incomplete = peer.incomplete.saturating_add(1);
                peer.futile = if was_news { 0 } else { peer.futile.saturating_add(1) };
            }
            Outcome::Busy => {
                peer.back_off_until_ms = now_ms + BUSY_BACK_OFF_MS;
                return false;
            }
            Outcome::Failed => {
                let pause_ms = (MIN_BACK_OFF_MS << peer.failures.min(16)).min(MAX_BACK_OFF_MS);
                peer.back_off_until_ms = now_ms + pause_ms;
                peer.failures += 1;
                peer.failed_ms.get_or_insert((now_ms, now_ms)).1 = now_ms;
                peer.is_responsive = false;
                return false;
            }
            Outcome::OwnAddress => {
                peer.is_own = true;
                if self.own.is_empty() {
                    self.own.push(address);
                }
                return true;
            }
        }
        peer.is_responsive = true;
        peer.is_late = false;
        peer.failed_ms = None;
        self.end_back_off(address);
        false
    }

    /// The free peer whose incomplete exchange is continued next: the one with the fewest so far.
    pub fn unfinished(&self, is_free: impl Fn(&P) -> bool) -> Option<P> {
        let is_due = |(address, peer): &&(P, Peer)| {
            let has_more = peer.incomplete > 0 && peer.futile <= MAX_FUTILE;
            has_more && peer.is_responsive && self.is_active(address) && is_free(address)
        };
        self.records.iter().filter(is_due).min_by_key(|it| it.1.incomplete).map(|it| it.0)
    }

    /// Peers that have begun to fail, but not for long enough to be reported.
    pub fn suspects(&self) -> impl Iterator<Item = P> + '_ {
        let is_suspect = |(address, peer): &&(P, Peer)| {
            peer.failed_ms.is_some() && !peer.keeps_failing() && self.is_active(address)
        };
        self.records.iter().filter(is_suspect).map(|record| record.0)
    }

    /// What has changed since the last call. Drops the records of addresses that have left.
    pub fn transitions(&mut self, now_ms: u64) -> Vec<(Transition, P)> {
        let mut transitions = Vec::new();
        self.records.retain_mut(|(address, peer)| {
            if self.acquaintances.contains(address) || self.listed.binary_search(address).is_ok() {
                peer.unlisted_since_ms = None;
                transitions.extend(peer.transition().map(|it| (it, *address)));
                return true;
            }
            let has_left = now_ms >= *peer.unlisted_since_ms.get_or_insert(now_ms) + SETTLED_MS;
            if has_left && (peer.has_joined || peer.is_reported_failing) {
                transitions.push((Transition::Left, *address));
            }
            !has_left
        });
        transitions
    }
}
