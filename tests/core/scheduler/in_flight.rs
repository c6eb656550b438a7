//! Several exchanges are in flight at a time, and one that takes long delays nobody else.

use super::{HOUR_MS, KNEW_IT, LEARNED_IT, calls_at, peers, scheduler, scheduler_at_rest, sorted};
use gossip_sidecar::{Action, Outcome, Outreach, Scheduler, Subtree};

/// Opens as many exchanges as it may now; none of them ends.
fn open(scheduler: &mut Scheduler<u32>, now_ms: u64) -> Vec<(u32, Option<Subtree>)> {
    let mut opened = Vec::new();
    while let Action::Exchange { peer, subtree } = scheduler.next(now_ms) {
        opened.push((peer, subtree));
        assert!(opened.len() < 100, "there is no limit");
    }
    opened
}

fn of_tree(tree: u8, opened: &[(u32, Option<Subtree>)]) -> Vec<(u32, u32)> {
    let is_of_tree = |subtree: &Subtree| subtree.tree == tree;
    opened.iter().filter_map(|(peer, it)| Some((*peer, it.filter(is_of_tree)?.size))).collect()
}

#[test]
fn both_trees_go_on_with_the_near_half_before_the_far_half_responds() {
    let mut scheduler = scheduler_at_rest(100);
    scheduler.wrote(1);
    let opened = open(&mut scheduler, 1);
    assert_eq!(of_tree(0, &opened), [(51, 49), (26, 24)]);
    assert_eq!((opened.len(), of_tree(1, &opened).len()), (4, 2), "no more than four at a time");
    // They end in any order, and each makes room for one.
    for &(peer, _) in [&opened[2], &opened[0], &opened[3]] {
        scheduler.exchange_ended(peer, LEARNED_IT, 2);
        assert_eq!(open(&mut scheduler, 2).len(), 1);
    }
}

#[test]
fn there_are_never_two_exchanges_with_one_peer() {
    let mut scheduler = scheduler_at_rest(1);
    scheduler.wrote(1);
    assert_eq!(peers_of(&open(&mut scheduler, 1)), [1], "both trees have the same head");
    scheduler.wrote(2);
    scheduler.learned(None, 2);
    scheduler.contact(Outreach::LastChance, 2);
    assert!(open(&mut scheduler, 2).is_empty());
    scheduler.exchange_ended(1, LEARNED_IT, 3);
    assert_eq!(peers_of(&open(&mut scheduler, 3)), [1], "the news since then");
}

fn peers_of(opened: &[(u32, Option<Subtree>)]) -> Vec<u32> {
    opened.iter().map(|(peer, _)| *peer).collect()
}

#[test]
fn a_head_that_does_not_respond_is_replaced_before_it_fails() {
    let mut scheduler = scheduler_at_rest(31);
    scheduler.take_over(Subtree { tree: 0, size: 15 });
    let opened = open(&mut scheduler, 1);
    assert_eq!(of_tree(0, &opened), [(8, 7), (4, 3), (2, 1), (1, 0)]);
    for peer in [4, 2, 1] {
        scheduler.exchange_ended(peer, LEARNED_IT, 2);
    }
    assert_eq!(scheduler.next(2), Action::WaitUntil(51));
    assert_eq!(of_tree(0, &open(&mut scheduler, 51)), [(9, 6)], "50 ms later");
    scheduler.exchange_ended(9, LEARNED_IT, 52);
    scheduler.exchange_ended(8, Outcome::Failed, 501);
    let calls = calls_at(&mut scheduler, 501, |_| KNEW_IT);
    assert!(calls.iter().all(|call| call.subtree.is_none()), "its half was told: {calls:?}");
}

#[test]
fn where_exchanges_take_long_a_head_is_given_more_time() {
    let mut scheduler = scheduler_at_rest(31);
    for _ in 0..20 {
        scheduler.learned(Some(Subtree { tree: 0, size: 1 }), 1);
        assert_eq!(peers_of(&open(&mut scheduler, 1)), [1]);
        scheduler.exchange_ended(1, LEARNED_IT, 201);
    }
    scheduler.wrote(1_000);
    assert_eq!(open(&mut scheduler, 1_000).len(), 4);
    let Action::WaitUntil(late_ms) = scheduler.next(1_000) else { panic!("four are in flight") };
    assert!((1_200..1_400).contains(&late_ms), "{late_ms}");
}

#[test]
fn exchanges_that_take_long_leave_room_for_others_up_to_a_limit() {
    let mut scheduler = scheduler_at_rest(100);
    scheduler.wrote(1);
    assert_eq!(open(&mut scheduler, 1).len(), 4);
    assert_eq!(open(&mut scheduler, 60).len(), 4);
    assert_eq!(open(&mut scheduler, 120).len(), 0, "eight are in flight");
    let Action::WaitUntil(_) = scheduler.next(120) else { panic!("there is no room") };
}

#[test]
fn everything_but_relays_leaves_room_for_relays() {
    let mut scheduler = scheduler_at_rest(100);
    scheduler.contact(Outreach::LastChance, 1);
    scheduler.learned(None, 1);
    assert_eq!(open(&mut scheduler, 1).len(), 2);
    scheduler.wrote(2);
    let opened = open(&mut scheduler, 2);
    assert_eq!((of_tree(0, &opened).len(), of_tree(1, &opened).len()), (1, 1));
}

#[test]
fn a_round_goes_on_with_the_next_peer_while_one_does_not_respond() {
    let mut scheduler = scheduler(HOUR_MS, 1);
    scheduler.set_peers((1..=9).collect(), 0);
    let mut opened = peers_of(&open(&mut scheduler, 0));
    assert_eq!(opened.len(), 1);
    for (now_ms, count) in [(49, 0), (50, 1), (100, 1), (150, 0)] {
        let more = peers_of(&open(&mut scheduler, now_ms));
        assert_eq!(more.len(), count, "at {now_ms} ms");
        opened.extend(more);
    }
    opened = sorted(opened);
    opened.dedup();
    assert_eq!(opened.len(), 3, "three different ones are tried");
    opened.into_iter().for_each(|peer| scheduler.exchange_ended(peer, Outcome::Failed, 500));
    assert!(peers(&calls_at(&mut scheduler, 500, |_| KNEW_IT)).is_empty());
}
