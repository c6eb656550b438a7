//! Clusters in which DNS shows each node only some of the others.

use super::SECOND_US;
use super::degraded::degraded_causes;
use super::serving_pods::{MINUTE_US, serving, settings};
use crate::simulator::addresses::address_of;
use crate::simulator::{Settings, Simulator, View};
use crate::support::seeds;
use gossip_sidecar::internals::core::gossip::DegradedCause;

const WRITES: usize = 20;
const MEDIAN: usize = WRITES / 2;
const SLOWEST: usize = WRITES - 1;
const SECOND_SLOWEST: usize = WRITES - 2;

/// A group of which each answer shows only a part.
const PODS: usize = 12;
const ANSWERED_PODS: usize = 8;

/// How long each write takes to reach all of 100 nodes that have run for a minute, in ascending
/// order.
fn spread_times_us(view: View) -> Vec<u64> {
    let mut simulator =
        Simulator::new(Settings { seed: 7, nodes: 100, view, ..Settings::default() });
    simulator.put(0, "older", b"something");
    simulator.run_for(60 * SECOND_US);

    let mut times_us = Vec::new();
    for index in 0..WRITES {
        let written_us = simulator.now_us();
        simulator.put_and_watch(5 * index, &format!("news {index}"));

        let end_us = written_us + 60 * SECOND_US;
        simulator.run_while(end_us, |simulator| simulator.learned_at_us.len() < 100);
        times_us.push(simulator.now_us() - written_us);

        simulator.run_for(SECOND_US);
    }

    times_us.sort_unstable();
    times_us
}

#[test]
fn shuffled_truncated_answers_spread_writes_as_fast_as_complete_ones() {
    let [full, drawn] = [View::Full, View::Drawn(48)].map(spread_times_us);

    // One write may be slower: a node that the tree misses has to wait for a round.
    assert!(drawn[SECOND_SLOWEST] <= 2 * full[SECOND_SLOWEST], "{drawn:?}, {full:?} µs");
    assert!(drawn[SLOWEST] < SECOND_US / 10, "{drawn:?} µs");
}

#[test]
fn the_same_truncated_answer_each_time_costs_about_two_rounds() {
    let fixed = spread_times_us(View::Fixed(48));
    assert!(fixed[MEDIAN] < 2 * SECOND_US, "{fixed:?} µs");
    assert!(fixed[SLOWEST] < 3 * SECOND_US, "{fixed:?} µs");
}

fn with_truncated_answers(seed: u64, has_ready_service: bool) -> Settings {
    let view = View::Drawn(ANSWERED_PODS);
    Settings { nodes: PODS, view, dns_cache_us: 0, ..settings(seed, has_ready_service) }
}

/// Runs until a pod no longer lists another that it has listed, and asserts that this happens.
fn run_until_dropped(simulator: &mut Simulator, pod: usize, dropped: usize) {
    let end_us = simulator.now_us() + 5 * MINUTE_US;
    let lists = |simulator: &Simulator| simulator.nodes[pod].lists(address_of(dropped));

    simulator.run_while(end_us, |simulator| !lists(simulator));
    simulator.run_while(end_us, lists);
    assert!(simulator.now_us() < end_us, "{pod} has not dropped {dropped}");
}

#[test]
fn a_pod_that_starts_late_has_not_left_because_a_truncated_answer_omits_it() {
    for (seed, has_ready_service) in seeds(8).zip([false, true].into_iter().cycle()) {
        let mut simulator = Simulator::new(with_truncated_answers(seed, has_ready_service));

        // Each answer has some late pods, so no early pod finds that all are starting.
        let (early_pods, late_pods) = (0..PODS / 2, PODS / 2..PODS);
        late_pods.clone().for_each(|pod| simulator.kill(pod));
        for pod in early_pods {
            run_until_dropped(&mut simulator, pod, late_pods.start);
        }

        late_pods.for_each(|pod| simulator.join_at(pod));
        simulator.run_for(2 * MINUTE_US);
        assert_eq!(degraded_causes(&simulator), [None; PODS], "seed {seed}");
        assert!(simulator.nodes.iter().all(|pod| pod.has_map()), "seed {seed}");
    }
}

#[test]
fn a_whole_answer_shows_that_a_pod_has_left_which_a_truncated_one_has_dropped() {
    for seed in seeds(8) {
        let mut simulator = serving(Settings { nodes: 1, ..with_truncated_answers(seed, false) });
        let pod = simulator.join();
        simulator.partition(&[pod]);
        simulator.run_for(MINUTE_US);

        // These pods never start, and only make the answers long.
        let others = Vec::from_iter((0..PODS).map(|_| simulator.join()));
        others.iter().for_each(|&other| simulator.kill(other));
        simulator.run_for(SECOND_US);

        simulator.remove(0);
        run_until_dropped(&mut simulator, pod, 0);
        assert_eq!(degraded_causes(&simulator), [Some(DegradedCause::UnreachedPod)], "seed {seed}");

        simulator.heal();
        others.iter().for_each(|&other| simulator.unlist(other));
        simulator.run_for(MINUTE_US);
        assert_eq!(degraded_causes(&simulator), [Some(DegradedCause::MissedPod)], "seed {seed}");
    }
}

#[test]
fn a_serving_pod_that_is_deleted_behind_truncated_answers_leaves_its_successors_degraded() {
    for seed in seeds(8) {
        let mut simulator = serving(Settings { nodes: 1, ..with_truncated_answers(seed, true) });
        let successors = Vec::from_iter((0..PODS).map(|_| simulator.join()));
        simulator.partition(&[0]);
        run_until_dropped(&mut simulator, successors[0], 0);
        simulator.run_for(MINUTE_US);
        assert!(successors.iter().all(|&pod| !simulator.nodes[pod].is_ready()), "seed {seed}");

        simulator.remove(0);
        simulator.run_for(2 * MINUTE_US);
        let causes = degraded_causes(&simulator);
        assert!(causes.iter().all(Option::is_some), "seed {seed}: {causes:?}");
    }
}
