//! What is sent on a link, and when an exchange has to stand in.
//!
//! The sender has two peers: a *forwarder*, which passes pushes on to its levels up to 3, and a
//! *leaf*, which passes nothing on.

use super::messages;
use crate::simulator::addresses::to_address;
use crate::support::{NOW, WALL, store, value, values};
use gossip_sidecar::internals::core::exchange::FULL_PIECE_BYTES;
use gossip_sidecar::internals::core::push::{
    Batch, Branch, Delivery, MAX_PUSH_RECORD_BYTES, Outbox,
};
use gossip_sidecar::internals::core::store::{Store, Version};
use gossip_sidecar::internals::core::wire::Message;
use std::net::SocketAddr;

const FORWARDER: SocketAddr = to_address(8);
const LEAF: SocketAddr = to_address(1);
const NEW_FORWARDER: SocketAddr = to_address(9);
const BRANCHES: [Branch; 2] =
    [Branch { peer: FORWARDER, level: 4, height: 3 }, Branch { peer: LEAF, level: 1, height: 0 }];

/// What an exchange shows of its peer.
const FORWARDS: bool = true;
const IS_LEAF: bool = false;

/// The length of the store's list of recent updates.
const KEPT_UPDATES: usize = 4_096;

struct Sender {
    store: Store,
    outbox: Outbox,
    now_ms: u64,
}

impl Sender {
    fn new() -> Self {
        let mut outbox = Outbox::default();
        outbox.set_branches(BRANCHES.to_vec());
        Self { store: store(1), outbox, now_ms: 0 }
    }

    fn put(&mut self, key: &str, bytes: usize) {
        let _ = self.store.put(key, vec![b'x'; bytes], None, WALL);
    }

    fn peers_to_push_to(&mut self) -> Vec<SocketAddr> {
        self.outbox.poll_due_peers(&self.store, self.now_ms)
    }

    /// The messages of the next batch. A record is shown by its key.
    fn batch(&mut self, peer: SocketAddr) -> Vec<String> {
        self.peers_to_push_to();
        let mut batch = Batch::default();
        self.outbox.write_batch(peer, &self.store, self.now_ms, &mut batch);
        assert!(batch.bytes.len() <= FULL_PIECE_BYTES);

        let text = |message| match message {
            Message::Record(record) => record.key().to_owned(),
            other => format!("{other:?}"),
        };
        messages(&batch.bytes).into_iter().map(text).collect()
    }

    /// The peers that have come to need an exchange since the last call.
    fn newly_unserved(&mut self) -> Vec<SocketAddr> {
        self.peers_to_push_to();
        self.outbox.take_unserved().collect()
    }

    /// Runs an exchange that ends as given. Returns the height that the peer was asked to repair.
    fn exchange(&mut self, peer: SocketAddr, delivery: Delivery, can_forward: bool) -> u8 {
        self.peers_to_push_to();
        let height = self.outbox.note_exchange_begun(peer);
        self.outbox.lend_link(peer);
        self.outbox.note_exchange_ended(peer, delivery, can_forward);
        height
    }
}

#[test]
fn a_leaf_gets_the_bare_record_once_and_a_forwarder_is_asked_to_answer() {
    let mut sender = Sender::new();
    sender.put("a", 100);

    assert_eq!(sender.peers_to_push_to(), [FORWARDER, LEAF]);
    assert_eq!(sender.batch(LEAF), ["a"]);
    assert_eq!(sender.batch(FORWARDER), ["Pass(3)", "a", "Ack(1)"]);
    assert!(sender.peers_to_push_to().is_empty() && sender.newly_unserved().is_empty());

    assert_eq!(sender.outbox.unanswered().collect::<Vec<_>>(), [(FORWARDER, 0)]);
    sender.outbox.note_ack(FORWARDER, 1, 5);
    assert_eq!(sender.outbox.unanswered().count(), 0);
}

#[test]
fn a_leaf_is_asked_about_the_last_batch_after_3_s_of_silence() {
    let mut sender = Sender::new();
    for now_ms in [0, 2_999] {
        sender.now_ms = now_ms;
        sender.put("a", 1);
        assert_eq!(sender.batch(LEAF), ["a"]);
    }
    assert_eq!(sender.outbox.next_check_at_ms(), Some(5_999));

    sender.now_ms = 5_999;
    assert_eq!(sender.batch(LEAF), ["Ack(2)"]);

    sender.outbox.note_ack(LEAF, 2, 6_000);
    sender.outbox.note_lost_link(LEAF);
    assert_eq!(sender.outbox.next_check_at_ms(), None);
    assert_eq!(sender.peers_to_push_to(), [FORWARDER]);
}

#[test]
fn writes_that_pile_up_travel_together_with_the_last_value_of_each_key() {
    let mut sender = Sender::new();
    for key in ["a", "b", "a", "c"] {
        sender.put(key, 1);
    }
    assert!(sender.store.delete("b", WALL).is_some());

    assert_eq!(sender.batch(LEAF), ["a", "c", "b"]);
}

#[test]
fn a_long_burst_is_cut_into_batches_that_even_a_leaf_answers() {
    let mut sender = Sender::new();
    let keys: Vec<String> = (0..4_000).map(|index| format!("key-{index}")).collect();
    for key in &keys {
        sender.put(key, 100);
    }

    let mut sent = Vec::new();
    while sender.peers_to_push_to().contains(&LEAF) {
        let mut batch = sender.batch(LEAF);
        assert!(batch.pop().is_some_and(|last| last.starts_with("Ack")));
        sent.extend(batch);
    }
    assert_eq!(sent, keys);
}

#[test]
fn a_record_is_passed_on_to_the_levels_up_to_its_height_and_no_other() {
    for (height, peers) in [(0, &[][..]), (1, &[LEAF]), (3, &[LEAF]), (4, &[FORWARDER, LEAF])] {
        let mut sender = Sender::new();
        let _ = sender.store.merge(value("a", Version::new(NOW, 0, 7), b""), WALL);
        sender.store.recent_updates.queue_latest_for_push(height);

        assert_eq!(sender.peers_to_push_to(), peers, "height {height}");
    }
}

#[test]
fn a_large_record_goes_by_exchange_and_delays_no_small_one() {
    let mut sender = Sender::new();
    sender.put("a", MAX_PUSH_RECORD_BYTES);
    sender.put("b", 1);

    assert_eq!(sender.batch(FORWARDER), ["Pass(3)", "b", "Ack(2)"]);
    assert_eq!(sender.newly_unserved(), [FORWARDER]);
    assert_eq!(sender.exchange(FORWARDER, Delivery::Whole, FORWARDS), 3);
    assert!(sender.newly_unserved().is_empty());

    sender.put("c", MAX_PUSH_RECORD_BYTES - 1);
    assert_eq!(sender.batch(FORWARDER), ["Pass(3)", "c", "Ack(3)"]);
}

#[test]
fn a_tombstone_that_a_fast_clock_may_have_made_goes_by_exchange_with_the_watermarks() {
    let mut sender = Sender::new();
    sender.store.proof.watermarks.raise(NOW + 60_000);
    for (key, ttl_ms) in [("covered", 60_000), ("later", 60_001)] {
        let _ = sender.store.put(key, Vec::new(), Some(ttl_ms), WALL);
        assert!(sender.store.delete(key, WALL).is_some());
    }

    assert_eq!(sender.batch(LEAF), ["later"]);
    assert_eq!(sender.newly_unserved(), [LEAF]);
}

#[test]
fn a_peer_that_falls_off_the_list_is_repaired_and_the_others_do_not_notice() {
    let mut sender = Sender::new();
    for index in 0..=KEPT_UPDATES {
        assert!(sender.newly_unserved().is_empty(), "after {index} writes");
        sender.put(&format!("key-{index}"), 1);
        assert_eq!(sender.batch(LEAF).len(), 1);
    }

    assert_eq!(sender.newly_unserved(), [FORWARDER]);
    assert_eq!(sender.exchange(FORWARDER, Delivery::Whole, FORWARDS), 3);
    assert!(sender.peers_to_push_to().is_empty());
}

#[test]
fn any_number_of_records_that_need_not_be_passed_on_causes_no_repair() {
    let mut sender = Sender::new();
    for record in values("key", 5_000) {
        let _ = sender.store.merge(record, WALL);
    }

    assert!(sender.newly_unserved().is_empty());
}

#[test]
fn an_exchange_serves_a_leaf_and_only_opens_the_link_to_a_forwarder() {
    let mut sender = Sender::new();
    sender.put("a", 1);
    for peer in sender.peers_to_push_to() {
        sender.outbox.note_missing_link(peer);
    }
    assert_eq!(sender.newly_unserved(), [FORWARDER, LEAF]);

    assert_eq!(sender.exchange(LEAF, Delivery::Whole, IS_LEAF), 0);
    assert_eq!(sender.exchange(FORWARDER, Delivery::Whole, FORWARDS), 0);
    assert_eq!(sender.peers_to_push_to(), [FORWARDER]);
    assert_eq!(sender.batch(FORWARDER), ["Pass(3)", "a", "Ack(1)"]);
}

#[test]
fn what_was_not_acknowledged_is_sent_again_on_a_new_link_or_to_a_new_forwarder() {
    let losses: [fn(&mut Outbox); 3] = [
        |outbox| outbox.note_lost_link(FORWARDER),
        |outbox| outbox.lend_link(FORWARDER),
        |outbox| outbox.set_branches(vec![Branch { peer: NEW_FORWARDER, ..BRANCHES[0] }]),
    ];

    for (lose, forwarder) in losses.into_iter().zip([FORWARDER, FORWARDER, NEW_FORWARDER]) {
        let mut sender = Sender::new();
        for key in ["a", "b"] {
            sender.put(key, 1);
            sender.batch(FORWARDER);
        }
        sender.outbox.note_ack(FORWARDER, 1, 0);

        lose(&mut sender.outbox);
        assert_eq!(sender.batch(forwarder), ["Pass(3)", "b", "Ack(2)"]);
    }
}

#[test]
fn a_failed_exchange_is_repeated_until_the_peer_counts_as_dead() {
    let mut sender = Sender::new();
    sender.put("a", 1);
    sender.batch(LEAF);

    sender.exchange(LEAF, Delivery::Failed, IS_LEAF);
    assert!(sender.peers_to_push_to().contains(&LEAF), "the link may have lost it");

    sender.exchange(LEAF, Delivery::GivenUp, IS_LEAF);
    assert!(!sender.peers_to_push_to().contains(&LEAF));
}

#[test]
fn a_repair_is_asked_for_until_a_forwarder_has_had_all_of_it() {
    let mut sender = Sender::new();
    sender.outbox.repair(3);
    assert_eq!(sender.newly_unserved(), [LEAF], "the forwarder's level is above that");

    sender.outbox.repair(4);

    assert_eq!(sender.exchange(FORWARDER, Delivery::Failed, IS_LEAF), 3);
    assert_eq!(
        sender.exchange(FORWARDER, Delivery::Whole, IS_LEAF),
        3,
        "the forwarder has not accepted it"
    );
    assert_eq!(sender.exchange(FORWARDER, Delivery::Partial, FORWARDS), 3);
    assert_eq!(sender.newly_unserved(), [LEAF], "the scheduler paces continuations");

    assert_eq!(sender.exchange(FORWARDER, Delivery::Whole, FORWARDS), 3);
    assert_eq!(sender.exchange(FORWARDER, Delivery::Whole, FORWARDS), 0);
}

#[test]
fn a_new_forwarder_takes_over_a_repair_that_is_under_way() {
    let mut sender = Sender::new();
    sender.outbox.repair(4);
    sender.outbox.note_exchange_begun(FORWARDER);
    sender.outbox.set_branches(vec![Branch { peer: NEW_FORWARDER, ..BRANCHES[0] }]);

    assert_eq!(sender.exchange(NEW_FORWARDER, Delivery::Whole, FORWARDS), 3);
}

#[test]
fn a_forwarder_that_gets_no_link_from_one_exchange_is_asked_to_repair_in_the_next() {
    let mut sender = Sender::new();
    sender.put("a", 1);

    for height in [0, 3] {
        assert!(sender.peers_to_push_to().contains(&FORWARDER));
        sender.outbox.note_missing_link(FORWARDER);
        assert_eq!(sender.exchange(FORWARDER, Delivery::Whole, FORWARDS), height);
    }
    assert!(!sender.peers_to_push_to().contains(&FORWARDER));
}
