//! Clocks that are wrong or jump, and processes that stand still.

use super::serving_pods::{DRAIN_US, MINUTE_US};
use super::{HOUR_MS, SECOND_US};
use crate::simulator::addresses::{address_of, to_address};
use crate::simulator::{Role, Settings, Simulator};
use crate::support::{seeds, sized};
use gossip_sidecar::internals::core::gossip::{CLOCK_WARNING_MS, ClockFault};
use gossip_sidecar::internals::core::store::MAX_CLOCK_LEAD_MS;

const TWO_HOURS_MS: i64 = 2 * HOUR_MS as i64;

/// Long enough for DNS to drop a pod that has left, and for the last pod to count as alone.
const UNTIL_ALONE_US: u64 = 5 * MINUTE_US;

/// How far the cluster time of a node is from its own wall clock, which is right in these tests.
fn error_ms(simulator: &Simulator, node: usize) -> u64 {
    let wall = simulator.nodes[node].wall.coarse_time(simulator.now_us());
    simulator.nodes[node].store.cluster_time(wall).ms_apart_from(wall.uncorrected())
}

#[test]
fn a_process_that_was_frozen_does_not_take_the_time_from_what_waited_meanwhile() {
    for seed in seeds(20) {
        println!("seed {seed}");
        let mut simulator =
            Simulator::new(Settings { seed, nodes: 8, latency_us: 5_000, ..Settings::default() });
        simulator.run_for(5 * SECOND_US);

        simulator.freeze(3, (5 + seed) * SECOND_US);
        simulator.run_for((5 + seed) * SECOND_US);

        for _ in 0..1_000 {
            simulator.run_for(10_000);
            assert!(error_ms(&simulator, 3) < 100, "{} ms", error_ms(&simulator, 3));
        }
        assert!(
            simulator.counters.turns_to_frozen_nodes > 0,
            "no message has waited for the frozen node"
        );

        simulator.put_for(3, "key", b"value", Some(20_000));
        assert!(simulator.run_until_equal(10 * SECOND_US));
        for node in simulator.live() {
            assert_eq!(simulator.nodes[node].store.live(), 1, "node {node}");
        }
    }
}

/// Lets the clock of one of six nodes jump, while all are written to and some exchanges fail.
fn after_a_jump(seed: u64, by_ms: i64) -> Simulator {
    println!("seed {seed}, {by_ms} ms");
    let mut simulator = Simulator::new(Settings {
        seed,
        nodes: 6,
        eager: false,
        fail: 0.2,
        writes_a_second: sized(20.0, 50.0),
        deletes: 0.4,
        keys: 2_000,
        expiring: 0.3,
        ttl_ms: (20 * HOUR_MS, 30 * HOUR_MS),
        ..Settings::default()
    });
    simulator.run_for(20 * SECOND_US);

    simulator.jump_clock(3, by_ms);
    for _ in 0..20 {
        simulator.run_for(2 * SECOND_US);
        simulator.check_stores();
    }

    assert!(simulator.counters.deletes > 50 && simulator.counters.expiring > 50);
    simulator
}

#[test]
fn a_resting_cluster_follows_when_all_clocks_are_set() {
    for (seed, nodes) in seeds(24).zip([8, 9, 12, 20, 5, 40].into_iter().cycle()) {
        let mut simulator = Simulator::new(Settings { seed, nodes, ..Settings::default() });
        simulator.run_for(300 * SECOND_US);

        for node in &mut simulator.nodes {
            node.wall.ahead_ms += HOUR_MS as i64;
        }
        simulator.run_for(60 * SECOND_US);

        for node in simulator.live() {
            assert!(error_ms(&simulator, node) < 1_000, "node {node} of {nodes}, seed {seed}");
        }
    }
}

#[test]
fn a_clock_that_jumps_makes_nobody_forget() {
    for seed in seeds(sized(1, 10)) {
        for hours in [13, 25, 1_000, -13, -1_000] {
            let mut simulator = after_a_jump(seed, hours * HOUR_MS as i64);
            assert_eq!(
                simulator.counters.dropped_after_isolation, 0,
                "purged as deleted elsewhere"
            );
            assert_eq!(simulator.counters.tombstones_purged, 0, "tombstones purged");
            assert_eq!(simulator.counters.expired + simulator.counters.expired_on_the_way, 0);

            simulator.stop_writing();
            let expected = simulator.expected();
            assert!(simulator.run_until_equal(60 * SECOND_US));
            simulator.check_all_hold(&expected);
        }
    }
}

/// Four nodes with the same hundred values, which expire in an hour. One node's clock is far ahead.
fn with_an_hour_to_live(interval_ms: u64) -> Simulator {
    let mut simulator = Simulator::new(Settings { nodes: 4, interval_ms, ..Settings::default() });
    simulator.nodes[3].wall.ahead_ms = 13 * HOUR_MS as i64;
    simulator.run_for(2 * interval_ms * 1_000);

    for number in 0..100 {
        simulator.put_for(0, &format!("key {number}"), b"value", Some(HOUR_MS));
    }
    assert!(simulator.run_until_equal(10 * SECOND_US));
    simulator
}

fn assert_all_live(simulator: &Simulator) {
    for node in simulator.live() {
        let wall = simulator.nodes[node].wall.coarse_time(simulator.now_us());
        let store = &simulator.nodes[node].store;
        assert_eq!(store.live(), 100, "node {node}");
        assert!(store.get("key 7", wall).is_some(), "node {node}");
    }
}

#[test]
fn a_fast_clock_is_not_believed_alone_between_rare_rounds() {
    let mut simulator = with_an_hour_to_live(300_000);
    for _ in 0..10 {
        simulator.run_for(60 * SECOND_US);
        assert_all_live(&simulator);
    }
}

#[test]
fn a_fast_clock_is_not_believed_alone_by_a_node_that_is_isolated() {
    let mut simulator = with_an_hour_to_live(1_000);
    simulator.partition(&[3]);
    simulator.run_for(300 * SECOND_US);
    assert!(simulator.counters.unreachable > 0);
    assert_all_live(&simulator);
}

#[test]
fn newcomers_whose_clocks_are_fast_forget_nothing_before_they_have_heard_others() {
    let mut simulator = with_an_hour_to_live(1_000);
    for _ in 0..2 {
        let newcomer = simulator.join();
        simulator.nodes[newcomer].wall.ahead_ms = 13 * HOUR_MS as i64;
        assert!(simulator.run_until_equal(10 * SECOND_US));

        // At first the newcomer may hide the values from reads, but must keep them. After a second
        // it has heard enough clocks to show them.
        simulator.run_for(SECOND_US);
        assert_all_live(&simulator);
    }
}

fn single_replica(seed: u64) -> Simulator {
    let mut simulator = Simulator::new(Settings { seed, nodes: 1, ..Settings::default() });
    simulator.run_for(MINUTE_US);
    simulator
}

/// Starts and returns a pod whose clock is this far ahead, and lets it meet the others.
fn join_with_clock(simulator: &mut Simulator, ahead_ms: i64) -> usize {
    let pod = simulator.join();
    simulator.nodes[pod].wall.ahead_ms = ahead_ms;
    simulator.run_for(MINUTE_US);
    pod
}

fn leave(simulator: &mut Simulator, pod: usize) {
    simulator.drain(pod, DRAIN_US);
    simulator.run_for(UNTIL_ALONE_US);
}

fn hours(ms: i64) -> i64 {
    (ms as f64 / HOUR_MS as f64).round() as i64
}

/// The steps that a node has yet to log: by how many hours its wall clock and its cluster time have
/// jumped, and how many values have expired.
fn take_steps(simulator: &mut Simulator, node: usize) -> Vec<(i64, i64, usize)> {
    let wall = simulator.wall(node);
    let steps = simulator.nodes[node].store.peer_clocks.take_steps(wall).into_iter();
    steps.map(|it| (hours(it.wall_forward_ms), hours(it.cluster_forward_ms), it.expired)).collect()
}

#[test]
fn a_pod_that_is_alone_again_forgets_the_clock_of_a_visitor() {
    for (seed, ahead_ms) in seeds(10).zip([-TWO_HOURS_MS, TWO_HOURS_MS].into_iter().cycle()) {
        let mut simulator = single_replica(seed);
        let visitor = join_with_clock(&mut simulator, ahead_ms);
        assert!(matches!(simulator.clock_fault(0), Some(ClockFault::ListedPeer { .. })));
        assert_eq!(error_ms(&simulator, 0) > HOUR_MS, ahead_ms < 0, "the slower clock counts");

        leave(&mut simulator, visitor);
        assert_eq!((error_ms(&simulator, 0), simulator.clock_fault(0)), (0, None), "seed {seed}");

        simulator.put_for(0, "login", b"value", Some(HOUR_MS));
        let successor = join_with_clock(&mut simulator, 0);
        leave(&mut simulator, 0);
        assert!(simulator.nodes[successor].has_value("login"), "seed {seed}");
        assert_eq!(simulator.clock_fault(successor), None);
    }
}

#[test]
fn the_first_answer_without_a_visitor_that_has_drained_ends_its_vote() {
    let mut simulator = single_replica(1);
    let visitor = join_with_clock(&mut simulator, -TWO_HOURS_MS);
    simulator.drain(visitor, DRAIN_US);
    assert!(error_ms(&simulator, 0) > HOUR_MS);

    // A guest does not keep the pod from being alone.
    let guest = simulator.visit(Role::Guest);
    let is_listed = |simulator: &Simulator| simulator.nodes[0].has_member(address_of(visitor));
    simulator.run_while(simulator.now_us() + UNTIL_ALONE_US, is_listed);
    simulator.run_for(10 * SECOND_US);
    assert!(simulator.nodes[0].has_member(address_of(guest)));
    assert_eq!(error_ms(&simulator, 0), 0);
}

#[test]
fn a_pod_that_was_never_alone_knows_a_visitor_by_its_uptime() {
    let mut simulator = single_replica(1);
    let survivor = join_with_clock(&mut simulator, 0);

    // The visitor tells its uptime in its join, when it has no vote yet.
    simulator.settings.dns_lag_us = 5 * SECOND_US;
    let visitor = join_with_clock(&mut simulator, -TWO_HOURS_MS);
    leave(&mut simulator, 0);
    assert!(error_ms(&simulator, survivor) > HOUR_MS);

    leave(&mut simulator, visitor);
    assert_eq!((error_ms(&simulator, survivor), simulator.clock_fault(survivor)), (0, None));
}

#[test]
fn a_visitor_that_is_killed_keeps_its_vote_only_while_it_is_listed() {
    let mut simulator = single_replica(1);
    let visitor = join_with_clock(&mut simulator, -TWO_HOURS_MS);
    simulator.kill(visitor);
    simulator.run_for(UNTIL_ALONE_US);
    assert!(error_ms(&simulator, 0) > HOUR_MS && simulator.clock_fault(0).is_some());

    simulator.nodes[0].cached_answer = Some(vec![to_address(0)]);
    simulator.run_for(UNTIL_ALONE_US);
    assert_eq!((error_ms(&simulator, 0), simulator.clock_fault(0)), (0, None));
}

#[test]
fn the_clock_of_a_guest_has_no_vote() {
    let mut simulator = single_replica(1);
    let guest = simulator.visit(Role::Guest);
    simulator.nodes[guest].wall.ahead_ms = -TWO_HOURS_MS;
    simulator.run_for(5 * SECOND_US);

    simulator.put(guest, "result", b"value");
    simulator.put_for(0, "code", b"value", Some(1_000));
    simulator.run_for(5 * SECOND_US);
    assert!(
        simulator.nodes[0].has_member(address_of(guest)) && simulator.nodes[0].has_value("result")
    );

    assert_eq!((error_ms(&simulator, 0), simulator.clock_fault(0)), (0, None));
    assert!(!simulator.nodes[0].has_value("code"), "the pod waits for the guest's clock");
}

/// A single replica that has replaced another, and has inherited a login of one hour.
fn after_a_rollout(old_ahead_ms: i64, new_ahead_ms: i64) -> (Simulator, usize) {
    let mut simulator = Simulator::new(Settings { nodes: 1, ..Settings::default() });
    simulator.nodes[0].wall.ahead_ms = old_ahead_ms;
    simulator.run_for(MINUTE_US);
    simulator.put_for(0, "login", b"value", Some(HOUR_MS));

    let survivor = join_with_clock(&mut simulator, new_ahead_ms);
    leave(&mut simulator, 0);
    assert!(simulator.nodes[survivor].has_value("login"));

    let Some(ClockFault::FormerPeer { ahead_ms, is_visitor }) = simulator.clock_fault(survivor)
    else {
        panic!("the clock of the old pod is not reported");
    };
    assert_eq!((hours(ahead_ms), is_visitor), (hours(old_ahead_ms - new_ahead_ms), false));
    (simulator, survivor)
}

#[test]
fn a_survivor_whose_clock_is_wrong_reports_the_old_clock_until_its_own_is_corrected() {
    for ahead_ms in [TWO_HOURS_MS, -TWO_HOURS_MS] {
        let (mut simulator, survivor) = after_a_rollout(0, ahead_ms);

        // The hybrid clock may have run ahead meanwhile.
        simulator.jump_clock(survivor, -ahead_ms);
        simulator.run_for(MAX_CLOCK_LEAD_MS * 1000 + ahead_ms.max(0) as u64 * 1000);
        assert_eq!(simulator.clock_fault(survivor), None);
    }
}

#[test]
fn a_survivor_whose_clock_is_right_reports_the_old_clock_until_another_pod_answers() {
    for ahead_ms in [TWO_HOURS_MS, -TWO_HOURS_MS] {
        let (mut simulator, survivor) = after_a_rollout(ahead_ms, 0);

        let extra = join_with_clock(&mut simulator, 0);
        leave(&mut simulator, extra);
        simulator.run_for(MAX_CLOCK_LEAD_MS * 1000);
        assert_eq!((error_ms(&simulator, survivor), simulator.clock_fault(survivor)), (0, None));
    }
}

#[test]
fn versions_that_are_ahead_are_reported_until_the_clock_has_caught_up_even_after_a_restart() {
    let mut simulator = Simulator::new(Settings { nodes: 1, ..Settings::default() });
    let mut disks = simulator.attach_disks();
    simulator.jump_clock(0, TWO_HOURS_MS);
    simulator.put(0, "key", b"value");
    assert_eq!(simulator.clock_fault(0), None, "nothing shows that the clock is wrong");

    simulator.jump_clock(0, -TWO_HOURS_MS);
    simulator.shut_down(0, &mut disks[0]);
    simulator.power_on(0, &mut disks[0]);
    let Some(ClockFault::OwnVersions { ahead_ms }) = simulator.clock_fault(0) else {
        panic!("the restart has ended the report");
    };

    simulator.run_for((ahead_ms - CLOCK_WARNING_MS) * 1000 - SECOND_US);
    assert!(simulator.clock_fault(0).is_some());

    simulator.run_for(2 * SECOND_US);
    assert_eq!(simulator.clock_fault(0), None);
}

#[test]
fn a_pod_that_copies_versions_from_the_future_reports_its_own_for_minutes() {
    let mut simulator = single_replica(1);
    simulator.jump_clock(0, TWO_HOURS_MS);
    simulator.put(0, "key", b"value");
    simulator.jump_clock(0, -TWO_HOURS_MS);

    let copy = join_with_clock(&mut simulator, 0);
    assert!(matches!(simulator.clock_fault(copy), Some(ClockFault::OwnVersions { .. })));

    simulator.run_for(MAX_CLOCK_LEAD_MS * 1000);
    assert_eq!(simulator.clock_fault(copy), None);
    assert!(simulator.clock_fault(0).is_some());
}

/// Pods with three values that live for an hour, one that lives for a day, and one for 5 s.
fn with_values_to_expire(nodes: usize) -> Simulator {
    let mut simulator = Simulator::new(Settings { nodes, ..Settings::default() });
    simulator.run_for(MINUTE_US);

    for (key, ttl_ms) in [HOUR_MS, HOUR_MS, HOUR_MS, 24 * HOUR_MS, 5_000].into_iter().enumerate() {
        simulator.put_for(0, &format!("key {key}"), b"value", Some(ttl_ms));
    }
    simulator.run_for(MINUTE_US);
    simulator
}

#[test]
fn a_step_counts_the_values_that_it_has_expired() {
    let mut simulator = with_values_to_expire(1);
    assert_eq!(take_steps(&mut simulator, 0), []);

    simulator.jump_clock(0, TWO_HOURS_MS);
    simulator.put_for(0, "written after the step", b"value", Some(5_000));
    simulator.run_for(MINUTE_US);
    simulator.jump_clock(0, -TWO_HOURS_MS);
    simulator.run_for(MINUTE_US);

    assert_eq!(take_steps(&mut simulator, 0), [(2, 2, 3), (-2, -2, 0)]);
    assert_eq!(simulator.nodes[0].store.live(), 1);
}

#[test]
fn values_that_have_expired_early_are_reported_until_their_true_expiry() {
    let mut simulator = single_replica(1);
    simulator.put_for(0, "login", b"value", Some(HOUR_MS));
    let end_of_report_us = simulator.now_us() + (HOUR_MS - CLOCK_WARNING_MS) * 1000;

    simulator.jump_clock(0, TWO_HOURS_MS);
    simulator.run_for(MINUTE_US);
    assert!(!simulator.nodes[0].has_value("login"));
    assert_eq!(simulator.clock_fault(0), None, "nothing shows that the clock is wrong");

    simulator.jump_clock(0, -TWO_HOURS_MS);
    simulator.run_for(end_of_report_us - simulator.now_us() - SECOND_US);
    let fault = simulator.clock_fault(0);
    assert!(matches!(fault, Some(ClockFault::EarlyExpiry { .. })), "{fault:?}");

    simulator.run_for(2 * SECOND_US);
    assert_eq!(simulator.clock_fault(0), None);
}

#[test]
fn a_step_expires_values_only_once_the_peer_has_made_it_too() {
    let mut simulator = with_values_to_expire(2);
    for node in [0, 1] {
        simulator.jump_clock(node, TWO_HOURS_MS);
        simulator.run_for(2 * MINUTE_US);
    }

    assert_eq!(take_steps(&mut simulator, 0), [(2, 0, 0), (0, 2, 3)]);
    assert_eq!(take_steps(&mut simulator, 1), [(2, 2, 3)]);
    assert_eq!([0, 1].map(|node| simulator.clock_fault(node)), [None; 2]);
}

#[test]
fn a_pod_that_is_cut_off_keeps_the_clocks_of_younger_pods_and_reports_a_step_of_its_own() {
    let mut simulator = single_replica(1);
    join_with_clock(&mut simulator, 0);
    simulator.put_for(0, "login", b"value", Some(HOUR_MS));
    simulator.partition(&[0]);
    simulator.run_for(UNTIL_ALONE_US);
    assert_eq!(simulator.clock_fault(0), None);

    simulator.jump_clock(0, TWO_HOURS_MS);
    simulator.run_for(UNTIL_ALONE_US);
    assert!(simulator.counters.unreachable > 0 && simulator.nodes[0].has_value("login"));
    assert!(matches!(simulator.clock_fault(0), Some(ClockFault::FormerPeer { .. })));
}

#[test]
fn one_wrong_dns_answer_does_not_make_a_pod_that_is_cut_off_forget_clocks() {
    let mut simulator = single_replica(1);
    let peer = join_with_clock(&mut simulator, 0) as u32;
    simulator.put_for(0, "login", b"value", Some(HOUR_MS));
    simulator.partition(&[0]);
    simulator.jump_clock(0, TWO_HOURS_MS);
    simulator.run_for(UNTIL_ALONE_US);

    simulator.nodes[0].cached_answer = Some(vec![to_address(0)]);
    simulator
        .run_while(simulator.now_us() + MINUTE_US, |it| it.nodes[0].has_member(to_address(peer)));
    assert!(!simulator.nodes[0].has_member(to_address(peer)));

    simulator.nodes[0].cached_answer = None;
    simulator.run_for(UNTIL_ALONE_US);
    assert!(simulator.nodes[0].has_value("login"));
}
