//! Groups whose maps are small, and whose pods have short or mixed values of `TOMBSTONE_TTL`.
//!
//! The simulator checks each purge against the settings of the pods. Each *episode* ends with all
//! pods holding exactly the live keys, so that nothing was lost and nothing has come back.

mod churn;
mod rollouts;
mod full_pods;
mod volumes;

use super::{SECOND_US, Tally, add_counts, draw_event, swarm, swarm_from_env};
use crate::simulator::disks::Disk;
use crate::simulator::{Role, Settings, Simulator};
use crate::support::{assert_consistent, sized};
use fastrand::Rng;
use gossip_sidecar::internals::core::store::Limits;
use gossip_sidecar::internals::core::wire::USUAL_TOMBSTONE_TTL_MS;
use std::collections::BTreeSet;
use volumes::Volumes;

const SHORT_TTL_MS: u64 = 12_000;

/// What a key of this swarm counts at most, with a short value or as a tombstone.
const ENTRY_BYTES: u64 = 150;

/// A `ttl` that outlasts every episode, and is shorter than the usual `TOMBSTONE_TTL`.
const LOGIN_TTL_MS: u64 = 8 * 3_600_000;

/// The most payload of an exchange that compares nothing, on a new connection too.
const IDLE_EXCHANGE_BYTES: u64 = 260;

struct Group<'a> {
    simulator: Simulator,
    disks: Vec<Disk>,
    volumes: Volumes,
    draw: Rng,
    tally: &'a mut Tally,
    /// The pods that are in touch with each other.
    pods: Vec<usize>,
    /// The least `MAX_STORE_BYTES` of the pods between two episodes.
    quota: u64,
    live: BTreeSet<String>,
    keys_written: usize,
}

// Running.
impl Group<'_> {
    fn happens(&mut self, name: &'static str, one_in: u32) -> bool {
        draw_event(&mut self.draw, self.tally, name, one_in)
    }

    fn any_pod(&mut self) -> usize {
        self.pods[self.draw.usize(..self.pods.len())]
    }

    fn run_for_ms(&mut self, ms: u64) {
        self.free_volumes_if_due();
        self.simulator.run_with_disks(&mut self.disks, ms * 1000, |_| {});
    }

    #[track_caller]
    fn run_until(&mut self, within_ms: u64, what: &str, is_over: impl Fn(&Self) -> bool) {
        let end_us = self.simulator.now_us() + within_ms * 1000;
        while !is_over(self) {
            assert!(
                self.simulator.now_us() < end_us,
                "never happened: {what}\n{}",
                self.describe()
            );
            self.run_for_ms(100);
        }
    }

    fn describe(&self) -> String {
        let describe = |node: usize| {
            let store = &self.simulator.nodes[node].store;
            let (size, ttl_source) = (store.size(), store.expiry.ttl_source());
            format!("node {node}: {size:?}, full: {}, {ttl_source:?}\n", store.is_full())
        };
        self.simulator.live().map(describe).collect()
    }

    fn do_pods_agree(&self) -> bool {
        let root = |&node: &usize| self.simulator.nodes[node].store.root();
        self.pods.iter().all(|node| root(node) == root(&self.pods[0]))
    }

    #[track_caller]
    fn run_until_pods_agree(&mut self) {
        self.run_until(60_000, "the pods agree", Self::do_pods_agree);
    }

    fn longest_ttl_ms(&self) -> u64 {
        let ttls_ms = self.pods.iter().map(|&node| self.simulator.nodes[node].limits);
        ttls_ms.map(|limits| limits.tombstone_ttl_ms).max().expect("there are pods")
    }

    fn most_tombstones(&self) -> usize {
        let counts =
            self.simulator.live().map(|node| self.simulator.nodes[node].store.tombstones());
        counts.max().expect("there are pods")
    }
}

// Writing.
impl Group<'_> {
    /// Writes a new key, and returns it unless there was no room.
    fn write(&mut self, node: usize, value_bytes: usize, ttl_ms: Option<u64>) -> Option<String> {
        self.keys_written += 1;
        let key = format!("key {}", self.keys_written);
        self.simulator.put_for(node, &key, &vec![b'v'; value_bytes], ttl_ms);

        let pod = &self.simulator.nodes[node];
        if !pod.has_value(&key) {
            return None;
        }

        let max_bytes = pod.limits.max_store_bytes;
        let reserve_bytes = if ttl_ms.is_none() { max_bytes / 16 } else { 0 };
        assert!(pod.store.bytes() <= max_bytes + reserve_bytes, "{key} has used the peers' margin");
        self.live.insert(key.clone());
        Some(key)
    }

    /// Writes a short value, which in one of two cases is a login.
    fn write_short(&mut self, node: usize) -> Option<String> {
        let ttl_ms = self.draw.bool().then_some(LOGIN_TTL_MS);
        self.write(node, 1, ttl_ms)
    }

    /// Writes short values at one pod until its map takes this many bytes, or is full.
    fn fill(&mut self, node: usize, bytes: u64) -> Vec<String> {
        let mut keys = Vec::new();
        while self.simulator.nodes[node].store.bytes() + ENTRY_BYTES <= bytes {
            let Some(key) = self.write_short(node) else { break };
            keys.push(key);
        }
        keys
    }

    fn delete(&mut self, node: usize, keys: &[String]) {
        for key in keys {
            assert!(self.simulator.nodes[node].has_value(key), "node {node} lacks {key}");
            self.simulator.delete(node, key);
            self.live.remove(key);
        }
    }

    /// Asserts that each store counts its entries as the manual says.
    fn check_sizes(&self) {
        self.simulator.live().for_each(|node| assert_consistent(&self.simulator.nodes[node].store));
    }
}

// Pods that come and go.
impl Group<'_> {
    fn set_limits(&mut self, limits: Limits) {
        self.simulator.settings.quota = Some(limits.max_store_bytes);
        self.simulator.settings.tombstone_ttl_ms = limits.tombstone_ttl_ms;
    }

    fn usual_limits(&self) -> Limits {
        Limits { max_store_bytes: self.quota, tombstone_ttl_ms: SHORT_TTL_MS }
    }

    fn join(&mut self, limits: Limits) -> usize {
        self.set_limits(limits);
        let node = self.simulator.join();
        self.attach_volume(node);
        node
    }

    fn power_on(&mut self, node: usize) {
        self.set_limits(self.simulator.nodes[node].limits);
        self.simulator.power_on(node, &mut self.disks[node]);
    }

    fn shut_down(&mut self, node: usize) {
        self.pods.retain(|&pod| pod != node);
        self.simulator.shut_down(node, &mut self.disks[node]);
    }

    /// Stops the old pod as soon as the new pod is ready, as Kubernetes does.
    fn replace(&mut self, old: usize, new: usize) {
        self.run_until(60_000, "the new pod is ready", |group| {
            group.simulator.nodes[new].is_ready()
        });

        let lacking = self.live.iter().find(|key| !self.simulator.nodes[new].has_value(key));
        assert_eq!(lacking, None, "node {new} is ready without a live key\n{}", self.describe());

        self.pods.push(new);
        self.shut_down(old);
    }

    fn roll_out(&mut self, limits: Limits) {
        for old in self.pods.clone() {
            let new = self.join(limits);
            self.replace(old, new);
        }
    }

    /// Starts a guest with the usual `TOMBSTONE_TTL`, or with a shorter one than any pod has.
    fn maybe_start_guest(&mut self) -> Option<usize> {
        if !self.happens("a guest with other settings", 3) {
            return None;
        }

        let ttl_ms = if self.draw.bool() { USUAL_TOMBSTONE_TTL_MS } else { SHORT_TTL_MS / 2 };
        self.set_limits(Limits { max_store_bytes: self.quota, tombstone_ttl_ms: ttl_ms });
        let guest = self.simulator.visit(Role::Guest);
        self.run_until(60_000, "the guest is ready", |group| {
            group.simulator.nodes[guest].is_ready()
        });
        Some(guest)
    }

    fn end_guest(&mut self, guest: Option<usize>) {
        let Some(guest) = guest else { return };
        self.simulator.drain(guest, 5 * SECOND_US);
        self.run_until(10_000, "the guest has left", |group| !group.simulator.nodes[guest].is_up);
    }
}

// Checking.
impl Group<'_> {
    #[track_caller]
    fn check_traffic_is_idle(&mut self) {
        self.run_for_ms(10_000);
        let before = self.simulator.counters.clone();
        self.run_for_ms(40_000);

        let after = &self.simulator.counters;
        let bytes_an_exchange = (after.bytes - before.bytes) / (after.exchanges - before.exchanges);
        assert!(
            bytes_an_exchange <= IDLE_EXCHANGE_BYTES && after.records == before.records,
            "{bytes_an_exchange} bytes an exchange, and {} records\n{}",
            after.records - before.records,
            self.describe()
        );
    }

    /// Asserts that all room returns, and that each node then has exactly the live keys.
    #[track_caller]
    fn check_room_returns(&mut self) {
        // A tombstone that arrives late starts its time anew.
        let within_ms = 2 * self.longest_ttl_ms() + 60_000;
        self.run_until(within_ms, "all tombstones are gone", |group| {
            let is_full = |node: usize| group.simulator.nodes[node].store.is_full();
            group.most_tombstones() == 0
                && group.simulator.is_equal()
                && !group.simulator.live().any(is_full)
        });

        self.simulator.check_stores();
        let keys: BTreeSet<String> = self.simulator.visible(self.pods[0]).into_keys().collect();
        assert_eq!(self.live.difference(&keys).next(), None, "a live key is lost");
        assert_eq!(keys.difference(&self.live).next(), None, "a deleted key is back");
    }
}

fn small_map(seed: u64, tally: &mut Tally) {
    run_episodes(seed, Volumes::default(), tally);
}

fn small_map_on_difficult_volumes(seed: u64, tally: &mut Tally) {
    run_episodes(seed, Volumes::difficult(seed), tally).check_group_survives_power_cut();
}

fn run_episodes(seed: u64, volumes: Volumes, tally: &mut Tally) -> Group<'_> {
    let mut draw = Rng::with_seed(seed);
    let quota = draw.u64(40..=60) * ENTRY_BYTES;
    let simulator = Simulator::new(Settings {
        seed,
        nodes: 1,
        starts_ready: false,
        quota: Some(quota),
        tombstone_ttl_ms: SHORT_TTL_MS,
        latency_us: [50, 500, 5_000][draw.usize(..3)],
        dns_lag_us: [0, SECOND_US][draw.usize(..2)],
        ..Settings::default()
    });

    let mut group = Group {
        simulator,
        disks: Vec::new(),
        volumes,
        draw,
        tally,
        pods: vec![0],
        quota,
        live: BTreeSet::new(),
        keys_written: 0,
    };
    group.attach_volume(0);

    let has_mixed_limits = group.happens("mixed limits", 3);
    let has_mixed_ttls = group.happens("mixed values of TOMBSTONE_TTL", 3);
    for _ in 1..group.draw.usize(2..=4) {
        let max_store_bytes = quota * group.draw.u64(1..=1 + u64::from(has_mixed_limits));
        let tombstone_ttl_ms = SHORT_TTL_MS * group.draw.u64(1..=1 + 2 * u64::from(has_mixed_ttls));
        let node = group.join(Limits { max_store_bytes, tombstone_ttl_ms });
        group.pods.push(node);
    }
    group.run_for_ms(3_000);
    group.fill(0, quota / 3);
    group.run_until_pods_agree();

    let episodes: [fn(&mut Group<'_>); 8] = [
        |group| group.churn(),
        |group| group.flood_with_logins(),
        |group| group.rewrite_codes(),
        |group| group.shorten_ttl(),
        |group| group.roll_back(),
        |group| group.shrink_in_place(),
        |group| group.split_and_fill(),
        |group| group.outgrow_one_pod(),
    ];
    for _ in 0..2 {
        let episode = episodes[group.draw.usize(..episodes.len())];
        episode(&mut group);
        group.check_sizes();
        group.check_room_returns();
    }

    let counters = &group.simulator.counters;
    let counts = [
        ("tombstones purged", counters.tombstones_purged),
        ("dropped on return", counters.dropped_after_isolation),
        ("writes refused", counters.writes_refused),
        ("records refused", counters.refused),
    ];
    add_counts(group.tally, counts);
    group
}

#[test]
fn room_returns_and_nothing_is_lost_in_a_few_random_small_maps() {
    let tally = swarm("small maps", 0..sized(30, 60), small_map);
    for (event, times) in &tally {
        assert!(*times > 0, "{event} did not happen: {tally:?}");
    }
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_small_maps_gets_its_room_back() {
    swarm_from_env("small maps", small_map);
}

#[test]
fn small_maps_on_shared_and_full_volumes_lose_nothing() {
    let tally =
        swarm("small maps on difficult volumes", 0..sized(5, 30), small_map_on_difficult_volumes);
    assert!(tally["saves without room"] > 0, "{tally:?}");
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_small_maps_tolerates_shared_and_full_volumes() {
    swarm_from_env("small maps on difficult volumes", small_map_on_difficult_volumes);
}
