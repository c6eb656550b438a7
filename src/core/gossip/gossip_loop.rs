//! The loop that drives gossip: it takes in events, sends news, and says whom to call.
//!
//! Whichever thread has an event runs one pass, so that no second thread has to be woken for it.
//! The gossip thread runs the passes that timers call for, and those that others leave to it. The
//! node is behind [`GossipHost`], so the sidecar and the simulator run the same loop.

use super::events::Event;
use super::flights::MIN_TIMEOUT_MS;
use super::lifecycle::{Lifecycle, Ready};
use super::members::{Change, Members};
use super::recovery::Recovery;
use super::scheduler::{Action, Scheduler, want_unserved};
use super::wanted::Waiting;
use crate::core::exchange::Errand;
use crate::core::news::{Address, Batch, Batching, LinkHost, NewsSender, Outbox};

/// The longest sleep: reports on peers and the purge of tombstones have no timers of their own.
const MAX_SLEEP_MS: u64 = 10_000;

pub struct GossipLoop<P> {
    scheduler: Scheduler<P>,
    batching: Batching,
    /// The batch being sent. It is reused, since allocating costs more than sending.
    batch: Batch,
    /// When the gossip thread wakes up by itself.
    gossip_wakes_at_ms: u64,
}

/// What the loop needs from the node that it runs in. No method may wait for a peer.
pub trait GossipHost: LinkHost<Peer: Address> {
    /// Runs `action` while all parts of the state are locked.
    fn with_state<T>(&mut self, action: impl FnOnce(GossipState<'_, Self::Peer>) -> T) -> T;

    fn take_events(&mut self) -> Vec<Event<Self::Peer>>;

    /// The latest revision that a write has waited for, while any write waits for replicas.
    fn awaited_revision(&self) -> Option<u64>;
}

pub struct GossipState<'a, P> {
    pub outbox: &'a mut Outbox<P>,
    pub members: &'a mut Members<P>,
    pub lifecycle: &'a mut Lifecycle,
    pub recovery: &'a mut Recovery,
}

/// What is left for the host to do after a pass.
#[must_use]
pub struct Orders<P> {
    /// Exchanges to open. Each must end with an [`Event::Ended`].
    pub calls: Vec<(P, Errand)>,
    /// Set if the node has just become ready.
    pub ready: Option<Ready>,
    pub have_members_changed: bool,
    /// Whether a look-up was brought forward, so that the resolvers must be woken.
    pub are_look_ups_due: bool,
    /// Whether a round has dealt with the last [`Event::News`], so that the next change of the map
    /// has to send another.
    pub needs_news_event: bool,
    /// When the next pass is due, at the latest.
    next_pass_ms: u64,
}

impl<P: Address> GossipLoop<P> {
    pub fn new(scheduler: Scheduler<P>, members: &mut Members<P>) -> Self {
        // After a panic, a new loop finds a table that is filled already.
        members.note_change(Change::Addresses);
        Self {
            scheduler,
            batching: Batching::default(),
            batch: Batch::default(),
            gossip_wakes_at_ms: 0,
        }
    }

    /// One whole pass.
    pub fn run<H: GossipHost<Peer = P>>(&mut self, host: &mut H) -> Orders<P> {
        let mut orders = Orders::until(u64::MAX);
        let now_ms = host.uptime_ms();

        // The answers on links are read first, since the scheduler decides which are overdue.
        self.sender(host).collect_answers();
        let events = host.take_events();
        host.with_state(|state| self.take_in(events, state, &mut orders, now_ms));

        self.send_unless_held(host);

        let awaited_revision = host.awaited_revision();
        let drained_revision =
            host.with_store(|_, store| store.is_draining().then(|| store.hand_over_revision()));
        host.with_state(|mut state| {
            self.follow_waiting(&mut state, awaited_revision, drained_revision, now_ms);
            self.choose_calls(state, &mut orders, now_ms);
        });
        orders
    }

    fn take_in(
        &mut self,
        events: Vec<Event<P>>,
        state: GossipState<'_, P>,
        orders: &mut Orders<P>,
        now_ms: u64,
    ) {
        let GossipState { outbox, members, lifecycle, recovery } = state;
        for event in events {
            self.scheduler.handle(event, members, outbox, now_ms);
        }
        orders.have_members_changed = self.scheduler.follow_members(members, outbox, now_ms);

        orders.ready = lifecycle.poll_readiness(members, now_ms);
        if members.is_nobody_else() {
            recovery.note_alone();
        }
    }

    fn follow_waiting(
        &mut self,
        state: &mut GossipState<'_, P>,
        awaited_revision: Option<u64>,
        drained_revision: Option<u64>,
        now_ms: u64,
    ) {
        let waiting = if state.lifecycle.is_draining() || state.recovery.keeps_peers_waiting(now_ms)
        {
            Waiting::LastChance
        } else if awaited_revision.is_some() || state.lifecycle.is_searching() {
            Waiting::Somebody
        } else {
            Waiting::Nobody
        };

        let revision = awaited_revision.max(drained_revision).unwrap_or(0);
        self.scheduler.follow_waiting(waiting, revision, state.members, now_ms);
    }

    fn choose_calls(&mut self, state: GossipState<'_, P>, orders: &mut Orders<P>, now_ms: u64) {
        let GossipState { outbox, members, lifecycle, .. } = state;
        let knew_of_news = self.scheduler.knows_of_news();
        let scheduled_ms = loop {
            match self.scheduler.step(members, outbox, now_ms) {
                Action::Exchange { peer, errand } => orders.calls.push((peer, errand)),
                Action::WaitUntil(time_ms) => break time_ms,
            }
        };
        orders.needs_news_event = knew_of_news && !self.scheduler.knows_of_news();
        orders.are_look_ups_due = members.discovery.take_rescheduled();

        let ready_ms = lifecycle.ready_in_ms(members, now_ms).map(|left_ms| now_ms + left_ms);
        let timers = [ready_ms, self.send_at_ms(outbox)];
        orders.next_pass_ms = timers.into_iter().flatten().fold(scheduled_ms, u64::min);
    }

    /// Sends the local writes, unless they come so fast that they had better travel together.
    pub fn send_writes<H: GossipHost<Peer = P>>(&mut self, host: &mut H) -> Orders<P> {
        self.send_unless_held(host);
        self.follow_sending(host)
    }

    /// Passes on the news that has just been read.
    pub fn pass_on<H: GossipHost<Peer = P>>(&mut self, host: &mut H) -> Orders<P> {
        self.sender(host).send_to_all();
        self.follow_sending(host)
    }

    /// A whole pass is needed only if some news has found no link.
    fn follow_sending<H: GossipHost<Peer = P>>(&mut self, host: &mut H) -> Orders<P> {
        let needs_call = host.outbox().has_unserved()
            && host.with_state(|state| want_unserved(state.members, state.outbox));
        if needs_call {
            return self.run(host);
        }

        let awaits_answer = host.outbox().unanswered().next().is_some();
        let check_at_ms = awaits_answer.then(|| host.uptime_ms() + MIN_TIMEOUT_MS);
        let timers = [check_at_ms, self.send_at_ms(host.outbox())];
        Orders::until(timers.into_iter().flatten().min().unwrap_or(u64::MAX))
    }

    /// Sends a peer its news before an exchange takes over its link, so that the exchange finds the
    /// maps equal.
    pub fn lend_link<H: GossipHost<Peer = P>>(&mut self, host: &mut H, peer: P) {
        self.sender(host).send_before_exchange(peer);
        host.outbox().lend_link(peer);
    }

    fn send_unless_held<H: GossipHost<Peer = P>>(&mut self, host: &mut H) {
        let total_updates = host.with_store(|_, store| store.recent_updates().end());
        if self.batching.poll_send(total_updates, host.uptime_ms()) {
            self.sender(host).send_to_all();
        }
    }

    fn sender<'a, H: LinkHost>(&'a mut self, host: &'a mut H) -> NewsSender<'a, H> {
        NewsSender::new(host, &mut self.batch)
    }

    /// When to send the news that is being held back.
    fn send_at_ms(&self, outbox: &Outbox<P>) -> Option<u64> {
        self.batching.holds_until_ms().or_else(|| outbox.next_batch_at_ms())
    }

    /// Whether writes are being held back, so that the gossip thread will send them.
    pub fn holds_writes(&self) -> bool {
        self.batching.holds_until_ms().is_some()
    }

    /// Whether the rounds are further apart than configured.
    pub fn is_resting(&self) -> bool {
        self.scheduler.is_resting()
    }

    /// For the gossip thread, after its own pass: records and returns when it wakes up next.
    pub fn plan_sleep(&mut self, orders: &Orders<P>, now_ms: u64) -> u64 {
        self.gossip_wakes_at_ms = orders.next_pass_ms.min(now_ms + MAX_SLEEP_MS);
        self.gossip_wakes_at_ms
    }

    /// For any other thread: whether it must wake the gossip thread, which would sleep too long.
    /// Waking a thread costs as much as sending the news.
    pub fn must_wake_gossip(&mut self, orders: &Orders<P>) -> bool {
        let is_earlier = orders.next_pass_ms < self.gossip_wakes_at_ms;
        self.gossip_wakes_at_ms = self.gossip_wakes_at_ms.min(orders.next_pass_ms);
        is_earlier
    }
}

impl<P> Orders<P> {
    /// Nothing to do before this time.
    fn until(next_pass_ms: u64) -> Self {
        Self {
            calls: Vec::new(),
            ready: None,
            have_members_changed: false,
            are_look_ups_due: false,
            needs_news_event: false,
            next_pass_ms,
        }
    }
}
