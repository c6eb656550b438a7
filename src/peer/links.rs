//! Decides which thread sends the news, and guards the connections that it is sent on.
//!
//! *News* is a change of the map that is pushed to peers at once, and a *link* is a kept connection
//! that may carry it: see [`crate::core::news`]. Sending never waits for a peer, so whichever
//! thread has news sends it itself: one that has served a write, or one that has read news to pass
//! on. The gossip thread sends what is left.

use crate::core::gossip::{Event, MIN_TIMEOUT_MS};
use crate::core::news::{Batch, Batching, NewsSender, Outbox};
use crate::node::Node;
use crate::peer::kept::KeptConnections;
use crate::peer::outbound::Outbound;
use crate::peer::tcp_links::TcpLinks;
use crate::sys::sync::lock;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

pub struct Links {
    node: Arc<Node>,
    state: Mutex<LinkState>,
    /// Whether the gossip thread is about to send the latest writes, so that the threads of the
    /// requests need not.
    is_left_to_gossip: AtomicBool,
}

/// What is behind the lock of the [`Links`].
pub struct LinkState {
    pub outbox: Outbox<SocketAddr>,
    kept: KeptConnections<Outbound>,
    batching: Batching,
    /// The batch being sent. It is reused, since allocating costs more than sending.
    batch: Batch,
    /// The same batch encrypted.
    frame: Vec<u8>,
    /// When the gossip thread wakes up by itself.
    gossip_wakes_at_ms: u64,
    /// How many peers needed an exchange for their news when the gossip thread went to sleep. If
    /// there are more now, that thread has to be woken.
    known_peers_to_call: usize,
}

impl Links {
    pub fn new(node: Arc<Node>) -> Self {
        let state = LinkState {
            outbox: Outbox::default(),
            kept: KeptConnections::new(),
            batching: Batching::default(),
            batch: Batch::default(),
            frame: Vec::new(),
            gossip_wakes_at_ms: 0,
            known_peers_to_call: 0,
        };
        Self { node, state: Mutex::new(state), is_left_to_gossip: AtomicBool::new(false) }
    }

    /// Sends the local writes, unless they come so fast that they had better travel together.
    pub fn send_writes(&self) {
        self.node.note_news();
        if self.is_left_to_gossip.load(Relaxed) {
            return;
        }

        // A request never waits for this lock, whose holder may have been preempted.
        let Ok(mut state) = self.state.try_lock() else {
            self.is_left_to_gossip.store(true, Relaxed);
            self.node.send_event(Event::Changed);
            return;
        };

        self.send_unless_held(&mut state);
        self.wake_gossip_if_needed(&mut state);
    }

    /// Passes on the news that has just been read.
    pub fn pass_on(&self) {
        let mut state = lock(&self.state);
        state.sender(&self.node).send_to_all();
        self.wake_gossip_if_needed(&mut state);
    }

    /// Locks the state for the gossip thread. The peers' answers are read first, since that thread
    /// decides which of them are overdue.
    pub fn lock_for_gossip(&self) -> MutexGuard<'_, LinkState> {
        let mut state = lock(&self.state);
        let unanswered: Vec<_> = state.outbox.unanswered().map(|(peer, _)| peer).collect();
        for peer in unanswered {
            state.sender(&self.node).collect_answers(peer);
        }
        state
    }

    /// Sends whatever the other threads have left to the gossip thread.
    pub fn send_rest(&self, state: &mut LinkState) {
        // `Relaxed` is enough. If a write comes too late for the batches below, its thread has
        // locked the store after us. So it sees the cleared flag, and sends the write itself.
        self.is_left_to_gossip.store(false, Relaxed);
        self.send_unless_held(state);
    }

    /// Takes the connection to a peer for an exchange. Our news for that peer is sent first, so
    /// that the exchange finds the maps equal.
    pub fn take(&self, peer: SocketAddr) -> Option<Outbound> {
        let mut state = lock(&self.state);
        state.sender(&self.node).send_before_exchange(peer);
        state.outbox.lend_link(peer);

        let outbound = state.kept.take(peer, Instant::now());
        self.publish_count(&state);
        outbound
    }

    /// Keeps a connection after its exchange.
    pub fn keep(&self, peer: SocketAddr, outbound: Outbound) {
        let state = &mut *lock(&self.state);
        let is_in_tree = |peer| state.outbox.has_branch(peer);
        state.kept.keep(peer, outbound, &is_in_tree, Instant::now());
        self.publish_count(state);
    }

    /// Closes the connections to all but `peers`, which is sorted. An address that DNS has dropped
    /// may be given to another pod.
    pub fn set_peers(&self, state: &mut LinkState, peers: &[SocketAddr]) {
        state.kept.set_peers(peers);
        self.publish_count(state);
    }

    fn publish_count(&self, state: &LinkState) {
        self.node.kept_connections.store(state.kept.count(), Relaxed);
    }

    /// Sends the news, unless it is being held back so that a flood of writes travels in batches.
    fn send_unless_held(&self, state: &mut LinkState) {
        let total_updates = self.node.store().recent_updates().end();
        let sends_now = state.batching.poll_send(total_updates, self.node.uptime_ms());

        if state.batching.holds_until_ms().is_some() {
            self.is_left_to_gossip.store(true, Relaxed);
        }
        if sends_now {
            state.sender(&self.node).send_to_all();
        }
    }

    /// Wakes the gossip thread only if it would otherwise sleep past its next task. Waking it costs
    /// as much as sending the news.
    fn wake_gossip_if_needed(&self, state: &mut LinkState) {
        let Some(due_ms) = state.next_task_at_ms(self.node.uptime_ms()) else { return };

        if due_ms < state.gossip_wakes_at_ms {
            state.gossip_wakes_at_ms = due_ms;
            self.node.send_event(Event::Changed);
        }
    }
}

impl LinkState {
    /// Records and returns when the gossip thread wakes up next: at `scheduled_ms`, when the
    /// scheduler has to run, or earlier to send news.
    pub fn plan_wake_up(&mut self, scheduled_ms: u64) -> u64 {
        self.known_peers_to_call = self.outbox.peers_to_call().count();
        self.gossip_wakes_at_ms = scheduled_ms.min(self.send_at_ms().unwrap_or(u64::MAX));
        self.gossip_wakes_at_ms
    }

    /// When the gossip thread has to call a peer, look for answers or send news.
    fn next_task_at_ms(&self, now_ms: u64) -> Option<u64> {
        let has_new_peer_to_call = self.outbox.peers_to_call().count() > self.known_peers_to_call;
        let awaits_answer = self.outbox.unanswered().next().is_some();

        let call_at_ms = has_new_peer_to_call.then_some(now_ms);
        let check_at_ms = awaits_answer.then_some(now_ms + MIN_TIMEOUT_MS);
        [call_at_ms, check_at_ms, self.send_at_ms()].into_iter().flatten().min()
    }

    /// When to send the news that is being held back.
    fn send_at_ms(&self) -> Option<u64> {
        self.batching.holds_until_ms().or_else(|| self.outbox.next_batch_at_ms())
    }

    fn sender<'a>(&'a mut self, node: &'a Node) -> NewsSender<'a, TcpLinks<'a>> {
        let Self { outbox, kept, batch, frame, .. } = self;
        NewsSender::new(TcpLinks { node, outbox, kept, frame }, batch)
    }
}
