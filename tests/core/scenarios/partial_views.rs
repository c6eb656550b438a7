//! Clusters in which DNS shows each node only some of the others.

use super::SECOND_US;
use crate::simulator::{Settings, Simulator, View};

const WRITES: usize = 20;
const MEDIAN: usize = WRITES / 2;
const SLOWEST: usize = WRITES - 1;
const SECOND_SLOWEST: usize = WRITES - 2;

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
