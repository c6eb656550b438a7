//! Scenario: roll-outs that are quicker than the DNS cache, so that DNS lists pods that are gone
//! and not those that run.

use super::steps::{pin_keys, write_before_leaving};
use crate::cluster::START_LIMIT;
use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::{DNS_CACHE_TIME, Setup};
use std::time::{Duration, Instant};

/// How many pods the Deployment has. The other nodes are spare.
const REPLICAS: usize = 3;

/// A write must spread within this time, which is far shorter than that of the cache.
const SPREAD_LIMIT: Duration = Duration::from_secs(3);

pub const ROLL_OUTS: Scenario = scenario(
    "dns-cache",
    "a roll-out, a scale-in and its undo behind one cached answer",
    roll_outs,
)
.with(Setup::CachedDns);

fn roll_outs(run: &mut Run) -> Result<Proof, Unfinished> {
    run.clients().recorder.record_dns_wait(DNS_CACHE_TIME);

    let mut spare: Vec<usize> = (0..run.cluster.nodes.len()).collect();
    run.random.shuffle(&mut spare);
    let old = spare.split_off(spare.len() - REPLICAS);
    for &index in &spare {
        stop_pod(run, index)?;
    }
    run.cluster.wait_for_each("knows only the old pods", |node| node.known_nodes() == REPLICAS)?;
    pin_keys(run)?;

    let began = Instant::now();
    run.cluster.dns.cache_for(DNS_CACHE_TIME);
    run.cluster.wait("the answer is cached", START_LIMIT, |cluster| {
        ensure(cluster.dns.has_cached(), || "nobody has asked".into())
    })?;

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
