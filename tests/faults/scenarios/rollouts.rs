//! Scenarios: pods come and go as they do when a Deployment is rolled out or scaled.

use super::steps::pin_keys;
use crate::cluster::{Cluster, START_LIMIT};
use crate::dns::Answer;
use crate::history::{Kind, Outcome};
use crate::load::Clients;
use crate::node::LEAVE_LIMIT;
use crate::scenario::{FAULT_TIME, Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::Setup;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// DNS goes on listing pods that have gone, and not yet those that replace them, for this time.
const DNS_LAG: Duration = Duration::from_secs(3);

/// A value of this many bytes reaches a peer only in an exchange.
const TOO_LARGE_FOR_PUSH: usize = 16 * 1024;

/// So many that a node has not tried them all when it drains.
const BLACK_HOLES: usize = 992;

pub const SCENARIOS: &[Scenario] = &[
    scenario(
        "replaced",
        "all nodes are replaced at once, and DNS lists the old ones for 3 s",
        replaced,
    ),
    scenario("black-holes", "nodes leave while and after DNS lists dead addresses", black_holes)
        .with(Setup::Fresh),
    scenario("shrink", "all nodes but one leave at once, and DNS lists all for 3 s", shrink),
    scenario("stranded", "a node that is cut off takes writes, and leaves", stranded),
    scenario(
        "rolling-writer",
        "a rolling restart under a client that writes without a pause",
        rolling_writer,
    )
    .with(Setup::Fresh),
];

/// One half of the nodes replaces the other.
fn replaced(run: &mut Run) -> Result<Proof, Unfinished> {
    let nodes = run.cluster.nodes.len();
    for node in &mut run.cluster.nodes[nodes / 2..] {
        node.leave()?;
    }

    replace_first_half(run)
}

/// Calls to addresses that swallow all packets must not hold up a hand-over to nodes that answer.
fn black_holes(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut listed = run.cluster.network.dead_addresses(BLACK_HOLES);
    listed.extend(run.cluster.addresses());

    let answer = Answer::listing(&listed);
    run.cluster.override_dns(move |_, _| Some(answer.clone()));
    run.cluster.wait_for_each("lists the dead", |node| node.known_nodes() == listed.len())?;

    let nodes = run.cluster.nodes.len();
    for index in nodes / 2..nodes {
        run.cluster.nodes[index].ask_to_leave()?;
        wait_for_leaving(run, &[index], 2)?;
    }

    // Now DNS drops the dead. Nodes remember some, since an old answer would drop new pods too.
    let proof = replace_first_half(run)?;
    Ok(format!("drains beside {BLACK_HOLES} dead addresses; then {proof}"))
}

/// The first half of the nodes leaves, while the second half, which has left before, starts again.
fn replace_first_half(run: &mut Run) -> Result<Proof, Unfinished> {
    let nodes = run.cluster.nodes.len();
    let half = nodes / 2;

    run.cluster.list_only(|index| index < half);
    run.cluster.wait("the old nodes know only each other", START_LIMIT, |cluster| {
        (0..half).try_for_each(|index| {
            ensure(cluster.nodes[index].known_nodes() == half, || {
                format!("node {index} knows others")
            })
        })
    })?;
    pin_keys(run)?;
    run.endure()?;

    let began = Instant::now();
    for node in &run.cluster.nodes[..half] {
        node.ask_to_leave()?;
    }
    for index in half..nodes {
        run.cluster.start(index)?;
    }
    run.cluster.endure(DNS_LAG)?;
    run.cluster.list_only(|index| index >= half);

    wait_for_leaving(run, &(0..half).collect::<Vec<_>>(), 2)?;
    let took = began.elapsed().as_secs_f64();

    run.cluster.wait_until_ready()?;
    Ok(format!("{half} processes handed over to {} others in {took:.1} s", nodes - half))
}

fn shrink(run: &mut Run) -> Result<Proof, Unfinished> {
    pin_keys(run)?;
    run.endure()?;

    let nodes = run.cluster.nodes.len();
    let stays = run.random.usize(..nodes);
    let leaving: Vec<usize> = (0..nodes).filter(|&index| index != stays).collect();

    let departures_logged = |cluster: &Cluster| cluster.nodes[stays].log.lines_with("peers left: ");
    let logged_before = departures_logged(run.cluster);

    let began = Instant::now();
    for &index in &leaving {
        run.cluster.nodes[index].ask_to_leave()?;
    }

    // DNS makes each node expect a second peer to confirm, but only one peer stays.
    wait_for_leaving(run, &leaving, 1)?;
    let took = began.elapsed().as_secs_f64();

    run.cluster.endure(DNS_LAG.saturating_sub(began.elapsed()))?;
    run.cluster.list_only(|index| index == stays);
    run.cluster.wait("the last one is alone", START_LIMIT, |cluster| {
        let peers = cluster.nodes[stays].count("peers");
        ensure(peers == 0, || format!("it has {peers} peers"))
    })?;
    run.cluster.wait("it logs that peers have left", START_LIMIT, |cluster| {
        ensure(departures_logged(cluster) > logged_before, || "it does not".into())
    })?;
    Ok(format!("{} processes handed over to node {stays} in {took:.1} s", leaving.len()))
}

/// The writes are lost with the node, so it must neither confirm a replica nor claim a hand-over.
fn stranded(run: &mut Run) -> Result<Proof, Unfinished> {
    let index = run.random.usize(..run.cluster.nodes.len());
    let clients = run.clients();
    let blocked_before = run.cluster.wire.counts().blocked;

    run.disturbed(|run| {
        run.cluster.connect_only(|from, to| from != index && to != index);

        // Pushes could outlive the process: the kernel goes on sending what its sockets hold.
        for kind in [Kind::Put, Kind::PutHeld(1)] {
            let key = clients.unique_key("stranded");
            let value = format!("{key:.<TOO_LARGE_FOR_PUSH$}");
            let outcome = clients.write(&run.cluster.nodes[index].target, kind, &key, &value);
            ensure(!matches!(outcome, Outcome::Refused(_)), || format!("{kind:?}: {outcome:?}"))?;
        }

        run.cluster.nodes[index].leave()?;
        run.cluster.wait_for_blocked_packets(blocked_before, START_LIMIT)
    })?;

    let peers = run.cluster.nodes[index].handed_over_to();
    Ok(format!("node {index} says that {peers} peers have its writes"))
}

fn rolling_writer(run: &mut Run) -> Result<Proof, Unfinished> {
    // Following thousands of writes a second on each node would take the processors from the nodes.
    run.followers = None;

    let clients = run.clients();
    let should_stop = AtomicBool::new(false);
    let (restarted, writes) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_without_pause(&clients, &should_stop));
        let restarted = rolling_restart(run);
        should_stop.store(true, Relaxed);
        (restarted, writer.join().expect("the writer does not panic"))
    });

    Ok(format!("{}; {writes} writes meanwhile", restarted?))
}

fn rolling_restart(run: &mut Run) -> Result<Proof, String> {
    let nodes = run.cluster.nodes.len();
    let mut longest = Duration::ZERO;

    for index in 0..nodes {
        // Meanwhile the node takes writes, which it then has to hand over.
        run.cluster.endure(FAULT_TIME / nodes as u32)?;

        let began = Instant::now();
        run.cluster.nodes[index].leave()?;
        longest = longest.max(began.elapsed());
        ensure(run.cluster.nodes[index].handed_over_to() > 0, || {
            format!("node {index} exited without a peer's confirmation")
        })?;

        run.cluster.start(index)?;
        run.cluster.wait("the node is ready again", START_LIMIT, |cluster| {
            cluster.nodes[index].check_ready()
        })?;
    }

    Ok(format!("{nodes} processes ended with 0 after SIGTERM, the slowest in {longest:.1?}"))
}

/// Writes to each node in turn, above all to one that is leaving. Returns the number of writes.
fn write_without_pause(clients: &Clients, should_stop: &AtomicBool) -> u64 {
    let mut writes = 0;
    while !should_stop.load(Relaxed) {
        for target in &clients.targets {
            let key = format!("{}-endless-{writes}", clients.prefix);
            clients.put(target, &key, &key);
            writes += 1;
        }
    }
    writes
}

/// Waits until nodes that were asked to leave have ended, each having handed over to `peers`
/// others.
fn wait_for_leaving(run: &mut Run, leaving: &[usize], peers: usize) -> Result<(), String> {
    for &index in leaving {
        let node = &mut run.cluster.nodes[index];
        let status = node.wait_for_end(LEAVE_LIMIT)?;
        ensure(status.success() && node.handed_over_to() >= peers, || {
            let line = node.log.tail(1).concat();
            format!(
                "node {index} left, and {peers} others do not have everything: {status}: {line}"
            )
        })?;

        run.cluster.tally.fault("SIGTERM");
    }
    Ok(())
}
