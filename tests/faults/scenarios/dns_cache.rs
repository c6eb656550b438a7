//! Scenarios: changes that are quicker than the DNS cache, so that DNS lists pods that are gone and
//! not those that run.

use super::steps::{pin_keys, write_before_leaving};
use crate::cluster::START_LIMIT;
use crate::history::{Kind, Outcome};
use crate::load::Clients;
use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::{DNS_CACHE_TIME, Setup};
use crate::target::Target;
use crate::wire::Faults;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// How many pods the Deployment has. The other nodes are spare.
const REPLICAS: usize = 3;

/// A write must spread within this time, which is far shorter than that of the cache.
const SPREAD_LIMIT: Duration = Duration::from_secs(3);

/// How long a packet takes to a distant pod. Connecting must take well under half a second.
const ONE_WAY: Duration = Duration::from_millis(100);

/// How many pods join a distant group, one after the other.
const DISTANT_NEWCOMERS: usize = 2;

pub const DISTANT_JOINS: Scenario = scenario(
    "distant-joins",
    "pods that DNS hides join at a distance, while writes wait for all ready pods",
    distant_joins,
)
.with(Setup::CachedDns);

pub const ROLLOUTS: Scenario =
    scenario("dns-cache", "a rollout, a scale-in and its undo behind one cached answer", rollouts)
        .with(Setup::CachedDns);

fn rollouts(run: &mut Run) -> Result<Proof, Unfinished> {
    let (old, mut spare) = scale_in(run, REPLICAS)?;
    let began = Instant::now();
    cache_dns_answer(run)?;

    let new = spare.split_off(spare.len() - REPLICAS);
    for (&leaving, &coming) in old.iter().zip(&new) {
        start_pod(run, coming)?;
        stop_pod(run, leaving)?;
    }
    for &from in &new {
        for &to in &new {
            run.time_to_spread(from, to, SPREAD_LIMIT)?;
        }
    }

    // The next pod is shown only addresses that are gone.
    let next = spare[0];
    run.cluster.start(next)?;
    list_running(run);
    run.cluster.wait("it gets an answer without itself", SPREAD_LIMIT, |cluster| {
        let problems = cluster.nodes[next].problems();
        ensure(problems.contains("not_listed"), || format!("its problems are {problems:?}"))
    })?;

    let stale_for = DNS_CACHE_TIME.saturating_sub(began.elapsed());
    await_ready(run, next)?;
    for &index in &new {
        stop_pod(run, index)?;
    }

    run.cluster.tally.fault("cached DNS");
    Ok(format!("pods {old:?} became {new:?}, and {next} waited out {stale_for:.0?} of the cache"))
}

fn distant_joins(run: &mut Run) -> Result<Proof, Unfinished> {
    let (old, new) = scale_in(run, run.cluster.nodes.len() - DISTANT_NEWCOMERS)?;
    cache_dns_answer(run)?;

    let confirmed = run.disturbed(|run| {
        run.cluster.wire.set(Faults { delay: ONE_WAY, ..Faults::default() });
        let clients = &run.clients();
        let targets = &run.cluster.targets();
        let should_stop = &AtomicBool::new(false);

        std::thread::scope(|scope| {
            let write_at = |&index: &usize| {
                scope.spawn(move || write_and_read(clients, targets, index, should_stop))
            };
            let writers: Vec<_> = old.iter().map(write_at).collect();
            let joined = new.iter().try_for_each(|&index| start_pod(run, index));
            let joined = joined.and_then(|()| run.endure());

            should_stop.store(true, Relaxed);
            let confirmed = writers.into_iter().map(|writer| writer.join().expect("no panic"));
            joined.map(|()| confirmed.sum::<usize>())
        })
    })?;
    ensure(confirmed >= old.len(), || format!("only {confirmed} writes were confirmed"))?;

    run.cluster.tally.fault("distant joins");
    Ok(format!("pods {new:?} joined during {confirmed} confirmed writes"))
}

/// Writes with `replicas=ready` at one node, and reads each confirmed write at all ready nodes.
/// Returns how many writes were confirmed.
fn write_and_read(
    clients: &Clients,
    targets: &[Arc<Target>],
    writer: usize,
    should_stop: &AtomicBool,
) -> usize {
    let mut confirmed = 0;
    while !should_stop.load(Relaxed) {
        let key = clients.unique_key(&format!("confirmed-{writer}"));
        if clients.write(&targets[writer], Kind::PutReady, &key, &key) != Outcome::Acknowledged {
            continue;
        }

        confirmed += 1;
        for target in targets.iter().filter(|target| target.was_ready()) {
            clients.get(target, &key);
        }
    }
    confirmed
}

/// Stops all pods but `replicas`. Returns those that run, and the spare nodes.
fn scale_in(run: &mut Run, replicas: usize) -> Result<(Vec<usize>, Vec<usize>), String> {
    run.clients().recorder.record_dns_wait(DNS_CACHE_TIME);

    let mut spare: Vec<usize> = (0..run.cluster.nodes.len()).collect();
    run.random.shuffle(&mut spare);
    let running = spare.split_off(spare.len() - replicas);
    for &index in &spare {
        stop_pod(run, index)?;
    }

    run.cluster.wait_for_each("knows only the old pods", |node| node.known_nodes() == replicas)?;
    pin_keys(run)?;
    Ok((running, spare))
}

fn cache_dns_answer(run: &Run) -> Result<(), String> {
    run.cluster.dns.cache_for(DNS_CACHE_TIME);
    run.cluster.wait("the answer is cached", START_LIMIT, |cluster| {
        ensure(cluster.dns.has_cached(), || "nobody has asked".into())
    })?;
    Ok(())
}

fn list_running(run: &Run) {
    run.cluster.list_only(|index| run.cluster.nodes[index].is_started());
}

fn start_pod(run: &mut Run, index: usize) -> Result<(), String> {
    run.cluster.start(index)?;
    list_running(run);
    await_ready(run, index)
}

fn await_ready(run: &Run, index: usize) -> Result<(), String> {
    let limit = DNS_CACHE_TIME + START_LIMIT;
    run.cluster.wait("a new pod is ready", limit, |cluster| cluster.nodes[index].check_ready())?;
    Ok(())
}

fn stop_pod(run: &mut Run, index: usize) -> Result<(), String> {
    write_before_leaving(run, index);
    run.cluster.nodes[index].leave()?;
    list_running(run);

    ensure(run.cluster.nodes[index].handed_over_to() > 0, || {
        format!("node {index} has handed over to nobody")
    })
}
