//! How fast a write reaches everyone, and at what cost, held to budgets.

use super::SECOND_US;
use crate::simulator::addresses::to_address;
use crate::simulator::{Settings, Simulator, View};
use crate::support::sized;

/// What one write took and cost.
struct Cost {
    seconds: f64,
    exchanges_a_node: f64,
}

/// Long enough for all nodes to have met, if DNS shows each of them all others.
const WARM_UP_S: u64 = 4;

/// A cluster that has run for a while, and has spread one write.
fn warmed_up(settings: Settings, warm_up_s: u64) -> Simulator {
    // `measure_write` subtracts the periodic rounds, so their rate must be constant.
    let mut simulator = Simulator::new(Settings { rests: false, ..settings });

    // Once all have looked up their peers, a first write opens the links of its tree.
    simulator.run_for(SECOND_US);
    simulator.put(0, "older", b"something");
    simulator.run_for(warm_up_s * SECOND_US);

    let is_equal = simulator.run_until_equal(60 * SECOND_US);
    assert!(is_equal || simulator.settings.writes_a_second > 0.0);

    simulator.run_for(2 * SECOND_US);
    simulator
}

fn measure_write(simulator: &mut Simulator) -> Cost {
    let written_us = simulator.now_us();
    let calls_before = simulator.counters.calls;
    simulator.put_and_watch(0, "news");

    let living = simulator.live().count();
    let end_us = written_us + 60 * SECOND_US;
    simulator.run_while(end_us, |simulator| simulator.learned_at_us.len() < living);
    assert_eq!(simulator.learned_at_us.len(), living, "not everyone has learned of the write");
    let seconds = (simulator.now_us() - written_us) as f64 / 1e6;

    // The cost is the exchanges of four seconds, less the rounds that would have run anyway.
    let end_us = written_us + 4 * SECOND_US;
    simulator.run_for(end_us.saturating_sub(simulator.now_us()));
    let took_us = simulator.now_us() - written_us;
    let idle_calls = living as f64 * took_us as f64 / (1e3 * simulator.settings.interval_ms as f64);
    let calls = (simulator.counters.calls - calls_before) as f64 - idle_calls;

    Cost { seconds, exchanges_a_node: calls / living as f64 }
}

/// The time of the slowest of some runs, and their mean number of exchanges. `before_write` may
/// inject a fault.
fn slowest(settings: &Settings, warm_up_s: u64, before_write: impl Fn(&mut Simulator)) -> Cost {
    // Over long distances the times vary more, so the mean needs more runs.
    let is_distant = settings.latency_us > Settings::default().latency_us;
    let runs = if is_distant { sized(10, 40) } else { sized(1, 5) };
    let mut overall = Cost { seconds: 0.0, exchanges_a_node: 0.0 };
    for seed in 0..runs {
        let settings = Settings { seed, ..settings.clone() };
        let mut simulator = warmed_up(settings, warm_up_s);
        before_write(&mut simulator);
        let cost = measure_write(&mut simulator);

        println!("seed {seed}: {} s, {} exchanges a node", cost.seconds, cost.exchanges_a_node);
        overall.seconds = overall.seconds.max(cost.seconds);
        overall.exchanges_a_node += cost.exchanges_a_node / runs as f64;
    }
    overall
}

fn hundred_nodes() -> Settings {
    Settings { nodes: 100, ..Settings::default() }
}

#[test]
fn a_write_reaches_a_hundred_nodes_in_15_ms_by_about_two_exchanges_a_node() {
    let cost = slowest(&hundred_nodes(), WARM_UP_S, |_| {});
    assert!(cost.seconds < 0.015, "{} s", cost.seconds);
    assert!(cost.exchanges_a_node < 2.1, "{} exchanges", cost.exchanges_a_node);
}

#[test]
fn a_trickle_of_writes_waits_for_nothing() {
    let settings = Settings { nodes: 12, ..Settings::default() };
    let alone = slowest(&settings, WARM_UP_S, |_| {}).seconds;

    for writes_a_second in [10.0, 100.0] {
        let settings = Settings { writes_a_second, ..settings.clone() };
        let seconds = slowest(&settings, WARM_UP_S, |_| {}).seconds;
        assert!(seconds < 2.0 * alone, "{seconds} s, {alone} s without load");
    }
}

#[test]
fn dead_addresses_delay_nobody_by_a_timeout() {
    let cost = slowest(&hundred_nodes(), WARM_UP_S, |simulator| simulator.kill_share(0.1, 0));
    assert!(cost.seconds < 0.2, "{} s", cost.seconds);
}

#[test]
fn shuffled_answers_of_48_addresses_add_up_to_all() {
    let settings = Settings { view: View::Drawn(48), ..hundred_nodes() };
    let cost = slowest(&settings, 30, |simulator| {
        for node in &simulator.nodes {
            assert_eq!((0..100).filter(|&peer| node.lists(to_address(peer))).count(), 99);
        }

        // The first write came before the answers had added up, and opened another tree's links.
        simulator.put(0, "older", b"something else");
        simulator.run_for(2 * SECOND_US);
    });
    assert!(cost.seconds < 0.015, "{} s", cost.seconds);
}

#[test]
fn long_ways_are_not_added_up() {
    let settings = Settings { nodes: 25, latency_us: 100_000, ..Settings::default() };
    let cost = slowest(&settings, 20, |_| {});
    assert!(cost.seconds < 1.0, "{} s", cost.seconds);
    assert!(cost.exchanges_a_node <= 2.0, "{} exchanges", cost.exchanges_a_node);
}

#[test]
fn a_storm_of_writes_does_not_swamp_slow_processors() {
    for (step_us, budget_us) in [(20, 12_000), (600, 40_000)] {
        let settings = Settings { nodes: 12, latency_us: 100, step_us, ..Settings::default() };
        let mut simulator = Simulator::new(settings);
        simulator.run_for(2 * SECOND_US);

        simulator.settings.writes_a_second = 1_000.0;
        simulator.settings.deletes = 0.0;
        simulator.start_writing();
        simulator.run_for(SECOND_US);

        for index in 0..24 {
            simulator.put_and_watch(index % 12, &format!("news {index}"));
            simulator.run_for(budget_us);
            assert_eq!(simulator.learned_at_us.len(), 12, "steps of {step_us} µs, write {index}");
        }

        assert!(simulator.counters.writes > 1_000);
    }
}
