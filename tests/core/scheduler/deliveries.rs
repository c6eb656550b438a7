//! Exchanges that stand in for links, and heads that are replaced.

use super::{HOUR_MS, KNEW_IT, OWN, scheduler};
use crate::support::{WALL_MS, store};
use gossip_sidecar::Resolution::Complete;
use gossip_sidecar::news::{Batch, Outbox};
use gossip_sidecar::{
    Action, Discovery, Environment, Errand, Event, Failure, Members, NameKind, Outcome, Outreach,
    Scheduler, Store, Subtree, Summary,
};

/// A node whose only links are those that a test says it has.
struct Pod {
    scheduler: Scheduler<u32>,
    members: Members<u32>,
    outbox: Outbox<u32>,
    store: Store,
    links: Vec<u32>,
    now_ms: u64,
}

impl Pod {
    /// After its first round.
    fn with_peers(count: u32) -> Self {
        let mut pod = Self {
            scheduler: scheduler(HOUR_MS, 1),
            members: Members::new(Discovery::new(&[NameKind::Dns], 1_000, Environment::Pod)),
            outbox: Outbox::default(),
            store: store(1),
            links: Vec::new(),
            now_ms: 0,
        };
        pod.scheduler.set_advertise_address(OWN);
        pod.members.looked_up(0, Complete((0..=count).collect()), 0);
        assert_eq!(pod.finish_calls().len(), 1);
        pod
    }

    fn write(&mut self) {
        let _ = self.store.put("key", Vec::new(), None, WALL_MS);
    }

    fn handle(&mut self, event: Event<u32>) {
        self.scheduler.handle(event, &mut self.members, &mut self.outbox, self.now_ms);
    }

    fn step(&mut self) -> Action<u32> {
        self.scheduler.update_members(&mut self.members, self.now_ms);
        self.scheduler.tend_tree(&self.members, &mut self.outbox, self.now_ms);
        for peer in self.outbox.peers_with_news(&self.store, self.now_ms) {
            if self.links.contains(&peer) {
                self.outbox.write_batch(peer, &self.store, self.now_ms, &mut Batch::default());
            } else {
                self.outbox.lacks_link(peer);
            }
        }
        self.scheduler.step(&mut self.members, &mut self.outbox, Outreach::Normal, self.now_ms)
    }

    /// Opens as many exchanges as it may; none of them ends.
    fn calls_at(&mut self, now_ms: u64) -> Vec<u32> {
        self.now_ms = now_ms;
        let mut peers = Vec::new();
        while let Action::Exchange { peer, .. } = self.step() {
            self.outbox.lend_link(peer);
            peers.push(peer);
        }
        peers
    }

    fn succeeds_as(&mut self, peer: u32, summary: Summary) {
        let summary = Summary { peer: summary.peer.or(Some(peer)), complete: true, ..summary };
        self.members.record_exchange(Some(peer), &summary, self.now_ms);
        self.handle(Event::Ended(peer, Ok(KNEW_IT)));
    }

    fn succeeds(&mut self, peer: u32) {
        self.links.push(peer);
        self.succeeds_as(peer, Summary { takes_news: Some(true), ..Summary::default() });
    }

    fn finish_calls(&mut self) -> Vec<u32> {
        let mut peers = Vec::new();
        while let Action::Exchange { peer, .. } = self.step() {
            self.succeeds(peer);
            peers.push(peer);
        }
        peers
    }

    /// One with links to its heads 16, 8, 4, 2 and 1, which have had all news.
    fn with_links() -> Self {
        let mut pod = Self::with_peers(31);
        pod.write();
        pod.finish_calls();
        pod.acknowledge(&[16, 8, 4, 2]);
        pod
    }

    fn acknowledge(&mut self, peers: &[u32]) {
        for &peer in peers {
            self.outbox.acknowledged(peer, self.store.recent_updates().end(), self.now_ms);
        }
    }
}

#[test]
fn with_links_a_write_needs_no_exchange() {
    let mut pod = Pod::with_links();
    pod.write();
    assert!(pod.calls_at(1).is_empty());
    pod.acknowledge(&[16, 8, 4, 2]);
    assert!(pod.calls_at(1_000).is_empty());
}

#[test]
fn without_links_the_highest_levels_go_first_and_four_at_a_time() {
    let mut pod = Pod::with_peers(127);
    pod.links.clear();
    pod.write();

    assert_eq!(pod.calls_at(1), [64, 32, 16, 8]);
    pod.succeeds(16);
    assert_eq!(pod.calls_at(2), [4]);
}

#[test]
fn late_exchanges_leave_room_for_others_up_to_a_limit() {
    let mut pod = Pod::with_peers(127);
    pod.links.clear();
    pod.write();

    assert_eq!(pod.calls_at(1).len(), 4);
    assert_eq!(pod.calls_at(51), [65, 33, 17, 9], "the next nearest peers are the heads now");
    assert!(pod.calls_at(120).is_empty(), "eight are in flight");
}

#[test]
fn there_are_never_two_exchanges_with_one_peer() {
    let mut pod = Pod::with_peers(1);
    pod.links.clear();
    pod.write();
    assert_eq!(pod.calls_at(1), [1]);

    pod.write();
    assert!(pod.calls_at(2).is_empty());
    pod.succeeds_as(1, Summary { takes_news: Some(false), ..Summary::default() });
    assert_eq!(pod.calls_at(3), [1], "for the second write");
}

#[test]
fn a_head_that_does_not_answer_within_50_ms_is_replaced_until_an_exchange_succeeds() {
    let mut pod = Pod::with_links();
    pod.write();
    pod.calls_at(1);
    pod.acknowledge(&[8, 4, 2]);

    assert_eq!(pod.step(), Action::WaitUntil(51));
    assert_eq!(pod.calls_at(51), [17, 16]);
    assert!(pod.outbox.has_branch(17) && !pod.outbox.has_branch(16));

    pod.succeeds(16);
    pod.calls_at(52);
    assert!(pod.outbox.has_branch(16) && !pod.outbox.has_branch(17));
}

#[test]
fn a_distant_head_has_three_times_as_long_as_its_last_exchange_took() {
    let mut pod = Pod::with_links();
    pod.handle(Event::Repair(u8::MAX));
    pod.calls_at(100);
    [8, 4, 2].into_iter().for_each(|peer| pod.succeeds(peer));
    pod.finish_calls();
    pod.now_ms = 400;
    pod.succeeds(16);
    pod.finish_calls();

    pod.write();
    pod.calls_at(1_000);
    pod.acknowledge(&[8, 4, 2]);
    assert_eq!(pod.step(), Action::WaitUntil(1_900));
}

#[test]
fn a_peer_that_fails_or_is_full_or_of_an_older_release_is_no_head() {
    let ends: [fn(&mut Pod); 3] = [
        |pod| pod.handle(Event::Ended(16, Err(Failure::default()))),
        |pod| pod.succeeds_as(16, Summary { takes_news: Some(false), ..Summary::default() }),
        |pod| {
            let full = Summary { takes_news: Some(true), peer_is_full: true, ..Summary::default() };
            pod.succeeds_as(16, full);
        },
    ];
    for end in ends {
        let mut pod = Pod::with_links();
        pod.links.retain(|&peer| peer != 16);
        pod.write();
        assert_eq!(pod.calls_at(1), [16]);

        end(&mut pod);
        assert_eq!(pod.calls_at(2), [17]);
    }
}

#[test]
fn a_leaf_that_has_failed_is_tried_after_its_back_off_three_times_in_all() {
    let mut pod = Pod::with_peers(1);
    pod.links.clear();
    pod.write();

    for now_ms in [1, 1_001, 3_001] {
        assert_eq!(pod.calls_at(now_ms), [1]);
        pod.handle(Event::Ended(1, Err(Failure::default())));
    }
    assert_eq!(pod.outbox.peers_to_call().count(), 0);
}

#[test]
fn a_busy_leaf_is_tried_until_it_is_told() {
    let mut pod = Pod::with_peers(1);
    pod.links.clear();
    pod.write();

    for now_ms in (1..200).step_by(20) {
        assert_eq!(pod.calls_at(now_ms), [1]);
        pod.handle(Event::Ended(1, Ok(Outcome::Busy)));
        assert_eq!(pod.step(), Action::WaitUntil(now_ms + 20));
    }
}

#[test]
fn a_new_connection_gets_one_more_exchange_to_become_a_link() {
    let mut pod = Pod::with_peers(1);
    pod.links.clear();
    pod.write();

    for now_ms in [1, 2] {
        assert_eq!(pod.calls_at(now_ms), [1]);
        pod.succeeds_as(1, Summary::default());
    }
    assert!(pod.calls_at(3).is_empty(), "its connections are not kept");
}

#[test]
fn a_process_with_two_addresses_is_told_at_one_that_responds() {
    let mut pod = Pod::with_peers(2);
    let twin = Summary { peer: Some(77), takes_news: Some(true), ..Summary::default() };
    for peer in [1, 2] {
        pod.succeeds_as(peer, twin);
    }
    pod.step();
    assert_eq!([1, 2].map(|peer| pod.outbox.has_branch(peer)), [true, false]);

    pod.handle(Event::Ended(1, Err(Failure::default())));
    pod.step();
    assert!(pod.outbox.has_branch(2));
}

#[test]
fn a_repair_is_handed_to_the_heads_below() {
    let mut pod = Pod::with_links();
    // The ports of an address count for 16 levels.
    pod.handle(Event::Repair(16 + 3));

    let expected = [(4, 16 + 2), (2, 16 + 1), (1, 0)];
    for (peer, height) in expected {
        assert_eq!(pod.step(), Action::Exchange { peer, errand: Errand::Deliver { height } });
    }
    assert!(pod.calls_at(0).is_empty());
}

#[test]
fn the_peers_that_an_older_release_delegates_are_called() {
    for (peers, tree, size, called) in
        [(40, 0, 7, 7), (40, 0, u32::MAX, 40), (40, 1, 7, 0), (16, 1, 1, 16), (16, 1, 0, 0)]
    {
        let mut pod = Pod::with_peers(peers);
        pod.handle(Event::Relay(Subtree { tree, size }));
        assert_eq!(pod.finish_calls(), (1..=called).collect::<Vec<_>>(), "{tree} {size}");
    }
}

#[test]
fn other_exchanges_leave_room_for_deliveries() {
    let mut pod = Pod::with_peers(127);
    pod.scheduler.set_outreach(Outreach::LastChance, 0);
    let open =
        |pod: &mut Pod| matches!(pod.scheduler.next(&mut pod.outbox, 0), Action::Exchange { .. });
    assert_eq!([(); 3].map(|()| open(&mut pod)), [true, true, false]);

    pod.handle(Event::Repair(u8::MAX));
    assert_eq!([(); 3].map(|()| open(&mut pod)), [true, true, false]);
}

#[test]
fn a_node_that_news_has_missed_has_one_round_early() {
    let mut pod = Pod::with_links();
    pod.handle(Event::MissedNews);
    assert_eq!(pod.step(), Action::WaitUntil(100));

    pod.now_ms = 100;
    assert_eq!(pod.finish_calls().len(), 1);
    assert!(pod.calls_at(2_000).is_empty());
}
