//! News on the kept connections, as the shell sends and reads it, and what can happen to it.

use super::connections::Fate;
use super::node::Notice;
use super::session::BYTE_TIMEOUT_US;
use super::{Event, Simulator, process_at};
use gossip_sidecar::news::{Batch, NewsReader};
use gossip_sidecar::{Message, NewsSupport, SMALL_SEGMENT_BYTES, Summary};

/// A batch on its way.
#[derive(Debug)]
pub(super) struct Parcel {
    /// The sending node, its process id, and its number for the connection.
    pub(super) from: usize,
    sender: u32,
    pub(super) link: u64,
    /// The receiving node, and the process that the link was opened to.
    pub(super) to: usize,
    incarnation: u32,
    pub(super) opened_us: u64,
    pub(super) bytes: Vec<u8>,
}

impl Simulator {
    /// A node's map has changed, by a write or by news.
    pub(super) fn note_news(&mut self, node: usize) {
        if !std::mem::replace(&mut self.nodes[node].has_told_of_news, true) {
            self.notify(node, Notice::News);
        }
    }

    /// What the thread of a request does after a write.
    pub(super) fn send_writes(&mut self, node: usize) {
        if self.nodes[node].batching.holds_until_ms().is_none() {
            self.send_unless_held(node);
            self.run_gossip_if_needed(node);
        }
        self.note_news(node);
    }

    fn run_gossip_if_needed(&mut self, node: usize) {
        let it = &self.nodes[node];
        let has_work = it.outbox.peers_to_call().next().is_some()
            || it.outbox.unanswered().next().is_some()
            || it.batching.holds_until_ms().is_some()
            || it.outbox.settles_at_ms().is_some()
            || it.sending_until_us > self.now_us;
        if has_work {
            self.run_gossip(node);
        }
    }

    pub(super) fn send_unless_held(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        let now_ms = it.now_ms(self.now_us);
        let may_lock = self.settings.eager && it.sending_until_us <= self.now_us;
        if may_lock && it.batching.may_send(it.store.recent_updates().end(), now_ms) {
            self.send_news(node);
        }
    }

    fn send_news(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        for peer in it.outbox.peers_with_news(&it.store, it.now_ms(self.now_us)) {
            if !self.send_news_to(node, peer) {
                self.nodes[node].outbox.lacks_link(peer);
            }
        }
    }

    /// Returns whether there is a link.
    pub(super) fn send_news_to(&mut self, node: usize, peer: u32) -> bool {
        self.read_answers(node, peer);
        let is_isolated = self.is_isolated(node);
        let now_us = self.now_us;
        let it = &mut self.nodes[node];
        let resumed_us = it.resumed_us;
        let is_link = it
            .kept_to(peer, now_us)
            .is_some_and(|kept| kept.news == NewsSupport::Agreed && kept.opened_us >= resumed_us);
        if !is_link || is_isolated {
            return false;
        }

        loop {
            let it = &mut self.nodes[node];
            let mut batch = Batch::default();
            let has_more = it.outbox.write_batch(peer, &it.store, it.now_ms(now_us), &mut batch);
            if !batch.bytes.is_empty() {
                self.counters.records_as_news += batch.records;
                self.transmit(node, peer, batch.bytes);
            }
            if !has_more {
                return true;
            }
        }
    }

    fn transmit(&mut self, from: usize, peer: u32, mut bytes: Vec<u8>) {
        self.take_step(from);
        self.nodes[from].sending_until_us = self.nodes[from].busy_until_us;
        self.counters.bytes += bytes.len() as u64;
        self.counters.messages += 1;
        let to = process_at(peer);
        self.counters.news_between_halves += u64::from(self.half_of(from) != self.half_of(to));

        let it = &self.nodes[from];
        let is_limited = it.path_mtu.is_limited(peer, it.now_ms(self.now_us));
        let segment_bytes = if is_limited { SMALL_SEGMENT_BYTES } else { usize::MAX };
        let fate = if bytes.len().min(segment_bytes) > self.settings.max_segment_bytes {
            bytes.clear();
            Fate::Stalled
        } else if self.is_blocked(from, to) {
            bytes.clear();
            Fate::Silent
        } else if self.chance(self.settings.fail) {
            bytes.truncate(self.rng.usize(..bytes.len()));
            if self.chance(self.settings.silent) { Fate::Silent } else { Fate::Reset }
        } else {
            Fate::Open
        };

        let now_us = self.now_us;
        let arrives_us = self.nodes[from].busy_until_us.max(now_us) + self.leg_us();
        let sender = self.nodes[from].store.node();
        let kept = self.nodes[from].kept_to(peer, now_us).expect("there is a link");
        kept.used_us = now_us;
        if kept.fate != Fate::Open {
            self.counters.news_lost += 1;
            return;
        }

        kept.fate = fate;
        kept.arrives_us = kept.arrives_us.max(arrives_us);
        let after_us = kept.arrives_us - now_us;
        let link = kept.id;
        let incarnation = kept.incarnation;
        let opened_us = kept.opened_us;
        let parcel = Parcel { from, sender, link, to, incarnation, opened_us, bytes };
        self.schedule(after_us, Event::News(Box::new(parcel)));
        if fate != Fate::Open {
            self.counters.news_lost += 1;
            // The sender's kernel gives up.
            self.schedule(BYTE_TIMEOUT_US, Event::Answer { node: from, link, position: None });
        }
    }

    /// Which half of the addresses a node is in, if they are cut where their highest bit changes.
    fn half_of(&self, node: usize) -> bool {
        node >= self.settings.nodes.next_power_of_two() / 2
    }

    /// A batch arrives, or the part of it that was not lost.
    pub(super) fn read_news(&mut self, parcel: &Parcel) {
        let node = parcel.to;
        let it = &self.nodes[node];
        if !it.is_up {
            self.counters.news_lost += 1;
            return;
        }
        if it.incarnation != parcel.incarnation || parcel.opened_us < it.resumed_us {
            self.counters.news_lost += 1;
            return self.answer_news(parcel, None);
        }

        self.take_step(node);
        let me = self.identity(node);
        let mut reader = NewsReader::new(parcel.sender);
        let mut summary = Summary::default();
        let mut has_to_pass_on = false;
        let mut input = &parcel.bytes[..];
        while let Ok(message) = Message::read(&mut input) {
            has_to_pass_on |= reader.is_passing_on();
            let wall_ms = self.note_time(node).ms;
            let arrival = self.before_merge(node, &message, &summary);
            let store = &mut self.nodes[node].store;
            let answer = reader.receive(store, &me, message, wall_ms, &mut summary);
            self.check_merge(node, arrival, &summary);

            match answer {
                Ok(None) => {}
                Ok(Some(Message::Ack(position))) => self.answer_news(parcel, Some(position)),
                Ok(Some(other)) => panic!("node {node} answers news with {other:?}"),
                Err(_) => {
                    self.counters.news_refused += 1;
                    self.answer_news(parcel, None);
                    break;
                }
            }
        }

        if has_to_pass_on {
            self.send_news(node);
            self.run_gossip_if_needed(node);
        }
        self.note_news(node);
    }

    /// Answers an `ack` with its position, or closes the connection.
    fn answer_news(&mut self, parcel: &Parcel, position: Option<u64>) {
        if let Some(position) = position {
            self.counters.bytes += format!("ack {position}\n").len() as u64;
            self.counters.messages += 1;
        }
        let after_us = self.leg_us();
        self.schedule(after_us, Event::Answer { node: parcel.from, link: parcel.link, position });
    }

    /// An answer reaches the sender's socket, which wakes nobody.
    pub(super) fn answer_arrives(&mut self, node: usize, link: u64, position: Option<u64>) {
        let Some(kept) = self.nodes[node].kept.iter_mut().find(|kept| kept.id == link) else {
            return;
        };
        match position {
            Some(_) if kept.fate == Fate::Reset => {}
            Some(_) => kept.answer = kept.answer.max(position),
            None => kept.fate = Fate::Reset,
        }
    }

    /// Reads what has arrived on a link, and drops the link if it is broken.
    pub(super) fn read_answers(&mut self, node: usize, peer: u32) {
        let it = &mut self.nodes[node];
        let now_ms = it.now_ms(self.now_us);
        let is_awaited = it.outbox.unanswered().any(|(other, _)| other == peer);
        match it.kept_to(peer, self.now_us) {
            Some(kept) if kept.fate != Fate::Reset => {
                if let Some(position) = kept.answer.take() {
                    it.outbox.acknowledged(peer, position, now_ms);
                }
            }
            Some(_) => {
                it.kept.retain(|kept| kept.peer != peer);
                it.outbox.lost_link(peer);
            }
            None if is_awaited => it.outbox.lost_link(peer),
            None => {}
        }
    }
}
