//! Deletions of keys that a node lacks: they hold against what turns up later, and cost no write
//! its room.

use super::{SECOND_US, Tally, add_counts, settle, swarm, swarm_from_env};
use crate::simulator::{Settings, Simulator, Trouble};
use crate::support::seeds;
use fastrand::Rng;
use gossip_sidecar::internals::core::gossip::ReplicaCount::Ready;
use gossip_sidecar::internals::core::store::{SHARDS, Sentinel, Store, cost_of};

const KEY: &str = "login";
const QUOTA: u64 = 32 * 1024;
const SHARE: u64 = QUOTA / 16;

fn started(settings: Settings) -> Simulator {
    let mut simulator = Simulator::new(Settings { quota: Some(QUOTA), ..settings });
    simulator.run_for(2 * SECOND_US);
    simulator
}

fn is_anywhere(simulator: &Simulator, key: &str) -> bool {
    simulator.live().any(|node| simulator.nodes[node].has_value(key))
}

fn blind_bytes(store: &Store) -> u64 {
    let entries = (0..SHARDS).flat_map(|shard| store.entries(shard));
    entries.filter(|entry| entry.is_blind()).map(|entry| entry.cost()).sum()
}

/// Writes keys with a TTL at node 0 until one is refused, and returns how many it has taken.
fn fill(simulator: &mut Simulator, folder: &str, ttl_ms: u64) -> usize {
    let refused_before = simulator.counters.writes_refused;
    let is_refused = |number: &usize| {
        simulator.put_for(0, &format!("{folder}/{number:04}"), b"value", Some(ttl_ms));
        simulator.counters.writes_refused > refused_before
    };
    (0..).find(is_refused).expect("the map has a limit")
}

#[test]
fn a_deletion_beats_an_earlier_write_that_the_node_has_missed_whatever_it_knew_of_the_key() {
    let pasts: [fn(&mut Simulator); 4] = [
        |_| {},
        |simulator| simulator.delete(0, KEY),
        |simulator| simulator.put_for(0, KEY, b"expires", Some(1)),
        |simulator| {
            simulator.put(0, KEY, b"is deleted");
            simulator.delete(0, KEY);
        },
    ];

    for (number, past) in pasts.into_iter().enumerate() {
        let mut simulator = started(Settings::default());
        past(&mut simulator);
        simulator.run_for(SECOND_US);

        simulator.partition(&[0]);
        simulator.put(1, KEY, b"value");
        simulator.run_for(SECOND_US);
        simulator.delete(0, KEY);

        simulator.heal();
        assert!(simulator.run_until_equal(30 * SECOND_US));
        assert!(!is_anywhere(&simulator, KEY), "past {number}");
    }
}

#[test]
fn neither_logouts_nor_a_full_map_use_up_the_share() {
    let mut simulator = started(Settings::default());
    let logins = fill(&mut simulator, "logins", 3_600_000);
    for number in 0..logins {
        simulator.delete(0, &format!("logins/{number:04}"));
    }
    fill(&mut simulator, "others", 3_600_000);

    simulator.delete_with_replicas(0, KEY, Ready);
    simulator.run_for(SECOND_US);
    assert_eq!(
        (simulator.counters.deletes_confirmed, simulator.counters.deletes_forgotten),
        (1, 0)
    );
    assert!(!simulator.backfill(2, KEY, b"from the backup"));
}

#[test]
fn junk_takes_no_room_and_every_node_hears_that_some_was_forgotten() {
    let [mut clean, mut flooded] = [(); 2].map(|()| started(Settings::default()));
    for number in 0..100 {
        flooded.delete(0, &format!("junk {number}"));
    }
    assert!((1..100).contains(&flooded.counters.deletes_forgotten));
    assert_eq!(fill(&mut flooded, "logins", 60_000), fill(&mut clean, "logins", 60_000));

    assert!(flooded.run_until_equal(30 * SECOND_US));
    assert!(flooded.nodes.iter().all(|process| process.store.has_sentinel(Sentinel::Forgotten)));
    assert!(clean.nodes.iter().all(|process| !process.store.has_sentinel(Sentinel::Forgotten)));
}

#[test]
fn keys_that_are_cleared_before_their_first_write_leave_nothing_when_they_expire() {
    let mut simulator = started(Settings::default());
    for number in 0..100 {
        let key = format!("code {number}");
        simulator.delete(number % 3, &key);
        simulator.run_for(10_000);
        simulator.put_for(0, &key, b"value", Some(1_000));
    }

    simulator.run_for(20 * SECOND_US);
    assert_eq!(simulator.counters.blind_tombstones, 100);
    assert!(simulator.nodes.iter().all(|process| process.store.root().count == 0));
}

/// Logins fill the map, users log out at any node, and junk arrives, while pods are rolled out,
/// killed, frozen and partitioned.
fn busy_map(seed: u64, tally: &mut Tally) {
    let mut draw = Rng::with_seed(seed);
    let trouble = Trouble {
        every_us: draw.u64(2 * SECOND_US..6 * SECOND_US),
        longest_us: 8 * SECOND_US,
        calm_us: 0,
        drain_us: 5 * SECOND_US,
        clock_ms: 0,
        survivors: 1,
    };
    let mut simulator = started(Settings {
        seed,
        nodes: draw.usize(2..=4),
        has_ready_service: draw.bool(),
        starts_ready: false,
        tombstone_ttl_ms: 60_000,
        fail: if draw.bool() { 0.05 } else { 0.0 },
        trouble: Some(trouble),
        ..Settings::default()
    });

    for _ in 0..400 {
        simulator.run_for(draw.u64(1..SECOND_US / 5));
        let Some(node) = simulator.draw_running(&mut draw) else { continue };

        let login = format!("login {}", draw.u32(..150));
        match draw.u32(..10) {
            0 => simulator.delete_with_replicas(node, &login, Ready),
            1 => simulator.delete(node, &login),
            2 => simulator.delete(node, &format!("junk {}", draw.u32(..))),
            _ => log_in(&mut simulator, node, &login, draw.u64(1_000..50_000)),
        }
    }

    simulator.end_trouble();
    simulator.run_for(30 * SECOND_US);
    settle(&mut simulator, 120 * SECOND_US);

    let counters = &simulator.counters;
    let counts = [
        ("blind tombstones", counters.blind_tombstones),
        ("forgotten", counters.deletes_forgotten),
        ("confirmed", counters.deletes_confirmed),
        ("writes refused", counters.writes_refused),
        ("partitions", counters.partitions),
        ("drained", counters.drained),
    ];
    add_counts(tally, counts);
}

/// Asserts that the login is refused only if it would not fit without the share either.
fn log_in(simulator: &mut Simulator, node: usize, key: &str, ttl_ms: u64) {
    const VALUE: [u8; 300] = [0; 300];

    let refused_before = simulator.counters.writes_refused;
    simulator.put_for(node, key, &VALUE, Some(ttl_ms));
    if simulator.counters.writes_refused > refused_before {
        let store = &simulator.nodes[node].store;
        let other_bytes = store.bytes() - blind_bytes(store).min(SHARE);
        assert!(other_bytes + cost_of(key.len(), VALUE.len(), true) > QUOTA, "node {node}");
    }
}

#[test]
fn a_few_busy_maps_converge_beside_deletions_of_absent_keys() {
    let tally = swarm("busy maps", seeds(10), busy_map);
    assert!(tally.values().all(|&count| count > 0), "{tally:?}");
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_busy_maps_converges_beside_deletions_of_absent_keys() {
    swarm_from_env("busy maps", busy_map);
}
