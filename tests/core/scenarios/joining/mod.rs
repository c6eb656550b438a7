//! Groups that change behind a DNS cache: a pod joins before it serves, and pods that are gone hold
//! nobody up.

mod excuses;
mod group;
mod cases;

use super::serving_pods::{CACHE_US, DRAIN_US};
use super::{SECOND_US, Tally, swarm, swarm_from_env};
use crate::simulator::{Role, Settings};
use crate::support::{seeds, sized};
use fastrand::Rng;
use group::{DEAD_BUT_READY_US, Group, usual_settings};

/// Changes a group a few times, while clients write with `replicas=ready`. But for the
/// [`excuses`], it requires:
///
/// - When a write is confirmed, every ready pod has it.
/// - When a pod turns ready, it has every write that was confirmed before.
/// - No write gets 504, and no drain runs out of time.
/// - After a reboot without the control plane, the pods serve once the DNS cache has expired.
fn changing_group(seed: u64, tally: &mut Tally) {
    let mut draw = Rng::with_seed(!seed);
    let most_pods = match draw.u32(..25) {
        0 => 24,
        1..9 => 2,
        _ => 6,
    };
    let latency_us = [100, 500, 2_000][draw.usize(..3)];

    let mut group = Group::new(Settings {
        latency_us,
        recording_us: [0, latency_us, 10 * latency_us][draw.usize(..3)],
        dns_cache_us: [0, 5 * SECOND_US, CACHE_US, CACHE_US][draw.usize(..4)],
        dns_lag_us: draw.u64(..2 * SECOND_US),
        dns_servers: draw.usize(1..=2),
        ..usual_settings(seed, draw.usize(1..=most_pods))
    });
    group.to_reuse = draw.bool().then(Vec::new);
    group.run_for(draw.u64(..CACHE_US));

    for _ in 0..4 {
        group.count("changes to one replica", group.ready.len() == 1);
        group.count("changes to two replicas", group.ready.len() == 2);
        match draw.u32(..14) {
            0..4 => roll_out(&mut group),
            4..9 => scale(&mut group, draw.usize(1..=most_pods)),
            9..11 => run_job(&mut group),
            11 => group.start_pod_and_lose_a_packet(),
            // Each starting pod calls all others five times a second, which is slow to simulate.
            12 if group.ready.len() <= 6 => group.reboot_offline(),
            _ => lose_a_pod(&mut group),
        }
        group.serve_for(draw.u64(..8 * SECOND_US));
    }

    if group.ready.len() <= 2 && draw.bool() && !group.has_booted_beside_dead_pod {
        run_jobs_beside_a_dead_pod(&mut group);
    }
    group.finish(tally);
}

/// Replaces all pods, with any `maxSurge`, and with or without `maxUnavailable`.
fn roll_out(group: &mut Group) {
    let old = group.ready.clone();
    let surge = group.draw.usize(1..=old.len());
    let stops_one_first = old.len() > 2 && group.draw.bool();
    group.count("rollouts", true);

    for batch in old.chunks(surge) {
        let (before, after) = batch.split_at(usize::from(stops_one_first));
        before.iter().for_each(|&pod| group.terminate(pod));
        group.start_pods(batch.len());

        let application_start_us = group.draw.u64(SECOND_US / 10..2 * SECOND_US);
        group.serve_for(application_start_us);
        after.iter().for_each(|&pod| group.terminate(pod));

        let pause_us = group.draw.u64(..SECOND_US);
        group.serve_for(pause_us);
    }
}

fn scale(group: &mut Group, replicas: usize) {
    group.count("scalings out", replicas > group.ready.len());
    group.count("scalings in", replicas < group.ready.len());

    group.start_pods(replicas.saturating_sub(group.ready.len()));
    while group.ready.len() > replicas {
        let pod = group.ready[group.draw.usize(..group.ready.len())];
        group.terminate(pod);
    }
}

/// A Job comes and is killed. With `MY_POD_IP` and without `GUEST`, it looks like a new pod.
fn run_job(group: &mut Group) {
    let role = [Role::Guest, Role::ReplicaJob, Role::Pod][group.draw.usize(..3)];
    let pods: Vec<usize> = group.simulator.live().collect();
    let job = group.simulator.visit(role);
    group.count("guests", role == Role::Guest);
    group.count("Jobs that look like pods", role == Role::Pod);

    let drops_calls = group.draw.bool();
    if drops_calls {
        group.simulator.partition_one_way(&pods);
    }
    group.count("Jobs that cannot be called", drops_calls);

    // Only a response tells a guest from a pod, and a pod that has a peer does not call a guest.
    let is_called = !drops_calls && group.ready.len() == 1;
    if role != Role::Guest || !is_called {
        group.unknown_job_us = Some(group.simulator.now_us());
    }

    group.serve_for(3 * SECOND_US);
    group.simulator.kill(job);
    group.simulator.heal();
}

/// A node has been dead for a while. Guests overlap and write, and each ends cleanly or is killed.
fn run_jobs_beside_a_dead_pod(group: &mut Group) {
    if group.ready.len() == 1 {
        group.start_pods(1);
    }
    group.run_for(2 * CACHE_US);
    group.kill(group.ready[1]);
    group.run_for(DEAD_BUT_READY_US);

    let mut jobs = Vec::new();
    for _ in 0..group.draw.usize(1..=3) {
        let job = group.simulator.visit(Role::Guest);
        jobs.push(job);
        group.serve_for(2 * SECOND_US);
        group.simulator.put(job, "the result of a Job", b"value");
    }

    let earlier_timeouts = group.simulator.counters.drains_timed_out;
    for job in jobs {
        let duration_us = group.draw.u64(..5 * SECOND_US);
        group.serve_for(duration_us);
        if group.draw.bool() {
            group.simulator.drain(job, DRAIN_US);
        } else {
            group.simulator.kill(job);
        }
        group.count("guests of the only ready pod, beside a dead pod", true);
    }

    group.serve_for(15 * SECOND_US);
    group.guest_drain_timeouts += group.simulator.counters.drains_timed_out - earlier_timeouts;
}

/// A pod that has only just joined dies with its node, or is cut off.
fn lose_a_pod(group: &mut Group) {
    // The simulator's own check knows no exception for a reused address.
    let to_reuse = group.to_reuse.take();
    group.start_pods(1);
    group.to_reuse = to_reuse;
    group.serve_for(2 * SECOND_US);

    let pod = *group.ready.last().expect("a pod has just started");
    if group.draw.bool() {
        return group.cut_off(pod);
    }

    group.kill(pod);
    let is_noticed = group.draw.bool();
    group.count("deaths that Kubernetes notices before the next change", is_noticed);
    if is_noticed {
        group.serve_for(SECOND_US);
        group.run_for(DEAD_BUT_READY_US);
    }
}

/// Pods join a group whose round trips take up to 0.3 s. The promises are those of
/// [`changing_group`].
fn distant_group(seed: u64, tally: &mut Tally) {
    let mut draw = Rng::with_seed(!seed);
    let most_pods = if draw.u32(..8) == 0 { 30 } else { 8 };
    let mut group = Group::new(usual_settings(seed, draw.usize(2..=most_pods)));

    let latency_us = draw.u64(20_000..=100_000);
    group.simulator.settings.latency_us = latency_us;
    group.simulator.settings.recording_us = [0, latency_us][draw.usize(..2)];
    group.serve_for(2 * SECOND_US);

    for _ in 0..3 {
        group.start_pods(draw.usize(1..=3));
        group.serve_for(draw.u64(..3 * SECOND_US));
    }
    group.finish(tally);
}

#[test]
fn every_pod_that_joins_at_a_distance_has_each_confirmed_write() {
    let tally = swarm("distant groups", seeds(sized(16, 60)), distant_group);
    assert!(tally["confirmed writes"] > 0 && tally["pods that serve before DNS lists them"] > 0);
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_distant_groups_has_each_confirmed_write_on_every_ready_pod() {
    swarm_from_env("distant groups", distant_group);
}

#[test]
fn every_ready_pod_of_a_changing_group_has_each_confirmed_write() {
    let tally = swarm("changing groups", seeds(sized(80, 240)), changing_group);
    assert!(tally.values().all(|&count| count > 0), "{tally:#?}");
}

#[test]
#[ignore = "run by ./test.sh swarm"]
fn a_swarm_of_changing_groups_has_each_confirmed_write_on_every_ready_pod() {
    swarm_from_env("changing groups", changing_group);
}
