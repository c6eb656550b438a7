//! Scenario: roll-outs that are quicker than the DNS cache.

use crate::cluster::{DNS_CACHE_TIME, START_LIMIT, Setup};
use crate::nemesis::{pin, write_last};
use crate::processes::LEAVE_LIMIT;
use crate::scenarios::{Proof, Run, Scenario, Unfinished, ensure, usual};
use crate::trials::list;
use std::time::{Duration, Instant};

/// The pods of the Deployment.
const REPLICAS: usize = 3;

/// Far less than what is left of the cache's time.
const SPREAD_LIMIT: Duration = Duration::from_secs(3);

pub const ROLL_OUTS: Scenario =
    usual("dns-cache", "a roll-out, a scale-in and its undo behind one cached answer", roll_outs)
        .with(Setup::CachedDns);

fn roll_outs(run: &mut Run) -> Result<Proof, Unfinished> {
    run.loads[0].common.recorder.waits_for_dns(DNS_CACHE_TIME);
    let mut spare: Vec<usize> = (0..run.cluster.nodes.len()).collect();
    run.random.shuffle(&mut spare);
    let old = spare.split_off(spare.len() - REPLICAS);
    spare.iter().try_for_each(|&index| stop_pod(run, index))?;
    run.cluster.wait_for_each("knows only the old pods", |_, node| {
        node.count("peers") as usize + 1 == REPLICAS
    })?;
    pin(run)?;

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
        new.iter().try_for_each(|&to| run.spreads(from, to, SPREAD_LIMIT).map(drop))?;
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
    new.iter().try_for_each(|&index| stop_pod(run, index))?;

    run.cluster.tally.fault("cached DNS");
    Ok(format!("pods {old:?} became {new:?}, and {next} waited out {stale_for:.0?} of the cache"))
}

fn list_running(run: &Run) {
    list(run, |index| run.cluster.nodes[index].is_started());
}

fn start_pod(run: &mut Run, index: usize) -> Result<(), String> {
    run.cluster.start(index)?;
    list_running(run);
    await_ready(run, index)
}

fn await_ready(run: &mut Run, index: usize) -> Result<(), String> {
    let ready = run.cluster.wait("a new pod is ready", DNS_CACHE_TIME + START_LIMIT, |cluster| {
        ensure(cluster.nodes[index].is_ready(), || format!("node {index} is not"))
    });
    ready.map(drop)
}

fn stop_pod(run: &mut Run, index: usize) -> Result<(), String> {
    write_last(run, index);
    run.cluster.nodes[index].leave(LEAVE_LIMIT)?;
    list_running(run);
    ensure(run.cluster.nodes[index].handed_over_to() > 0, || {
        format!("node {index} has handed over to nobody")
    })
}
