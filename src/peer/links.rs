//! The connections that we keep between exchanges, and the news that we send on them.
//!
//! Nothing here waits for a peer. So whichever thread has news sends it itself: one that has served a
//! write, or one that has read news to pass on. The gossip thread does what is left.

use crate::core::exchange::STALL_MS;
use crate::core::gossip::{Event, MIN_TIMEOUT_MS};
use crate::core::news::{BATCH_MS, Batch, Batching, Outbox};
use crate::node::{Counter, Node};
use crate::peer::kept::{KeptConnections, Outbound};
use crate::sys::sync::lock;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

/// The most batches that a peer is sent before the others have their turn.
const MAX_BATCHES_AT_ONCE: usize = 16;

pub struct Links {
    node: Arc<Node>,
    state: Mutex<LinkState>,
    /// Whether the gossip thread is about to send the latest writes, so that their threads need not.
    is_left_to_gossip: AtomicBool,
}

/// What is behind the lock of the [`Links`].
pub struct LinkState {
    pub outbox: Outbox<SocketAddr>,
    kept: KeptConnections<Outbound>,
    batching: Batching,
    /// The batch being sent, and its sealed form. They are reused, since allocating costs more than sending.
    batch: Batch,
    frame: Vec<u8>,
    /// When to send the news that a link had no room for.
    retry_at_ms: Option<u64>,
    /// When the gossip thread wakes up by itself.
    gossip_wakes_at_ms: u64,
    /// How many peers it has left waiting for an exchange until then.
    known_needs: usize,
}

impl Links {
    pub fn new(node: Arc<Node>) -> Self {
        let state = LinkState {
            outbox: Outbox::default(),
            kept: KeptConnections::new(),
            batching: Batching::default(),
            batch: Batch::default(),
            frame: Vec::new(),
            retry_at_ms: None,
            gossip_wakes_at_ms: 0,
            known_needs: 0,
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
            return self.node.tell(Event::Changed);
        };
        self.send_unless_held(&mut state);
        self.wake_gossip_if_needed(&mut state);
    }

    /// Passes on the news that has just been read.
    pub fn pass_on(&self) {
        let mut state = lock(&self.state);
        self.send(&mut state);
        self.wake_gossip_if_needed(&mut state);
    }

    /// The state, for the gossip thread to schedule exchanges by. It has all answers that have arrived.
    pub fn lock_for_gossip(&self) -> MutexGuard<'_, LinkState> {
        let mut state = lock(&self.state);
        let unanswered: Vec<_> = state.outbox.unanswered().map(|(peer, _)| peer).collect();
        for peer in unanswered {
            if self.read_answers(&mut state, peer).is_err() {
                self.drop_broken(&mut state, peer);
            }
        }
        state
    }

    /// Sends whatever the other threads have left to the gossip thread.
    pub fn send_rest(&self, state: &mut LinkState) {
        // The store's lock orders this before any write that the following batches miss.
        self.is_left_to_gossip.store(false, Relaxed);
        self.send_unless_held(state);
    }

    /// Takes the connection to a peer for an exchange. Its news goes first, so that the roots match.
    pub fn take(&self, peer: SocketAddr) -> Option<Outbound> {
        let mut state = lock(&self.state);
        let _ = self.send_to(&mut state, peer).inspect_err(|_| self.drop_broken(&mut state, peer));

        state.outbox.lend_link(peer);
        let outbound = state.kept.take(peer, Instant::now());
        self.publish_count(&state);
        outbound
    }

    /// Keeps a connection after its exchange.
    pub fn keep(&self, peer: SocketAddr, outbound: Outbound) {
        let state = &mut *lock(&self.state);
        state.kept.keep(peer, outbound, &|peer| state.outbox.has_branch(peer), Instant::now());
        self.publish_count(state);
    }

    /// Closes the connections to all but `peers`, which is sorted: a delisted address may go to another pod.
    pub fn set_peers(&self, state: &mut LinkState, peers: &[SocketAddr]) {
        state.kept.set_peers(peers);
        self.publish_count(state);
    }

    fn publish_count(&self, state: &LinkState) {
        self.node.kept_connections.store(state.kept.count(), Relaxed);
    }

    fn send_unless_held(&self, state: &mut LinkState) {
        let updates = self.node.store().recent_updates().end();
        let may_send = state.batching.may_send(updates, self.node.uptime_ms());
        if state.batching.holds_until_ms().is_some() {
            self.is_left_to_gossip.store(true, Relaxed);
        }
        if may_send {
            self.send(state);
        }
    }

    fn send(&self, state: &mut LinkState) {
        state.retry_at_ms = None;
        let peers = state.outbox.peers_with_news(&self.node.store(), self.node.uptime_ms());
        for peer in peers {
            match self.send_to(state, peer) {
                Ok(true) => {}
                Ok(false) => state.outbox.lacks_link(peer),
                Err(error) => {
                    log::debug!("news to peer {peer} failed: {error}");
                    self.drop_broken(state, peer);
                    state.outbox.lacks_link(peer);
                }
            }
        }
    }

    /// Sends the peer its news, as far as its link has room. Returns whether there is a link.
    fn send_to(&self, state: &mut LinkState, peer: SocketAddr) -> io::Result<bool> {
        let node = &self.node;
        let key = node.secrets.outgoing_key();
        let link = state.kept.get(peer, Instant::now());
        // An isolated node's entries may have been deleted elsewhere, so they are compared first.
        if !link.is_some_and(|link| link.is_link(key.as_slice())) || node.is_isolated() {
            return Ok(false);
        }

        let now_ms = node.uptime_ms();
        for _ in 0..MAX_BATCHES_AT_ONCE {
            let has_room = self.read_answers(state, peer)?;
            let Some(link) = state.kept.get(peer, Instant::now()) else { return Ok(false) };
            if !has_room {
                if now_ms >= *link.blocked_since_ms.get_or_insert(now_ms) + STALL_MS {
                    return Err(ErrorKind::TimedOut.into());
                }
                break;
            }
            link.blocked_since_ms = None;

            let batch = &mut state.batch;
            let has_more = state.outbox.write_batch(peer, &node.store(), now_ms, batch);
            if !batch.bytes.is_empty() {
                link.connection.send_without_waiting(&batch.bytes, &mut state.frame)?;
                node.metrics.add(Counter::RecordsSent, batch.records);
            }
            if !has_more {
                return Ok(true);
            }
        }
        state.retry_at_ms = Some(now_ms + BATCH_MS);
        Ok(true)
    }

    /// Reads the answers to `ack` that have arrived. Returns whether the link has room for a batch.
    fn read_answers(&self, state: &mut LinkState, peer: SocketAddr) -> io::Result<bool> {
        let link = state.kept.get(peer, Instant::now()).ok_or(ErrorKind::NotConnected)?;
        let (answer, has_room) = link.poll()?;
        if let Some(position) = answer {
            state.outbox.acknowledged(peer, position, self.node.uptime_ms());
        }
        Ok(has_room)
    }

    fn drop_broken(&self, state: &mut LinkState, peer: SocketAddr) {
        if state.kept.take(peer, Instant::now()).is_some() {
            self.node.metrics.count(Counter::ConnectionsReplaced);
        }
        state.outbox.lost_link(peer);
        self.publish_count(state);
    }

    /// Wakes the gossip thread only if it would be too late by itself, since that costs as much as the news.
    fn wake_gossip_if_needed(&self, state: &mut LinkState) {
        let now_ms = self.node.uptime_ms();
        let has_new_need = state.outbox.peers_to_call().count() > state.known_needs;
        let call_at_ms = has_new_need.then_some(now_ms);
        let check_at_ms = state.outbox.unanswered().next().map(|_| now_ms + MIN_TIMEOUT_MS);

        let due_ms = [call_at_ms, check_at_ms, state.send_at_ms()].into_iter().flatten().min();
        if let Some(due_ms) = due_ms.filter(|&due_ms| due_ms < state.gossip_wakes_at_ms) {
            state.gossip_wakes_at_ms = due_ms;
            self.node.tell(Event::Changed);
        }
    }
}

impl LinkState {
    /// Takes the time at which the scheduler has to run again, and returns that for the gossip thread.
    pub fn plan_wake_up(&mut self, scheduled_ms: u64) -> u64 {
        self.known_needs = self.outbox.peers_to_call().count();
        self.gossip_wakes_at_ms = self.send_at_ms().map_or(scheduled_ms, |ms| ms.min(scheduled_ms));
        self.gossip_wakes_at_ms
    }

    /// When to send the news that is being held back.
    fn send_at_ms(&self) -> Option<u64> {
        let unheld_ms = || self.retry_at_ms.or(self.outbox.settles_at_ms());
        self.batching.holds_until_ms().or_else(unheld_ms)
    }
}
