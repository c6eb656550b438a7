//! The lock around the core's [`GossipLoop`] and the kept connections, and what each thread does
//! under it.
//!
//! *News* is a change of the map that is pushed to peers at once, and a *link* is a kept connection
//! that may carry it: see [`crate::core::news`]. The loop never waits for a peer, so whichever
//! thread has news or has ended a call runs it. The gossip thread does what is left.

use crate::core::exchange::Errand;
use crate::core::gossip::{Event, Failure, GossipLoop, Orders, Outcome, Scheduler};
use crate::core::news::Outbox;
use crate::node::Node;
use crate::peer::kept::KeptConnections;
use crate::peer::outbound::Outbound;
use crate::peer::tcp_links::TcpLinks;
use crate::sys::pool::Pool;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Instant;

/// An exchange to open.
pub type Call = (SocketAddr, Errand);

/// One of the things that the loop can do.
type Pass = fn(&mut GossipLoop<SocketAddr>, &mut TcpLinks<'_>) -> Orders<SocketAddr>;

pub struct Links {
    node: Arc<Node>,
    state: Mutex<LinkState>,
    /// The threads that run the exchanges that we open. There are no members before these exist.
    callers: OnceLock<Arc<Pool<Call>>>,
    /// Whether the gossip thread is about to send the latest writes, so that the threads of the
    /// requests need not.
    is_left_to_gossip: AtomicBool,
}

struct LinkState {
    gossip: GossipLoop<SocketAddr>,
    outbox: Outbox<SocketAddr>,
    kept: KeptConnections<Outbound>,
    /// Scratch space for encrypting a batch.
    frame: Vec<u8>,
}

impl Links {
    pub fn new(node: Arc<Node>) -> Self {
        Self {
            state: Mutex::new(LinkState::new(&node)),
            node,
            callers: OnceLock::new(),
            is_left_to_gossip: AtomicBool::new(false),
        }
    }

    /// Begins to gossip. The timers count from now, however long the snapshot took to read.
    pub fn start(&self, callers: Arc<Pool<Call>>) {
        let _ = self.callers.set(callers);
        *self.lock() = LinkState::new(&self.node);
    }

    /// Sends the local writes, unless they come so fast that they had better travel together.
    pub fn send_writes(&self) {
        self.node.note_news();
        if !self.is_left_to_gossip.load(Relaxed) {
            self.run_for_request(|gossip, host| gossip.send_writes(host));
        }
    }

    /// Calls the peers that have yet to confirm what writes are waiting for.
    pub fn ask_for_confirmations(&self) {
        self.run_for_request(|gossip, host| gossip.run(host));
    }

    /// A request never waits for the lock, whose holder may have been preempted.
    fn run_for_request(&self, pass: Pass) {
        match self.state.try_lock() {
            Ok(state) => self.start_calls(self.run_beside_gossip(state, pass)),
            Err(_) => {
                self.is_left_to_gossip.store(true, Relaxed);
                self.node.send_event(Event::Changed);
            }
        }
    }

    /// Passes on the news that has just been read.
    pub fn pass_on(&self) {
        self.start_calls(self.run_beside_gossip(self.lock(), |gossip, host| gossip.pass_on(host)));
    }

    /// Records how a call has ended. Returns a call for the same thread to make next, if any is due.
    pub fn end_call(&self, peer: SocketAddr, outcome: Result<Outcome, Failure>) -> Option<Call> {
        let has_failed = outcome.is_err();
        self.node.events.push_without_waking(Event::Ended(peer, outcome));
        let mut calls = self.run_beside_gossip(self.lock(), |gossip, host| gossip.run(host));

        // Nobody waits for an unlisted pod that fails, and one may stand in for a listed pod.
        if has_failed {
            self.node.recheck_confirmations();
        }

        let own_call = calls.pop();
        self.start_calls(calls);
        own_call
    }

    /// The gossip thread's pass. Returns the uptime at which the next one is due.
    pub fn run_before_sleep(&self) -> u64 {
        let mut state = self.lock();

        // `Relaxed` is enough. If a write comes too late for this pass, its thread has locked the
        // store after us. So it sees the cleared flag, and sends the write itself.
        self.is_left_to_gossip.store(false, Relaxed);
        let orders = self.run(&mut state, |gossip, host| gossip.run(host));
        let wake_at_ms = state.gossip.plan_sleep(&orders, self.node.uptime_ms());
        drop(state);

        self.start_calls(orders.calls);
        wake_at_ms
    }

    /// Runs a pass in another thread than the gossip thread, and unlocks the state.
    fn run_beside_gossip(&self, mut state: MutexGuard<'_, LinkState>, pass: Pass) -> Vec<Call> {
        let orders = self.run(&mut state, pass);
        let must_wake_gossip = state.gossip.must_wake_gossip(&orders);
        drop(state);

        if must_wake_gossip {
            self.node.send_event(Event::Changed);
        }
        orders.calls
    }

    /// Runs a pass, and carries out its orders but for the calls.
    fn run(&self, state: &mut LinkState, pass: Pass) -> Orders<SocketAddr> {
        let node = &*self.node;
        let (gossip, mut host) = state.split(node);
        let orders = pass(gossip, &mut host);

        node.publish_readiness(orders.ready);
        node.is_resting.store(state.gossip.is_resting(), Relaxed);
        if state.gossip.holds_writes() {
            self.is_left_to_gossip.store(true, Relaxed);
        }
        if orders.needs_news_event {
            node.has_sent_news_event.store(false, Relaxed);
        }
        if orders.are_look_ups_due {
            node.look_up_rescheduled.notify_all();
        }

        if orders.have_members_changed {
            // An address that DNS has dropped may be given to another pod.
            let addresses = node.members().addresses();
            state.kept.set_peers(&addresses);
            self.publish_count(state);
            node.recheck_confirmations();
        }
        orders
    }

    fn start_calls(&self, calls: Vec<Call>) {
        let Some(callers) = self.callers.get() else { return };
        for call in calls {
            callers.run(call);
        }
    }

    /// Takes the connection to a peer for an exchange.
    pub fn take(&self, peer: SocketAddr) -> Option<Outbound> {
        let mut state = self.lock();
        let (gossip, mut host) = state.split(&self.node);
        gossip.lend_link(&mut host, peer);

        let outbound = state.kept.take(peer, Instant::now());
        self.publish_count(&state);
        outbound
    }

    /// Keeps a connection after its exchange.
    pub fn keep(&self, peer: SocketAddr, outbound: Outbound) {
        let state = &mut *self.lock();
        let is_in_tree = |peer| state.outbox.has_branch(peer);
        state.kept.keep(peer, outbound, &is_in_tree, Instant::now());
        self.publish_count(state);
    }

    fn publish_count(&self, state: &LinkState) {
        self.node.kept_connections.store(state.kept.count(), Relaxed);
    }

    /// After a panic the loop starts over, since it may wait for calls that were never made.
    fn lock(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock().unwrap_or_else(|poisoned| {
            let mut state = poisoned.into_inner();
            *state = LinkState::new(&self.node);
            self.state.clear_poison();
            state
        })
    }
}

impl LinkState {
    fn new(node: &Node) -> Self {
        let config = &node.config;
        let now_ms = node.uptime_ms();
        let interval_ms = config.sync_interval.as_millis() as u64;

        let mut scheduler = Scheduler::new(interval_ms, now_ms, fastrand::Rng::new());
        scheduler.announce(now_ms);
        if !config.is_sync_interval_set {
            scheduler.allow_rest(config.tombstone_ttl.as_millis() as u64);
        }

        // The new loop has to be run, and to be told of the next write.
        node.has_sent_news_event.store(false, Relaxed);
        node.send_event(Event::Changed);

        Self {
            gossip: GossipLoop::new(scheduler, &mut node.members()),
            outbox: Outbox::default(),
            kept: KeptConnections::new(),
            frame: Vec::new(),
        }
    }

    fn split<'a>(&'a mut self, node: &'a Node) -> (&'a mut GossipLoop<SocketAddr>, TcpLinks<'a>) {
        let Self { gossip, outbox, kept, frame } = self;
        (gossip, TcpLinks { node, outbox, kept, frame })
    }
}
