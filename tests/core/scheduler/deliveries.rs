//! Exchanges that stand in for links, and forwarders that are replaced.
//!
//! Pushes travel down a tree on pooled connections, called *links*. A *forwarder* is a peer that
//! passes our pushes on to a part of the tree; a *leaf* passes nothing on. The node under test has
//! the address 0, so its forwarders are at the powers of two.

use super::pod::Pod;
use crate::simulator::addresses::{to_address, to_number};
use crate::support::{WALL, store};
use gossip_sidecar::internals::core::exchange::{Claimed, ExchangeKind, Summary};
use gossip_sidecar::internals::core::gossip::{Action, Event, Outcome, SyncDemand};
use gossip_sidecar::internals::core::push::Batch;
use gossip_sidecar::internals::core::store::Store;

/// A pod that writes, and whose only links are those that a test gives it.
struct Writer {
    pod: Pod,
    store: Store,
    links: Vec<u32>,
}

impl Writer {
    /// A pod with this many peers, after its first round.
    fn with_peers(count: u32) -> Self {
        let addresses: Vec<u32> = (0..=count).collect();
        let mut writer = Self { pod: Pod::listing(&addresses), store: store(1), links: Vec::new() };
        assert_eq!(writer.finish_calls().len(), 1);
        writer
    }

    /// A pod that has just written, and has no link to any of its peers.
    fn with_undelivered_write(peer_count: u32) -> Self {
        let mut writer = Self::with_peers(peer_count);
        writer.links.clear();
        writer.write();
        writer
    }

    /// A pod with links to its forwarders 16, 8, 4 and 2 and to its leaf 1, which have all writes.
    fn with_links() -> Self {
        let mut writer = Self::with_peers(31);
        writer.write();
        writer.finish_calls();
        writer.acknowledge(&[16, 8, 4, 2]);
        writer
    }

    fn write(&mut self) {
        let _ = self.store.put("key", Vec::new(), None, WALL);
    }

    /// Sends pushes on the links that exist, and asks the scheduler what to do.
    fn step(&mut self) -> Action {
        self.pod.update_members();
        let now_ms = self.pod.now_ms;
        let outbox = &mut self.pod.outbox;

        for peer in outbox.poll_due_peers(&self.store, now_ms) {
            if self.links.contains(&to_number(peer)) {
                outbox.write_batch(peer, &self.store, now_ms, &mut Batch::default());
            } else {
                outbox.note_missing_link(peer);
            }
        }
        self.pod.next(now_ms)
    }

    /// Opens as many exchanges as the scheduler asks for, and returns their peers. None ends.
    fn calls_at(&mut self, now_ms: u64) -> Vec<u32> {
        self.pod.now_ms = now_ms;
        let mut peers = Vec::new();
        while let Action::Exchange { peer, .. } = self.step() {
            self.pod.outbox.lend_link(peer);
            peers.push(to_number(peer));
        }
        peers
    }

    /// Lets each exchange that the scheduler asks for succeed at once, and returns their peers.
    fn finish_calls(&mut self) -> Vec<u32> {
        let mut peers = Vec::new();
        while let Action::Exchange { peer, .. } = self.step() {
            self.succeeds(to_number(peer));
            peers.push(to_number(peer));
        }
        peers
    }

    /// An exchange succeeds, and its connection becomes a link.
    fn succeeds(&mut self, peer: u32) {
        self.links.push(peer);
        self.pod.succeeds_with(peer, taking_pushes());
    }

    /// These peers acknowledge all pushes so far.
    fn acknowledge(&mut self, peers: &[u32]) {
        let end = self.store.recent_updates.end();
        for &peer in peers {
            self.pod.outbox.note_ack(to_address(peer), end, self.pod.now_ms);
        }
    }

    fn pushes_to(&self, peer: u32) -> bool {
        self.pod.outbox.has_branch(to_address(peer))
    }
}

fn taking_pushes() -> Summary {
    Summary { has_agreed_on_push: true, ..Summary::default() }
}

fn taking_no_pushes() -> Summary {
    Summary { has_agreed_on_push: false, ..Summary::default() }
}

#[test]
fn with_links_a_write_needs_no_exchange() {
    let mut writer = Writer::with_links();
    writer.write();
    assert!(writer.calls_at(1).is_empty());

    writer.acknowledge(&[16, 8, 4, 2]);
    assert!(writer.calls_at(1_000).is_empty());
}

#[test]
fn without_links_the_highest_levels_go_first_and_four_at_a_time() {
    let mut writer = Writer::with_undelivered_write(127);

    assert_eq!(writer.calls_at(1), [64, 32, 16, 8]);

    writer.succeeds(16);
    assert_eq!(writer.calls_at(2), [4]);
}

#[test]
fn late_exchanges_leave_room_for_others_up_to_a_limit() {
    let mut writer = Writer::with_undelivered_write(127);
    for peer in 1..=127 {
        writer.pod.succeeds_with(peer, taking_pushes());
    }

    assert_eq!(writer.calls_at(1).len(), 4);
    assert_eq!(
        writer.calls_at(51),
        [65, 33, 17, 9],
        "the next nearest peers are the forwarders now"
    );
    assert!(writer.calls_at(120).is_empty(), "eight are in flight");
}

#[test]
fn deliveries_to_untried_addresses_leave_one_slot_to_the_peers_that_answer() {
    let mut writer = Writer::with_undelivered_write(127);

    assert_eq!(writer.calls_at(1).len(), 4);
    assert_eq!(writer.calls_at(51), [65, 33, 17]);
    assert!(writer.calls_at(120).is_empty());

    // Only the peer of the first round has ever answered.
    writer.pod.waiting = SyncDemand::Normal;
    let [peer] = writer.calls_at(121)[..] else { panic!("one slot is left") };
    assert!(writer.pod.members.get(to_address(peer)).unwrap().process().is_some());
}

#[test]
fn five_dead_addresses_hold_up_no_delivery_until_their_calls_fail() {
    let mut writer = Writer::with_undelivered_write(12);
    let mut called = [writer.calls_at(1), writer.calls_at(51)].concat();

    // The first five calls never end.
    called[5..].iter().for_each(|&peer| writer.succeeds(peer));
    called.extend(writer.finish_calls());
    assert_eq!(super::sorted(called), Vec::from_iter(1..=12));
}

#[test]
fn there_are_never_two_exchanges_with_one_peer() {
    let mut writer = Writer::with_undelivered_write(1);
    assert_eq!(writer.calls_at(1), [1]);

    writer.write();
    assert!(writer.calls_at(2).is_empty());

    writer.pod.succeeds_with(1, taking_no_pushes());
    assert_eq!(writer.calls_at(3), [1], "for the second write");
}

#[test]
fn a_forwarder_that_does_not_answer_within_50_ms_is_replaced_until_an_exchange_succeeds() {
    let mut writer = Writer::with_links();
    writer.write();
    writer.calls_at(1);
    writer.acknowledge(&[8, 4, 2]);

    assert_eq!(writer.step(), Action::WaitUntil(51));
    assert_eq!(writer.calls_at(51), [17, 16]);
    assert!(writer.pushes_to(17) && !writer.pushes_to(16));

    writer.succeeds(16);
    writer.calls_at(52);
    assert!(writer.pushes_to(16) && !writer.pushes_to(17));
}

#[test]
fn a_distant_forwarder_has_three_times_as_long_as_its_last_exchange_took() {
    let mut writer = Writer::with_links();
    writer.pod.handle(Event::Repair(u8::MAX));
    writer.calls_at(100);
    for peer in [8, 4, 2] {
        writer.succeeds(peer);
    }
    writer.finish_calls();

    // The exchange with 16 takes 300 ms.
    writer.pod.now_ms = 400;
    writer.succeeds(16);
    writer.finish_calls();

    writer.write();
    writer.calls_at(1_000);
    writer.acknowledge(&[8, 4, 2]);
    assert_eq!(writer.step(), Action::WaitUntil(1_900));
}

#[test]
fn a_peer_that_fails_or_is_full_or_takes_no_pushes_is_no_forwarder() {
    let ends: [fn(&mut Writer); 3] = [
        |writer| writer.pod.fails(16),
        |writer| writer.pod.succeeds_with(16, taking_no_pushes()),
        |writer| {
            writer.pod.succeeds_with(
                16,
                Summary {
                    claimed: Claimed { is_full: true, ..taking_pushes().claimed },
                    ..taking_pushes()
                },
            )
        },
    ];

    for end in ends {
        let mut writer = Writer::with_links();
        writer.links.retain(|&peer| peer != 16);
        writer.write();
        assert_eq!(writer.calls_at(1), [16]);

        end(&mut writer);
        assert_eq!(writer.calls_at(2), [17]);
    }
}

#[test]
fn a_leaf_that_has_failed_is_tried_after_its_back_off_three_times_in_all() {
    let mut writer = Writer::with_undelivered_write(1);

    for now_ms in [1, 1_001, 3_001] {
        assert_eq!(writer.calls_at(now_ms), [1]);

        writer.pod.fails(1);
    }

    assert!(writer.pod.outbox.poll_due_peers(&writer.store, 3_001).is_empty());
}

#[test]
fn a_busy_leaf_is_tried_until_it_has_the_write() {
    let mut writer = Writer::with_undelivered_write(1);

    for now_ms in (1..200).step_by(20) {
        assert_eq!(writer.calls_at(now_ms), [1]);

        writer.pod.handle(Event::Ended(to_address(1), Ok(Outcome::Busy)));
        assert_eq!(writer.step(), Action::WaitUntil(now_ms + 20));
    }
}

#[test]
fn one_exchange_delivers_a_write_to_a_leaf_and_opens_its_link() {
    let mut writer = Writer::with_undelivered_write(1);
    assert_eq!(writer.finish_calls(), [1]);

    writer.write();
    assert!(writer.calls_at(1).is_empty());
}

#[test]
fn a_process_with_two_addresses_gets_pushes_at_one_that_responds() {
    let mut writer = Writer::with_peers(2);
    let same_process = Summary {
        claimed: Claimed { node: Some(77), ..taking_pushes().claimed },
        ..taking_pushes()
    };
    for peer in [1, 2] {
        writer.pod.succeeds_with(peer, same_process);
    }

    writer.step();
    assert!(writer.pushes_to(1) && !writer.pushes_to(2));

    writer.pod.fails(1);

    writer.step();
    assert!(writer.pushes_to(2));
}

#[test]
fn a_repair_is_handed_to_the_forwarders_below() {
    let mut writer = Writer::with_links();
    // The lowest 16 levels of the tree tell the ports of one IP address apart.
    writer.pod.handle(Event::Repair(16 + 3));

    let expected = [(4, 16 + 2), (2, 16 + 1), (1, 0)];
    for (peer, height) in expected {
        assert_eq!(
            writer.step(),
            Action::Exchange { peer: to_address(peer), kind: ExchangeKind::Push { height } }
        );
    }
    assert!(writer.calls_at(0).is_empty());
}

#[test]
fn other_exchanges_leave_room_for_deliveries() {
    let count_opened = |pod: &mut Pod| {
        let mut opened = 0;
        while let Action::Exchange { .. } = pod.next(0) {
            opened += 1;
        }
        opened
    };
    let mut pod = Writer::with_peers(127).pod;

    pod.waiting = SyncDemand::LastChance;
    assert_eq!(count_opened(&mut pod), 2);

    pod.handle(Event::Repair(u8::MAX));
    assert_eq!(count_opened(&mut pod), 2);
}

#[test]
fn a_node_that_a_push_has_missed_has_one_round_early() {
    let mut writer = Writer::with_links();
    writer.pod.handle(Event::MissedPush);
    assert_eq!(writer.step(), Action::WaitUntil(100));

    writer.pod.now_ms = 100;
    assert_eq!(writer.finish_calls().len(), 1);
    assert!(writer.calls_at(2_000).is_empty());
}
