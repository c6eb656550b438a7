//! One machine of a group has a mishap: a wrong clock, a revert to a snapshot, or a slow link.
//!
//! The judge is what readers see. No pod but the *victim* ever loses a key, and in the end all pods
//! show exactly what was written.

use super::{HOUR_MS, SECOND_US, Tally, add_counts, draw_event, swarm, swarm_from_env};
use crate::simulator::disks::Disk;
use crate::simulator::{Settings, Simulator, Visible};
use crate::support::sized;
use fastrand::Rng;
use std::collections::BTreeMap;

const VICTIM: usize = 0;

/// So short that a pod is soon isolated, and the proof of deletions is at work.
const SHORT_TOMBSTONE_TTL_US: u64 = 12 * SECOND_US;

/// Enough for each pod to have called each other, and to have saved the result.
const SETTLING_US: u64 = 8 * SECOND_US;

struct Group {
    simulator: Simulator,
    disks: Vec<Disk>,
    draw: Rng,
    tally: Tally,
    written: Visible,
    keys_written: usize,
}

impl Group {
    /// A group that agrees on keys of each kind. The same arguments give the same group.
    fn new(seed: u64, least_nodes: usize, tombstone_ttl_ms: u64) -> Self {
        let mut draw = Rng::with_seed(seed);
        let mut simulator = Simulator::new(Settings {
            seed,
            nodes: draw.usize(least_nodes..=4),
            starts_ready: false,
            tombstone_ttl_ms,
            latency_us: [50, 500, 5_000][draw.usize(..3)],
            ..Settings::default()
        });
        let disks = simulator.attach_disks();
        let mut group = Self {
            simulator,
            disks,
            draw,
            tally: Tally::new(),
            written: Visible::new(),
            keys_written: 0,
        };

        group.run_for(SETTLING_US);
        for node in group.all() {
            group.write_each_kind(node);
        }
        group.run_for(SETTLING_US);
        group
    }

    fn all(&self) -> Vec<usize> {
        self.simulator.live().collect()
    }

    fn happens(&mut self, name: &'static str) -> bool {
        draw_event(&mut self.draw, &mut self.tally, name, 2)
    }

    fn run_for(&mut self, us: u64) {
        self.simulator.run_with_disks(&mut self.disks, us, |_| {});
    }

    fn run_up_to(&mut self, most_us: u64) {
        let us = self.draw.u64(..most_us);
        self.run_for(us);
    }

    fn put(&mut self, node: usize, key: &str, value: &[u8], ttl_ms: Option<u64>) {
        self.simulator.put_for(node, key, value, ttl_ms);
        self.written.insert(key.to_owned(), value.to_vec());
    }

    fn write_new_key(&mut self, node: usize, ttl_ms: Option<u64>) -> String {
        self.keys_written += 1;
        let key = format!("key {}", self.keys_written);
        self.put(node, &key, b"value", ttl_ms);
        key
    }

    fn write_some(&mut self, node: usize) {
        for _ in 0..self.draw.u32(1..20) {
            self.write_new_key(node, None);
        }
    }

    /// A permanent key, a new one with a TTL, and one with a TTL over a permanent value.
    fn write_each_kind(&mut self, node: usize) {
        self.write_new_key(node, None);
        self.write_new_key(node, Some(HOUR_MS));
        let key = self.write_new_key(node, None);
        self.put(node, &key, b"for an hour", Some(HOUR_MS));
    }

    fn reboot(&mut self, node: usize) {
        self.simulator.power_off(node, &mut self.disks[node]);
        self.simulator.power_on(node, &mut self.disks[node]);
    }

    fn draw_clock_error_ms(&mut self) -> i64 {
        let error_ms = (self.draw.u64(2..50) * HOUR_MS) as i64;
        if self.happens("a clock behind") { -error_ms } else { error_ms }
    }

    /// Runs until all pods show what was written, and asserts that they go on doing so.
    fn finish(mut self) -> Tally {
        let differing = |group: &Self| {
            group.simulator.live().find(|&node| group.simulator.visible(node) != group.written)
        };

        let end_us = self.simulator.now_us() + 400 * SECOND_US;
        while let Some(node) = differing(&self) {
            let keys: Vec<_> = self.simulator.visible(node).into_keys().collect();
            assert!(
                self.simulator.now_us() < end_us,
                "node {node} shows {keys:?}; {:?}",
                self.tally
            );
            self.run_for(SECOND_US);
        }
        self.run_for(SETTLING_US);
        assert_eq!(differing(&self), None);
        self.simulator.check_stores();

        let counters = &self.simulator.counters;
        let counts = [
            ("values expired early", counters.expired),
            ("dropped after a revert", counters.dropped_after_isolation),
            ("long transfers", counters.long_transfers),
        ];
        add_counts(&mut self.tally, counts);
        self.tally
    }
}

/// After a power cut, the victim boots first and with a wrong clock.
fn wrong_clock_at_boot(seed: u64) -> Tally {
    let mut group = Group::new(seed, 3, 24 * HOUR_MS);
    let nodes = group.all();
    for &node in &nodes {
        group.simulator.power_off(node, &mut group.disks[node]);
    }

    group.simulator.nodes[VICTIM].wall.ahead_ms = group.draw_clock_error_ms();
    group.simulator.power_on(VICTIM, &mut group.disks[VICTIM]);
    if group.happens("a boot without a network") {
        group.simulator.partition(&[VICTIM]);
    }
    group.run_up_to(90 * SECOND_US);

    if group.happens("the second to boot has lost its files") {
        group.disks[1] = Disk::default();
    }
    for &node in &nodes[1..] {
        group.simulator.power_on(node, &mut group.disks[node]);
        let restored = group.simulator.visible(node);
        group.run_up_to(SETTLING_US);

        let visible = group.simulator.visible(node);
        assert!(restored.keys().all(|key| visible.contains_key(key)), "node {node} has lost keys");
        group.write_each_kind(node);
    }

    group.simulator.heal();
    group.run_up_to(SETTLING_US);
    group.simulator.nodes[VICTIM].wall.ahead_ms = 0;
    if group.happens("a reboot with the right time") {
        group.reboot(VICTIM);
    }
    group.finish()
}

/// The victim's pod is replaced again and again on the same machine, whose clock is wrong.
fn replaced_under_a_wrong_clock(seed: u64) -> Tally {
    let mut group = Group::new(seed, 3, 24 * HOUR_MS);
    let error_ms = group.draw_clock_error_ms();
    group.simulator.nodes[VICTIM].wall.ahead_ms = error_ms;

    // A dead pod's clock only matters to a peer that heard it last, so one replacement rarely
    // tells.
    let mut victim = VICTIM;
    for _ in 0..5 {
        group.run_up_to(60 * SECOND_US);
        victim = group.simulator.replace(victim);
        group.simulator.nodes[victim].wall.ahead_ms = error_ms;
        group.simulator.attach_disk(victim, &mut group.disks);
    }
    group.finish()
}

/// The victim dates two flags in the future. Each write over them then advances their versions by
/// one step, so that the two meet. A list's `ETag` must still name one content.
fn flags_from_the_future(seed: u64) -> Tally {
    const FLAGS: [&str; 2] = ["flags/a", "flags/b"];
    let mut group = Group::new(seed, 3, 24 * HOUR_MS);
    group.simulator.nodes[VICTIM].wall.ahead_ms = HOUR_MS as i64;
    for flag in FLAGS {
        group.put(VICTIM, flag, b"imported", None);
    }
    group.run_for(SETTLING_US);

    let mut steps_by_digest = BTreeMap::new();
    for step in 0..20 {
        let flag = FLAGS[group.draw.usize(..FLAGS.len())];
        group.put(1, flag, &[step], None);

        let wall = group.simulator.nodes[1].wall.coarse_time(group.simulator.now_us());
        let store = &mut group.simulator.nodes[1].store;
        let digest = store.indexed().digest("flags/", wall);
        assert_eq!(steps_by_digest.insert(digest.xor, step), None, "an old ETag at step {step}");

        let [one, other] = FLAGS.map(|flag| store.entry(flag).map(|entry| entry.version));
        add_counts(&mut group.tally, [("two keys of one version", u64::from(one == other))]);
    }
    group.finish()
}

/// The victim is reverted with its memory and its disk, and takes writes before it reaches a peer.
fn reverted(seed: u64) -> Tally {
    let [mut group, mut snapshot] =
        [seed; 2].map(|seed| Group::new(seed, 2, SHORT_TOMBSTONE_TTL_US / 1000));
    let others = group.all().split_off(1);

    // A restarted process vouches for all revisions in its files: see "Isolation" in PROTOCOL.md.
    let reboots = group.happens("a reboot after a revert");
    if !reboots {
        group.write_some(1);
    }
    for _ in 0..group.draw.u32(1..10) {
        group.simulator.put_for(VICTIM, "heartbeat", b"", Some(1_000));
    }
    group.simulator.delete(1, "key 1");
    group.written.remove("key 1");
    group.run_for(2 * SHORT_TOMBSTONE_TTL_US);

    let old_revision = group.simulator.nodes[VICTIM].store.revision();
    group.simulator.kill(VICTIM);
    group.simulator.partition(&[VICTIM]);
    if group.happens("all are cut off during a revert") {
        group.simulator.partition_all();
    }
    group.disks[VICTIM] = snapshot.disks.swap_remove(VICTIM);
    group.simulator.revert(VICTIM, snapshot.simulator);
    if group.happens("a reverted clock is set") {
        group.simulator.nodes[VICTIM].wall.ahead_ms = 0;
    }

    group.write_some(VICTIM);
    for &node in &others {
        group.write_new_key(node, None);
    }
    group.run_for(SETTLING_US);
    let has_passed = group.simulator.nodes[VICTIM].store.revision() >= old_revision;
    add_counts(&mut group.tally, [("counted past the old revision", u64::from(has_passed))]);

    if reboots {
        group.reboot(VICTIM);
    }
    group.simulator.heal();
    group.finish()
}

/// A pod misses the revert, and so knows the victim only at revisions that are then counted again.
/// Later it meets pods that are rejoining with new keys.
fn reverted_while_another_is_away(seed: u64) -> Tally {
    const AWAY: usize = 2;
    let [mut group, mut snapshot] =
        [seed; 2].map(|seed| Group::new(seed, 3, SHORT_TOMBSTONE_TTL_US / 1000));
    for _ in 0..100 {
        group.simulator.put_for(VICTIM, "heartbeat", b"", Some(1_000));
    }
    group.run_for(2 * SHORT_TOMBSTONE_TTL_US);

    group.simulator.partition(&[AWAY]);
    group.simulator.kill(VICTIM);
    group.disks[VICTIM] = snapshot.disks.swap_remove(VICTIM);
    group.simulator.revert(VICTIM, snapshot.simulator);
    group.write_some(1);
    group.run_for(SETTLING_US);

    let victim = &group.simulator.nodes[VICTIM].store;
    let seen = group.simulator.nodes[AWAY].store.proof.version_vector.revision_of(victim.node());
    assert!(seen > Some(victim.revision()), "the victim was last seen at {seen:?}");

    group.simulator.partition_all();
    group.run_for(SHORT_TOMBSTONE_TTL_US);
    if group.happens("a reboot after another's revert") {
        group.reboot(1);
    }
    group.simulator.heal();
    group.finish()
}

/// A large value has to cross the victim's link of 64 to 256 kbit/s, in either direction.
fn slow_link(seed: u64) -> Tally {
    let mut group = Group::new(seed, 2, 24 * HOUR_MS);
    group.simulator.nodes[VICTIM].link_bytes_per_s = Some(group.draw.u64(8_000..=32_000));

    let writer = group.draw.usize(..2);
    let value = vec![b'v'; group.draw.usize(..=1 << 20)];
    group.put(writer, "large", &value, None);
    group.run_up_to(SETTLING_US);
    group.write_each_kind(writer);
    group.finish()
}

fn any_mishap(seed: u64, tally: &mut Tally) {
    let mishap = match Rng::with_seed(!seed).u32(..10) {
        0..3 => wrong_clock_at_boot,
        3 => replaced_under_a_wrong_clock,
        4 => flags_from_the_future,
        5..8 => reverted,
        8 => reverted_while_another_is_away,
        _ => slow_link,
    };
    add_counts(tally, mishap(seed));
}

#[test]
fn readers_lose_nothing_through_a_few_random_mishaps() {
    let tally = swarm("mishaps", 0..sized(50, 300), any_mishap);
    assert!(tally.values().all(|&times| times > 0), "{tally:?}");
}

#[test]
fn a_pod_that_was_killed_soon_after_its_join_does_not_vote_beside_its_replacement() {
    assert_eq!(replaced_under_a_wrong_clock(298_601_118)["a clock behind"], 0);
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_groups_outlives_the_mishaps_of_one_machine() {
    swarm_from_env("mishaps", any_mishap);
}
