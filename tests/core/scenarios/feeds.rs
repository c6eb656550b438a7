//! Clusters whose change feeds have clients. Whatever happens to the nodes, a client that applies
//! all events ends up with the map.

use super::{MINUTE_MS, SECOND_US, Tally, add_counts, settle, swarm, swarm_from_env};
use crate::simulator::{Chaos, Settings, Simulator};
use crate::support::{seeds, sized};

/// The keys are `key 0`, `key 1` and so on. Long keys have more spaces before the number.
const PREFIXES: [&str; 3] = ["", "key 1", "key  "];

/// With keys this long a node remembers only about a dozen changes, so that clients fall behind.
const LONG_KEY_BYTES: usize = 20_000;

/// Runs a small cluster, every parameter of which follows from the seed. Its clients lose their
/// connections and resume, sometimes with a process that has replaced the earlier one. Whenever a
/// client has received all events, it must have what its node would return.
fn small_cluster(seed: u64, tally: &mut Tally) {
    let mut draw = fastrand::Rng::with_seed(seed);
    let has_long_keys = draw.bool();
    let mut simulator = Simulator::new(Settings {
        seed,
        nodes: draw.usize(2..=4),
        fail: if draw.bool() { 0.3 * draw.f64() } else { 0.0 },
        silent: 0.3,
        deletes: 0.5 * draw.f64(),
        expiring: draw.f64(),
        ttl_ms: (1, 5_000),
        writes_a_second: 2.0 + draw.f64() * 30.0,
        keys: draw.u32(2..40),
        key_bytes: if has_long_keys { LONG_KEY_BYTES } else { 0 },
        write_between_steps: 0.01 * draw.f64(),
        chaos: Some(Chaos {
            every_us: draw.u64(SECOND_US / 10..SECOND_US),
            survivors: 0.5,
            jump_ms: 5 * MINUTE_MS,
        }),
        ..Settings::default()
    });

    for _ in 0..5 {
        simulator.subscribe(&PREFIXES);
        simulator.run_for(draw.u64(SECOND_US..3 * SECOND_US));
        simulator.check_feeds();
    }

    settle(&mut simulator, 180 * SECOND_US);
    simulator.check_feeds();
    simulator.check_stores();
    tally_events(&simulator, tally);
}

fn tally_events(simulator: &Simulator, tally: &mut Tally) {
    let counters = &simulator.counters;
    let feeds = &counters.feeds;

    for (name, count) in [
        ("resets", feeds.resets),
        ("behind what is remembered, or at another process", feeds.behind),
        ("resumes", feeds.resumes),
        ("cut off in the state", feeds.cut_off_in_state),
        ("puts", feeds.puts),
        ("deletes", feeds.deletes),
        ("expiries", feeds.expiries),
        ("comparisons", feeds.checks),
        ("partitions", counters.partitions as usize),
        ("one-way partitions", counters.one_way_partitions as usize),
        ("unreachable", counters.unreachable as usize),
        ("restarts", counters.restarts as usize),
        ("replacements", counters.replacements as usize),
    ] {
        add_counts(tally, [(name, count as u64)]);
    }
}

#[test]
fn whoever_follows_a_feed_has_the_map_in_spite_of_partitions_and_restarts() {
    let tally = swarm("feeds", seeds(sized(48, 160)), small_cluster);
    println!("{tally:#?}");
    assert!(tally.values().all(|count| *count >= 10), "{tally:?}");
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_clusters_whose_feeds_have_clients() {
    swarm_from_env("feeds", small_cluster);
}
