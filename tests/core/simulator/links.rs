//! Pushes on the simulated connections: sending them, losing them on the way, and reading them.
//!
//! A *link* is a pooled connection that may carry pushes. The core's gossip loop and [`PushReader`]
//! run here as they do in the sidecar; this file stands in for the sockets.

use super::connections::Fate;
use super::event::LinkAnswer;
use super::node::Notice;
use super::session::BYTE_TIMEOUT_US;
use super::{Event, Simulator, node_at};
use gossip_sidecar::internals::core::exchange::{
    NotFrozen, PushSupport, SMALL_SEGMENT_BYTES, Summary,
};
use gossip_sidecar::internals::core::gossip::{
    Awaited, GossipHost, GossipState, LinkClosed, LinkStatus, Now,
};
use gossip_sidecar::internals::core::push::{Batch, PushReader};
use gossip_sidecar::internals::core::store::Store;
use gossip_sidecar::internals::core::wire::Message;
use std::net::SocketAddr;

/// A batch on its way.
#[derive(Debug)]
pub(super) struct Parcel {
    pub(super) from: usize,
    /// The id of the sending process.
    sender: u32,
    /// The id of the connection that carries the batch.
    pub(super) link: u64,
    pub(super) to: usize,
    /// The incarnation of the receiving node when the link was opened.
    incarnation: u32,
    /// When the link was opened.
    pub(super) opened_us: u64,
    pub(super) bytes: Vec<u8>,
}

/// One node, as its gossip loop sees it.
pub(super) struct Host<'a> {
    pub simulator: &'a mut Simulator,
    pub node: usize,
}

impl GossipHost for Host<'_> {
    fn uptime_ms(&self) -> u64 {
        self.simulator.uptime_ms(self.node)
    }

    fn now(&self) -> Now {
        self.simulator.now(self.node)
    }

    fn take_events(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.simulator.nodes[self.node].inbox)
    }

    fn with_store<T>(&mut self, action: impl FnOnce(&Store) -> T) -> T {
        action(&self.simulator.nodes[self.node].store)
    }

    fn with_state<T>(&mut self, action: impl FnOnce(&mut GossipState) -> T) -> T {
        action(&mut self.simulator.nodes[self.node].state)
    }

    fn awaited(&self) -> Option<Awaited> {
        let life = &self.simulator.nodes[self.node].life;
        let writes = life.awaited.iter().map(|write| write.replication);
        let deletions = life.deletions.iter().map(|request| request.replication());
        writes.chain(deletions).map(|replication| replication.awaited()).reduce(Awaited::join)
    }

    fn has_link(&mut self, peer: SocketAddr) -> bool {
        let process = &mut self.simulator.nodes[self.node];
        let resumed_us = process.resumed_us;
        let Some(pooled) = process.pooled_to(peer, self.simulator.now_us) else { return false };

        pooled.push == PushSupport::Agreed && pooled.opened_us >= resumed_us
    }

    /// A simulated link always has room.
    fn poll_link(&mut self, peer: SocketAddr) -> Result<LinkStatus, LinkClosed> {
        let process = &mut self.simulator.nodes[self.node];
        let pooled = process.pooled_to(peer, self.simulator.now_us).ok_or(LinkClosed)?;
        if pooled.fate != Fate::Reset {
            return Ok(LinkStatus { ack: pooled.answer.take(), has_room: true });
        }

        process.pooled.retain(|pooled| pooled.peer != peer);
        Err(LinkClosed)
    }

    fn transmit(&mut self, peer: SocketAddr, batch: &Batch) -> Result<(), LinkClosed> {
        self.simulator.transmit(self.node, peer, batch);
        Ok(())
    }
}

/// What the network does with pushes.
impl Simulator {
    fn transmit(&mut self, from: usize, peer: SocketAddr, batch: &Batch) {
        let to = node_at(peer);
        self.take_step(from);
        self.nodes[from].sending_until_us = self.nodes[from].busy_until_us;
        self.count_batch(from, to, batch);

        let mut bytes = batch.bytes.clone();
        let fate = self.damage_in_transit(from, peer, &mut bytes);
        let now_us = self.now_us;
        let arrives_us = self.nodes[from].busy_until_us.max(now_us) + self.draw_latency_us();

        let sender = self.nodes[from].store.node();
        let pooled = self.nodes[from].pooled_to(peer, now_us).expect("there is a link");
        pooled.used_us = now_us;
        if pooled.fate != Fate::Open {
            self.counters.pushes_lost += 1;
            return;
        }
        pooled.fate = fate;
        pooled.arrives_us = pooled.arrives_us.max(arrives_us);

        let after_us = pooled.arrives_us - now_us;
        let link = pooled.id;
        let incarnation = pooled.incarnation;
        let opened_us = pooled.opened_us;
        let parcel = Parcel { from, sender, link, to, incarnation, opened_us, bytes };
        self.schedule(after_us, Event::Push(Box::new(parcel)));

        if fate != Fate::Open {
            self.counters.pushes_lost += 1;
            // The sender's kernel gives up on the connection after a while.
            self.schedule(
                BYTE_TIMEOUT_US,
                Event::Answer { node: from, link, answer: LinkAnswer::Reset },
            );
        }
    }

    fn count_batch(&mut self, from: usize, to: usize, batch: &Batch) {
        self.counters.pushed_records += batch.records;
        self.counters.bytes += batch.bytes.len() as u64;
        self.counters.messages += 1;
        if self.is_in_upper_half(from) != self.is_in_upper_half(to) {
            self.counters.pushes_between_halves += 1;
        }
    }

    /// Whether the highest bit of a node's address is set.
    fn is_in_upper_half(&self, node: usize) -> bool {
        node >= self.settings.nodes.next_power_of_two() / 2
    }

    /// Cuts `bytes` down to the part that arrives, and returns what becomes of the link.
    fn damage_in_transit(&mut self, from: usize, peer: SocketAddr, bytes: &mut Vec<u8>) -> Fate {
        let process = &self.nodes[from];
        let is_limited = process.path_mtu.is_limited(peer, process.uptime_ms(self.now_us));
        let segment_bytes = if is_limited { SMALL_SEGMENT_BYTES } else { usize::MAX };

        if bytes.len().min(segment_bytes) > self.settings.max_segment_bytes {
            bytes.clear();
            Fate::Stalled
        } else if self.is_blocked(from, node_at(peer)) {
            bytes.clear();
            Fate::Silent
        } else if self.chance(self.settings.fail) {
            bytes.truncate(self.rng.usize(..bytes.len()));
            if self.chance(self.settings.silent) { Fate::Silent } else { Fate::Reset }
        } else {
            Fate::Open
        }
    }

    /// An answer reaches the sender's socket. It wakes no thread, and waits there until it is read.
    pub(super) fn answer_arrives(&mut self, node: usize, link: u64, answer: LinkAnswer) {
        let Some(pooled) = self.nodes[node].pooled.iter_mut().find(|pooled| pooled.id == link)
        else {
            return;
        };

        match answer {
            LinkAnswer::Reset => pooled.fate = Fate::Reset,
            LinkAnswer::Ack { .. } if pooled.fate == Fate::Reset => {}
            LinkAnswer::Ack { index } => pooled.answer = pooled.answer.max(Some(index)),
        }
    }
}

/// What the receiver does with pushes.
impl Simulator {
    /// A batch arrives, or the part of it that was not lost.
    pub(super) fn read_pushes(&mut self, parcel: &Parcel) {
        let node = parcel.to;
        let process = &self.nodes[node];
        if !process.is_up {
            self.counters.pushes_lost += 1;
            return;
        }

        let has_restarted = process.incarnation != parcel.incarnation;
        let was_frozen = parcel.opened_us < process.resumed_us;
        if has_restarted || was_frozen {
            self.counters.pushes_lost += 1;
            self.reset_link(parcel);
            return;
        }

        self.take_step(node);
        let has_to_pass_on = self.merge_parcel(parcel);
        if has_to_pass_on {
            self.run_beside_gossip(node, |gossip, host| gossip.pass_on(host));
        }
        self.note_map_changed(node);
    }

    /// Merges the records and answers the sender. Returns whether any are to be passed on.
    fn merge_parcel(&mut self, parcel: &Parcel) -> bool {
        let node = parcel.to;
        let params = self.params_for_push(node);
        let mut reader = PushReader::new(parcel.sender);
        let mut summary = Summary::default();
        let mut has_to_pass_on = false;

        let mut input = &parcel.bytes[..];
        while let Ok(message) = Message::read(&mut input) {
            has_to_pass_on |= reader.is_passing_on();
            let wall = self.note_time(node);
            let arrival = self.before_merge(node, &message, &summary);
            let store = &mut self.nodes[node].store;
            let answer =
                reader.receive(store, &params, message, NotFrozen::IN_A_TEST, wall, &mut summary);
            self.check_merge(node, arrival, &summary);

            match answer {
                Ok(None) => {}
                Ok(Some(Message::Ack(index))) => self.answer_ack(parcel, index),
                Ok(Some(other)) => panic!("node {node} answers a push with {other:?}"),
                Err(_) => {
                    self.counters.pushes_refused += 1;
                    self.reset_link(parcel);
                    break;
                }
            }
        }
        has_to_pass_on
    }

    fn answer_ack(&mut self, parcel: &Parcel, index: u64) {
        self.counters.bytes += format!("ack {index}\n").len() as u64;
        self.counters.messages += 1;
        self.send_back(parcel, LinkAnswer::Ack { index });
    }

    fn reset_link(&mut self, parcel: &Parcel) {
        self.send_back(parcel, LinkAnswer::Reset);
    }

    fn send_back(&mut self, parcel: &Parcel, answer: LinkAnswer) {
        let after_us = self.draw_latency_us();
        self.schedule(after_us, Event::Answer { node: parcel.from, link: parcel.link, answer });
    }
}
