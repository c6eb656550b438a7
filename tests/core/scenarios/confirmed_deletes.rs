//! A DELETE with `replicas` at a node that the key has not reached. The simulator itself checks
//! that each confirmed DELETE wins; these scenarios bring about the cases in which one could lose.

use super::{HOUR_MS, SECOND_US, Tally, add_counts, settle, swarm, swarm_from_env};
use crate::simulator::{Role, Settings, Simulator, Trouble};
use crate::support::seeds;
use fastrand::Rng;
use gossip_sidecar::internals::core::gossip::ReplicaCount::{All, AtLeast, Ready};
use gossip_sidecar::internals::core::gossip::{Deletion, Members};
use gossip_sidecar::internals::core::store::{Limits, Store, UNOBSERVED, WallTime};

const KEY: &str = "login";

/// Three ready nodes that call each other only for a reason, so that a write stays where it is.
fn quiet(settings: Settings) -> Simulator {
    println!("seed {}", settings.seed);
    let mut simulator = Simulator::new(Settings { interval_ms: HOUR_MS, eager: false, ..settings });
    simulator.run_for(HOUR_MS * 1_000 + 10 * SECOND_US);
    simulator
}

fn with_seed(seed: u64) -> Settings {
    Settings { seed, ..Settings::default() }
}

/// How many DELETEs were confirmed, how many were not, and how many have removed a late key.
fn outcomes(simulator: &Simulator) -> [u64; 3] {
    let counters = &simulator.counters;
    [counters.deletes_confirmed, counters.deletes_unconfirmed, counters.deletes_of_late_keys]
}

fn is_anywhere(simulator: &Simulator) -> bool {
    simulator.live().any(|node| simulator.nodes[node].has_value(KEY))
}

#[test]
fn a_key_that_has_not_arrived_is_fetched_and_deleted() {
    for seed in seeds(10) {
        for replicas in [AtLeast(2), Ready, All] {
            let mut simulator = quiet(with_seed(seed));
            simulator.put(1, KEY, b"value");
            simulator.delete_with_replicas(0, KEY, replicas);
            simulator.run_for(SECOND_US);

            assert_eq!(outcomes(&simulator), [1, 0, 1]);
            assert!(!is_anywhere(&simulator));
        }
    }
}

#[test]
fn a_guest_fetches_the_key_too() {
    for seed in seeds(10) {
        let mut simulator = quiet(with_seed(seed));
        let guest = simulator.visit(Role::Guest);
        simulator.run_for(10 * SECOND_US);

        simulator.put(1, KEY, b"value");
        simulator.delete_with_replicas(guest, KEY, All);
        simulator.run_for(SECOND_US);
        assert_eq!(outcomes(&simulator), [1, 0, 1]);
    }
}

/// Each DELETE begins while the calls for earlier ones are under way, whose answers are too old
/// for it.
#[test]
fn concurrent_deletes_share_calls_and_wait_for_no_timer() {
    const DELETES: u64 = 200;

    for seed in seeds(10) {
        let mut simulator = quiet(with_seed(seed));
        let calls_before = simulator.counters.calls;
        for number in 0..DELETES {
            let key = format!("login {number}");
            if number % 10 == 0 {
                simulator.put(1, &key, b"value");
            }
            simulator.delete_with_replicas(0, &key, All);
            simulator.run_for(50);
        }
        simulator.run_for(SECOND_US);

        assert_eq!(outcomes(&simulator), [DELETES, 0, DELETES / 10]);
        let calls = simulator.counters.calls - calls_before;
        assert!(calls < DELETES / 4, "{calls} calls");
        let longest_us = simulator.counters.longest_confirmation_us;
        assert!(longest_us < 50_000, "a DELETE waited for {longest_us} µs");
    }
}

#[test]
fn each_delete_of_a_key_that_nobody_has_asks_anew_and_leaves_its_tombstone_everywhere() {
    for seed in seeds(10) {
        let mut simulator = quiet(with_seed(seed));
        for _ in 0..5 {
            simulator.delete_with_replicas(0, KEY, All);
            simulator.run_for(100);
        }
        simulator.run_for(SECOND_US);

        assert_eq!(outcomes(&simulator), [5, 0, 0]);
        assert!(simulator.counters.longest_confirmation_us < 50_000, "a DELETE waited for a timer");
        assert!(simulator.nodes.iter().all(|process| process.store.tombstones() == 1));
    }
}

#[test]
fn a_node_that_is_cut_off_confirms_nothing() {
    for seed in seeds(10) {
        let mut simulator = quiet(with_seed(seed));
        simulator.delete_with_replicas(0, "absent", All);
        simulator.run_for(SECOND_US);

        simulator.partition(&[0]);
        simulator.put(1, KEY, b"value");
        simulator.delete_with_replicas(0, KEY, All);
        simulator.run_for(30 * SECOND_US);
        assert_eq!(outcomes(&simulator), [1, 1, 0]);
    }
}

#[test]
fn a_key_that_has_arrived_is_deleted_although_a_replica_is_dead() {
    for seed in seeds(10) {
        let mut simulator = quiet(with_seed(seed));
        simulator.kill(2);
        simulator.put(1, KEY, b"value");
        simulator.delete_with_replicas(0, KEY, All);
        simulator.run_for(30 * SECOND_US);

        assert_eq!(outcomes(&simulator), [0, 1, 1]);
        assert!(!is_anywhere(&simulator));
    }
}

#[test]
fn a_value_that_is_newer_than_our_tombstone_is_deleted() {
    for seed in seeds(10) {
        let mut simulator = quiet(with_seed(seed));
        simulator.put(0, KEY, b"first");
        simulator.delete_with_replicas(0, KEY, All);
        simulator.run_for(SECOND_US);

        simulator.put(1, KEY, b"second");
        simulator.delete_with_replicas(0, KEY, All);
        simulator.run_for(SECOND_US);
        assert_eq!(outcomes(&simulator), [2, 0, 1]);
    }
}

/// Node 0 gets the tombstone from node 1, and may have compared with node 2 before.
#[test]
fn a_tombstone_that_arrives_must_reach_the_replicas_too() {
    for seed in seeds(20) {
        let mut simulator = quiet(with_seed(seed));
        simulator.cut_between(&[0], &[1, 2]);
        simulator.put(1, KEY, b"value");
        simulator.await_replicas(1, KEY, AtLeast(1));
        simulator.run_for(10 * SECOND_US);
        assert!(simulator.nodes[2].has_value(KEY) && !simulator.nodes[0].has_value(KEY));

        simulator.heal();
        simulator.delete(1, KEY);
        simulator.delete_with_replicas(0, KEY, All);
        simulator.run_for(10 * SECOND_US);
        assert_eq!(simulator.counters.deletes_confirmed, 1);
    }
}

#[test]
fn a_write_that_follows_the_deletion_survives_the_wait() {
    let mut simulator = quiet(with_seed(0));
    simulator.partition(&[0]);
    simulator.put(0, KEY, b"first");
    simulator.delete_with_replicas(0, KEY, All);
    simulator.put(0, KEY, b"second");
    simulator.run_for(3 * SECOND_US);

    simulator.heal();
    simulator.run_for(10 * SECOND_US);
    assert_eq!(outcomes(&simulator), [1, 0, 0]);
    assert!(simulator.nodes.iter().all(|process| process.has_value(KEY)));
}

#[test]
fn of_several_keys_each_is_deleted_only_once() {
    let mut store = Store::new(1, 1, Limits { max_store_bytes: 1_000, tombstone_ttl_ms: HOUR_MS });
    let members = Members::default();
    let keys = ["present", "late"].map(String::from);
    let mut deletion = Deletion::new(&keys, usize::MAX, AtLeast(1), &members, true);

    for key in ["present", "present", "late"] {
        let _ = store.put(key, Vec::new(), None, WallTime::from_unix_ms(1));
        assert_eq!(
            deletion.advance(&keys, &mut store, &members, WallTime::from_unix_ms(1), 0, UNOBSERVED),
            Ok(false)
        );
    }
    assert_eq!((deletion.deleted(), deletion.missing()), (2, 0));
    assert!(store.has_stored_value("present", WallTime::from_unix_ms(1)));
}

/// The peers confirm all that the full node has, while it refuses the key.
#[test]
fn a_full_node_cannot_fetch_but_can_be_fetched_from() {
    for seed in seeds(10) {
        let mut simulator = quiet(Settings { quota_of_first: Some(1_000), ..with_seed(seed) });
        simulator.put(1, KEY, &[0; 100_000]);
        simulator.delete_with_replicas(0, KEY, All);
        simulator.run_for(30 * SECOND_US);
        assert!(simulator.counters.refused > 0);
        assert_eq!(outcomes(&simulator), [0, 1, 0]);

        // The full node gives its entries, but confirms no tombstone, as it confirms no write.
        simulator.delete_with_replicas(1, "absent", All);
        simulator.run_for(30 * SECOND_US);
        assert!(simulator.nodes[1].store.entry("absent").is_some());
        assert_eq!(outcomes(&simulator), [0, 2, 0]);

        // A key that the full node has needs no fetch.
        simulator.put(0, "present", b"value");
        simulator.delete_with_replicas(0, "present", All);
        simulator.run_for(SECOND_US);
        assert_eq!(outcomes(&simulator), [1, 2, 0]);
    }
}

/// A node that was away withholds its old values until its peers have given their deletion reports.
#[test]
fn a_replica_that_withholds_the_key_does_not_count() {
    const TOMBSTONE_TTL_MS: u64 = 20_000;

    for seed in seeds(10) {
        println!("seed {seed}");
        let settings = Settings { tombstone_ttl_ms: TOMBSTONE_TTL_MS, ..with_seed(seed) };
        let mut simulator = Simulator::new(settings);
        simulator.run_for(5 * SECOND_US);

        // Node 2 passes the key to node 1, which loses it while node 2 is away.
        simulator.partition(&[0]);
        simulator.put(2, KEY, b"value");
        simulator.await_replicas(2, KEY, AtLeast(1));
        simulator.run_for(SECOND_US);
        simulator.restart(1, SECOND_US);
        simulator.heal();
        simulator.partition(&[2]);
        simulator.run_for(2 * TOMBSTONE_TTL_MS * 1_000);

        // Only the calls of node 2 fail now, so it answers but gets no deletion report.
        simulator.put(2, "new", b"value");
        simulator.heal();
        simulator.partition_one_way(&[2]);
        let end_us = simulator.now_us() + 30 * SECOND_US;
        simulator.run_while(end_us, |cluster| !cluster.nodes[0].has_value("new"));
        assert!(simulator.nodes[0].has_value("new") && !simulator.nodes[0].has_value(KEY));

        simulator.delete_with_replicas(0, KEY, All);
        simulator.run_for(19 * SECOND_US);
        assert_eq!(outcomes(&simulator), [1, 0, 1]);
        assert!(!is_anywhere(&simulator));
    }
}

/// A load balancer sends each PUT to one node and its DELETE to another, while pods are rolled
/// out, killed, frozen and partitioned.
fn logouts(seed: u64, tally: &mut Tally) {
    let mut draw = Rng::with_seed(seed);
    let mut simulator = Simulator::new(draw_settings(seed, &mut draw));

    for _ in 0..150 {
        let key = format!("login {}", draw.u32(..30));
        if let Some(node) = simulator.draw_running(&mut draw) {
            let ttl_ms = draw.bool().then(|| draw.u64(100..60_000));
            simulator.put_for(node, &key, b"value", ttl_ms);
        }
        simulator.run_for(draw.u64(1..2 * simulator.settings.latency_us));

        if let Some(node) = simulator.draw_running(&mut draw) {
            let replicas = Simulator::REPLICA_COUNTS[draw.usize(..Simulator::REPLICA_COUNTS.len())];
            simulator.delete_with_replicas(node, &key, replicas);
        }
        simulator.run_for(draw.u64(1..SECOND_US / 2));
    }

    simulator.end_trouble();
    simulator.run_for(30 * SECOND_US);
    settle(&mut simulator, 120 * SECOND_US);

    let counters = &simulator.counters;
    let counts = [
        ("confirmed", counters.deletes_confirmed),
        ("unconfirmed", counters.deletes_unconfirmed),
        ("late keys removed", counters.deletes_of_late_keys),
        ("records postponed", counters.records_postponed),
        ("partitions", counters.partitions),
        ("drained", counters.drained),
    ];
    add_counts(tally, counts);
}

fn draw_settings(seed: u64, draw: &mut Rng) -> Settings {
    Settings {
        seed,
        nodes: draw.usize(2..=5),
        has_ready_service: draw.bool(),
        starts_ready: false,
        tombstone_ttl_ms: 20_000,
        latency_us: [500, 5_000, 20_000][draw.usize(..3)],
        fail: if draw.bool() { 0.1 * draw.f64() } else { 0.0 },
        silent: 0.2,
        dns_lag_us: draw.u64(..3 * SECOND_US),
        two_addresses: draw.u32(..4) == 0,
        trouble: Some(Trouble {
            every_us: draw.u64(SECOND_US..6 * SECOND_US),
            longest_us: draw.u64(4 * SECOND_US..30 * SECOND_US),
            calm_us: 0,
            drain_us: 5 * SECOND_US,
            clock_ms: 0,
            survivors: draw.usize(1..3),
        }),
        ..Settings::default()
    }
}

#[test]
fn confirmed_deletes_win_in_a_few_troubled_clusters() {
    let tally = swarm("logouts", seeds(30), logouts);
    println!("{tally:#?}");
    assert!(tally["late keys removed"] > 0 && tally["unconfirmed"] > 0);
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn confirmed_deletes_win_in_a_swarm_of_troubled_clusters() {
    swarm_from_env("logouts", logouts);
}
