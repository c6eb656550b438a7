//! Runs one scenario: starts clients, causes the fault, heals it, and judges what happened.

use crate::checker::{self, Verdict};
use crate::cluster::Cluster;
use crate::history::History;
use crate::load::{Followers, Load, Sharing};
use crate::node::Node;
use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure};
use crate::setup::Setup;
use crate::{evidence, report};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// A fault begins only after this many acknowledged writes.
const WARM_UP_WRITES: usize = 60;
const WARM_UP_LIMIT: Duration = Duration::from_secs(10);

/// All nodes must have the same map within this time after all faults have ended.
const AGREE_LIMIT: Duration = Duration::from_secs(15);

/// A process may log a few warnings of each kind in a scenario, however often something fails.
const MAX_WARNINGS_A_PROCESS: u32 = 20;

pub enum Ending {
    Passed,
    Failed,
    Skipped,
}

/// Runs a scenario and prints how it went.
pub fn run(scenario: &Scenario, cluster: &mut Cluster, seed: u64) -> Ending {
    let began = Instant::now();
    let name = scenario.name;
    if let Err(why) = cluster.set_up(scenario.setup) {
        return fail(cluster, name, seed, &why);
    }

    let mut run = start_clients(scenario, cluster, seed);
    let healed = match cause_and_heal(scenario, &mut run) {
        Ok(healed) => healed,
        Err(unfinished) => return abandon(run, name, seed, unfinished),
    };
    let verdict = match judge(&mut run) {
        Ok(verdict) => verdict,
        Err(why) => return fail(run.cluster, name, seed, &why),
    };

    report::print_row(name, &run, &verdict, healed.equal_after, began.elapsed(), &healed.proof);
    if verdict.is_good() {
        return Ending::Passed;
    }

    report::print_violations(&run, &verdict, seed);
    keep_evidence(&run, name, seed);
    report::print_logs_of_violations(run.cluster, &verdict);
    Ending::Failed
}

fn start_clients<'a>(scenario: &Scenario, cluster: &'a mut Cluster, seed: u64) -> Run<'a> {
    // Keys of earlier scenarios are still present, and must not be confused with this one's.
    let prefix = format!("{}-{}", scenario.name, fastrand::u32(..));
    let targets = cluster.targets();

    let load = match scenario.setup {
        Setup::Absences | Setup::SmallMap => Load::start_ageing(targets.clone(), &prefix, seed),
        // Of two writes by different clocks, the later one need not win.
        Setup::Clocks => Load::start(targets.clone(), &prefix, Sharing::OneWriterAKey, seed),
        _ => Load::start(targets.clone(), &prefix, Sharing::SomeSharedKeys, seed),
    };
    let followers = Some(Followers::start(&targets, &prefix));

    Run { cluster, load, followers, random: fastrand::Rng::with_seed(seed) }
}

/// A fault has happened and is over.
struct Healed {
    proof: Proof,
    /// How long the nodes then took to have the same map.
    equal_after: Duration,
}

fn cause_and_heal(scenario: &Scenario, run: &mut Run) -> Result<Healed, Unfinished> {
    warm_up(run)?;
    let logs_before: Vec<LogMark> = run.cluster.nodes.iter().map(LogMark::of).collect();

    let proof = (scenario.cause_fault)(run)?;
    let equal_after = heal(run)?;

    check_feeds(run)?;
    check_warnings(run.cluster, &logs_before)?;
    check_nodes_are_well(run.cluster)?;
    Ok(Healed { proof, equal_after })
}

fn warm_up(run: &Run) -> Result<(), String> {
    let began = Instant::now();

    while run.load.clients.recorder.acknowledged_writes() < WARM_UP_WRITES {
        ensure(began.elapsed() <= WARM_UP_LIMIT, || {
            format!("not {WARM_UP_WRITES} writes in {WARM_UP_LIMIT:?}")
        })?;
        run.cluster.endure(Duration::from_millis(50))?;
    }
    Ok(())
}

/// Ends all faults and the load, and returns how long the nodes took to have the same map.
fn heal(run: &mut Run) -> Result<Duration, String> {
    run.cluster.heal()?;
    run.cluster.wait_until_all_are_known()?;

    let healed = Instant::now();
    run.cluster.wait_until_ready()?;
    run.load.stop();
    run.cluster
        .wait("all nodes have the same map", AGREE_LIMIT, |cluster| cluster.check_agreement())?;
    Ok(healed.elapsed())
}

/// Checks that a client that has followed a node's feed from the beginning has that node's map.
fn check_feeds(run: &mut Run) -> Result<(), String> {
    let Some(followers) = run.followers.take() else { return Ok(()) };
    let prefix = run.clients().prefix.clone();

    for follower in &followers.followers {
        let index = follower.target.index;
        let what = format!("the feed of node {index} shows its map");
        run.cluster.wait(&what, AGREE_LIMIT, |cluster| {
            let wanted = cluster.map(index, &prefix)?;
            check_same_map(&follower.followed().map, &wanted)
        })?;
        run.cluster.tally.followed(&follower.followed());
    }
    Ok(())
}

fn check_same_map(
    shown: &BTreeMap<String, String>,
    wanted: &BTreeMap<String, String>,
) -> Result<(), String> {
    for key in wanted.keys().chain(shown.keys()) {
        let shown = shown.get(key);
        let wanted = wanted.get(key);
        ensure(shown == wanted, || format!("of {key} it shows {shown:?} instead of {wanted:?}"))?;
    }
    Ok(())
}

/// How far a node's log has come at some moment.
struct LogMark {
    incarnation: u32,
    warnings: u32,
}

impl LogMark {
    fn of(node: &Node) -> Self {
        Self { incarnation: node.target.incarnation(), warnings: node.log.warnings() }
    }
}

fn check_warnings(cluster: &Cluster, before: &[LogMark]) -> Result<(), String> {
    for (index, (node, before)) in cluster.nodes.iter().zip(before).enumerate() {
        let now = LogMark::of(node);
        let processes = 1 + now.incarnation - before.incarnation;
        let warnings = now.warnings - before.warnings;
        ensure(warnings <= MAX_WARNINGS_A_PROCESS * processes, || {
            format!("node {index} has logged {warnings} warnings in {processes} processes")
        })?;
    }
    Ok(())
}

fn check_nodes_are_well(cluster: &mut Cluster) -> Result<(), String> {
    let reused = cluster.sum("nConnectionsReused");
    ensure(reused > 0, || "each exchange has taken a connection of its own".into())?;

    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        if let Some(status) = node.try_wait() {
            return Err(format!("node {index} has ended: {status}"));
        }
        let panics = node.log.panics();
        ensure(panics == 0, || format!("node {index} has logged {panics} panics"))?;
    }
    Ok(())
}

/// Reads what the nodes have, and checks it against the history.
fn judge(run: &mut Run) -> Result<Verdict, String> {
    let recorder = &run.load.clients.recorder;
    let operations = recorder.snapshot().operations;
    let keys: BTreeSet<String> = operations.into_iter().map(|operation| operation.key).collect();
    let keys = Vec::from_iter(keys);

    let mut contents = Vec::new();
    for index in 0..run.cluster.nodes.len() {
        contents.push(run.cluster.contents(index, &keys, recorder)?);
    }

    let history = history_of(&run.load, run.cluster.setup);
    let verdict = checker::check(&history, &contents);
    run.cluster.tally.checked(&history, &verdict);
    Ok(verdict)
}

/// What clients have recorded, with the lives and the settings of the processes.
fn history_of(load: &Load, setup: Setup) -> History {
    let recorder = &load.clients.recorder;
    let targets = load.clients.targets.iter();
    History {
        processes: targets.flat_map(|target| target.processes(recorder)).collect(),
        saved_after: setup.saved_after().map(|time| time.as_micros() as u64),
        tombstone_ttl: setup.tombstone_ttl().map(|ttl| ttl.as_micros() as u64),
        ..recorder.snapshot()
    }
}

/// Cleans up after a scenario that did not complete.
fn abandon(mut run: Run, name: &str, seed: u64, unfinished: Unfinished) -> Ending {
    if matches!(unfinished, Unfinished::Failed(_)) {
        keep_evidence(&run, name, seed);
    }

    run.load.stop();
    run.followers = None;
    let _ = run.cluster.heal();

    match unfinished {
        Unfinished::Failed(why) => fail(run.cluster, name, seed, &why),
        Unfinished::Impossible(why) => {
            report::print_skip(name, &why);
            Ending::Skipped
        }
    }
}

fn fail(cluster: &mut Cluster, name: &str, seed: u64, why: &str) -> Ending {
    cluster.restart_before_next();
    report::print_failure(cluster, name, seed, why);
    Ending::Failed
}

fn keep_evidence(run: &Run, name: &str, seed: u64) {
    let Some(folder) = &run.cluster.evidence else { return };

    let history = history_of(&run.load, run.cluster.setup);
    evidence::keep(&folder.join(format!("{name}-{seed}")), run.cluster, &history);
}
