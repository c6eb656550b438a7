//! Scenarios: the life of pods, from the first exchange to the last.

use crate::cluster::START_LIMIT;
use crate::dns::Answer;
use crate::history::Kind;
use crate::nemesis::pin;
use crate::processes::{LEAVE_LIMIT, rolling_restart};
use crate::scenarios::{Proof, Run, Scenario, Unfinished, ensure, usual};
use crate::wire::Faults;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// DNS goes on listing pods that have gone, and not yet those that replace them, for this time.
const DNS_LAG: Duration = Duration::from_secs(3);

/// The scenarios of this file.
pub const SCENARIOS: &[Scenario] = &[
    usual(
        "replaced",
        "all nodes are replaced at once, and DNS lists the old ones for 3 s",
        replaced,
    ),
    usual("shrink", "all nodes but one leave at once, and DNS lists all for 3 s", shrink),
    usual("newcomers", "two newcomers meet each other before anybody else", newcomers),
    usual(
        "rolling-writer",
        "a rolling restart under a client that writes without a pause",
        rolling_writer,
    ),
];

/// Makes DNS list these nodes only.
pub fn list(run: &Run, range: impl Fn(usize) -> bool) {
    let members = run.cluster.nodes.iter().filter(|node| range(node.target.index));
    let answer = Answer::Addresses(members.map(|node| node.namespace.data.into()).collect());
    run.cluster.dns_says(move |_, _| Some(answer.clone()));
}

/// Waits until nodes that were asked to leave have ended, and so many others have everything.
fn wait_for_leaving(run: &mut Run, leaving: &[usize], heirs: usize) -> Result<(), String> {
    for &index in leaving {
        let node = &mut run.cluster.nodes[index];
        let status = node.wait_for_end(LEAVE_LIMIT)?;
        let last = node.log.tail(1).concat();
        ensure(status.success() && node.handed_over_to() >= heirs, || {
            format!(
                "node {index} left, and {heirs} others do not have everything: {status}: {last}"
            )
        })?;
        run.cluster.tally.fault("SIGTERM");
    }
    Ok(())
}

/// One half of the nodes replaces the other.
fn replaced(run: &mut Run) -> Result<Proof, Unfinished> {
    let nodes = run.cluster.nodes.len();
    let half = nodes / 2;
    for index in half..nodes {
        run.cluster.nodes[index].leave(LEAVE_LIMIT)?;
    }
    list(run, |index| index < half);
    run.cluster.wait("the old nodes know only each other", START_LIMIT, |cluster| {
        let other =
            cluster.nodes[..half].iter().find(|node| node.count("peers") as usize + 1 != half);
        other.map_or(Ok(()), |node| Err(format!("node {} knows others", node.target.index)))
    })?;
    pin(run)?;
    run.endure()?;
    let began = Instant::now();
    for index in 0..half {
        run.cluster.nodes[index].ask_to_leave()?;
    }
    for index in half..nodes {
        run.cluster.start(index)?;
    }
    run.cluster.endure(DNS_LAG)?;
    list(run, |index| index >= half);
    wait_for_leaving(run, &(0..half).collect::<Vec<_>>(), 2)?;
    let took = began.elapsed().as_secs_f64();
    run.cluster.wait_until_ready()?;
    Ok(format!("{half} processes handed over to {} others in {took:.1} s", nodes - half))
}

fn shrink(run: &mut Run) -> Result<Proof, Unfinished> {
    pin(run)?;
    run.endure()?;
    let nodes = run.cluster.nodes.len();
    let stays = run.random.usize(..nodes);
    let leaving: Vec<usize> = (0..nodes).filter(|&index| index != stays).collect();
    let began = Instant::now();
    for &index in &leaving {
        run.cluster.nodes[index].ask_to_leave()?;
    }
    let lag = began + DNS_LAG;
    // For all it knows from DNS, there are others besides the one that stays.
    wait_for_leaving(run, &leaving, 1)?;
    let took = began.elapsed().as_secs_f64();
    run.cluster.endure(lag.saturating_duration_since(Instant::now()))?;
    list(run, |index| index == stays);
    run.cluster.wait("the last one is alone", START_LIMIT, |cluster| {
        let peers = cluster.nodes[stays].count("peers");
        ensure(peers == 0, || format!("it has {peers} peers"))
    })?;
    Ok(format!("{} processes handed over to node {stays} in {took:.1} s", leaving.len()))
}

/// Two newcomers can reach only each other, until they have had an exchange.
fn newcomers(run: &mut Run) -> Result<Proof, Unfinished> {
    let nodes = run.cluster.nodes.len();
    let new = [nodes - 2, nodes - 1];
    new.iter().try_for_each(|&index| run.cluster.nodes[index].leave(LEAVE_LIMIT))?;
    pin(run)?;
    run.cluster.connect_only(|from, to| new.contains(&from) == new.contains(&to));
    new.iter().try_for_each(|&index| run.cluster.start(index))?;
    run.cluster.wait("the newcomers have met", START_LIMIT, |cluster| {
        let other = new.iter().find(|&&index| cluster.nodes[index].count("nOutSyncs") == 0);
        other.map_or(Ok(()), |index| Err(format!("node {index} has met nobody")))
    })?;
    let early = new.iter().find(|&&index| run.cluster.nodes[index].is_ready());
    ensure(early.is_none(), || format!("node {early:?} is ready and knows only the other"))?;
    run.cluster.wire.set(Faults::default());
    let took = run.cluster.wait_until_ready()?.as_secs_f64();
    // Meanwhile they are asked for keys that all others have.
    run.endure()?;
    Ok(format!("nodes {new:?} met while nobody else could be reached; ready {took:.1} s after"))
}

fn rolling_writer(run: &mut Run) -> Result<Proof, Unfinished> {
    // To follow thousands of writes a second on each node would take the processors from the nodes.
    run.followers.clear();
    let common = run.loads[0].common.clone();
    let ends = Arc::<AtomicBool>::default();
    let written = Arc::<AtomicU64>::default();
    let thread_ends = ends.clone();
    let thread_written = written.clone();
    let writer = std::thread::spawn(move || {
        while !thread_ends.load(Relaxed) {
            // To each node in turn, also to one that leaves: that is where it matters.
            for target in &common.targets {
                let number = thread_written.fetch_add(1, Relaxed);
                let key = format!("{}-endless-{number}", common.prefix);
                common.ask(target, Kind::Put, &key, Some(key.clone()));
            }
        }
    });
    let result = rolling_restart(run);
    ends.store(true, Relaxed);
    let _ = writer.join();
    // So many keys would slow down every scenario after this one.
    run.cluster.restart_before_next();
    Ok(format!("{}; {} writes meanwhile", result?, written.load(Relaxed)))
}
