//! Scenarios: faults of DNS, such as missing, wrong or too many answers.

use crate::cluster::{LOOK_UP_LIMIT, SHORT_MEMORY, START_LIMIT, Setup};
use crate::dns::Answer::{self, NoData, NoSuchName, Refused, ServerFailure, Silence};
use crate::http;
use crate::nemesis::pin;
use crate::network::OTHER_SERVICE;
use crate::node::Node;
use crate::processes::LEAVE_LIMIT;
use crate::scenarios::{Proof, Run, Scenario, Unfinished, ensure, usual};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

/// Every way for a nameserver to give no address.
pub const BAD_ANSWERS: [Answer; 5] = [ServerFailure, Refused, Silence, NoSuchName, NoData];

/// The scenarios of this file.
pub const SCENARIOS: &[Scenario] = &[
    usual("dns-modes", "errors, silence, no address, 1000, only dead ones, only our own", modes),
    usual("dns-aaaa", "nodes start while AAAA queries fail in every way", bad_aaaa),
    usual("dns-new-address", "nodes that come back under other addresses", new_address),
    usual("dns-hundred", "100 more nodes, in one answer over TCP", hundred),
    usual("dns-at-rest", "no fault: counts the queries of a minute", at_rest),
    usual("dns-one-name", "one of two names fails, and a node starts", |run| Ok(one_name(run)?))
        .with(Setup::TwoNames),
    usual("dns-death", "no DNS for longer than half of TOMBSTONE_TTL", death)
        .with(Setup::ShortTombstones),
    usual("swapped-clusters", "each of two clusters is given the other's addresses", swapped)
        .with(Setup::Two),
];

fn failed_look_ups(run: &Run) -> Vec<u64> {
    run.cluster.nodes.iter().map(|node| node.count("nFailedLookUps")).collect()
}

fn restart(run: &mut Run, index: usize) -> Result<(), String> {
    run.cluster.nodes[index].leave(LEAVE_LIMIT)?;
    run.cluster.start(index)
}

/// Each node gets another kind of answer, since a look-up happens only every 10 s.
fn modes(run: &mut Run) -> Result<Proof, Unfinished> {
    let all = run.cluster.addresses("a");
    let before = failed_look_ups(run);
    let dead = run.cluster.network.dead_addresses(1000 - all.len());
    let lists = [all[..1].to_vec(), dead[..10].to_vec(), [&dead[..], &all].concat()];
    run.cluster.dns_says(move |index, _| {
        let bad = BAD_ANSWERS[index % BAD_ANSWERS.len()].clone();
        Some(lists.get(index).map_or(bad, |list| Answer::listing(list)))
    });
    run.cluster.wait_for_each("follows its answer, or keeps its peers", |_, node| {
        let index = node.target.index;
        let peers = node.count("peers") as usize;
        match [0, 10, 999].get(index) {
            Some(&wanted) => peers == wanted,
            None => node.count("nFailedLookUps") > before[index] && peers == all.len() - 1,
        }
    })?;
    run.endure()?;
    let queries = run.cluster.dns.count(|_| true);
    let over_tcp = run.cluster.dns.count(|query| query.over_tcp);
    Ok(format!("{queries} queries, {over_tcp} over TCP; nodes with 0, 10 and 999 peers"))
}

fn bad_aaaa(run: &mut Run) -> Result<Proof, Unfinished> {
    pin(run)?;
    run.cluster.dns_says(|index, query| BAD_ANSWERS.get(index).filter(|_| !query.is_a).cloned());
    for index in 0..BAD_ANSWERS.len() {
        restart(run, index)?;
        run.cluster.wait_until_all_are_known()?;
        let from = run.cluster.nodes[index].namespace.control;
        let asked = run.cluster.dns.count(|query| query.from == from && !query.is_a);
        ensure(asked > 0, || format!("node {index} has not asked for AAAA"))?;
    }
    Ok(format!("nodes found all peers despite {BAD_ANSWERS:?}"))
}

fn new_address(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut moves = Vec::new();
    for index in [1, run.cluster.nodes.len() - 1] {
        let old = run.cluster.nodes[index].namespace.data;
        run.cluster.nodes[index].leave(LEAVE_LIMIT)?;
        run.cluster.readdress(index)?;
        run.cluster.start(index)?;
        run.cluster.dns_is_good();
        let new = run.cluster.nodes[index].namespace.data;
        run.cluster.wait_until_ready()?;
        run.cluster.wait_until_all_are_known()?;
        run.spreads(index, 0, Duration::from_secs(5))?;
        run.spreads(0, index, Duration::from_secs(5))?;
        moves.push(format!("node {index} from {old} to {new}"));
    }
    Ok(moves.join(", "))
}

/// A cluster of its own, on the loopback addresses of the first namespace.
fn hundred(run: &mut Run) -> Result<Proof, Unfinished> {
    const FIRST_HTTP_PORT: u16 = 9000;
    let ips: Vec<Ipv4Addr> = (1..=100).map(|host| Ipv4Addr::new(127, 0, 1, host)).collect();
    let answer = Answer::listing(&ips);
    run.cluster.dns_says(move |_, query| (query.name == OTHER_SERVICE).then(|| answer.clone()));
    let mut nodes = Vec::new();
    for (&data, port) in ips.iter().zip(FIRST_HTTP_PORT..) {
        let mut node = Node::new(port.into(), run.cluster.nodes[0].namespace.clone());
        node.namespace.data = data;
        node.start(
            &run.cluster.binary,
            &[("SERVICE_DNS_NAME", OTHER_SERVICE), ("CLIENT_PORT", &port.to_string())],
        )?;
        nodes.push((SocketAddr::from((node.namespace.control, port)), node));
    }
    for (http, _) in &nodes {
        run.cluster.wait("each of 100 nodes lists 99", LOOK_UP_LIMIT, |_| {
            let peers = http::stats(*http).remove("peers");
            ensure(peers.as_deref() == Some("99"), || format!("{http} lists {peers:?}"))
        })?;
    }
    let over_tcp = run.cluster.dns.count(|query| query.over_tcp);
    ensure(over_tcp >= nodes.len(), || format!("only {over_tcp} queries over TCP"))?;
    Ok(format!("100 nodes list 99 peers each; {over_tcp} queries over TCP"))
}

fn at_rest(run: &mut Run) -> Result<Proof, Unfinished> {
    run.loads.iter_mut().for_each(|load| load.stop());
    // Look-ups are more frequent after a start.
    run.cluster.endure(LOOK_UP_LIMIT)?;
    run.cluster.dns_is_good();
    run.cluster.endure(Duration::from_secs(60))?;
    let asked = |node: &Node| run.cluster.dns.count(|query| query.from == node.namespace.control);
    let mut queries: Vec<usize> = run.cluster.nodes.iter().map(asked).collect();
    queries.sort_unstable();
    let proof = format!("queries of each node in a minute: {queries:?}");
    // The median, since a node rightly asks again if one of its exchanges fails.
    ensure((1..=12).contains(&queries[queries.len() / 2]), || proof.clone())?;
    Ok(proof)
}

/// Node 0 restarts while it can resolve only the name that lists itself, and must not conclude that it
/// is alone. The others must keep the addresses of the failing name.
pub fn one_name(run: &mut Run) -> Result<Proof, String> {
    pin(run)?;
    let answer = [ServerFailure, Refused, Silence][run.random.usize(..3)].clone();
    let proof = format!("{OTHER_SERVICE} got {answer:?}");
    let before = failed_look_ups(run);
    run.disturbed(|run| {
        run.cluster.dns_says(move |_, query| (query.name == OTHER_SERVICE).then(|| answer.clone()));
        restart(run, 0)?;
        run.cluster.wait("node 0 does not confirm replicas=all", START_LIMIT, |cluster| {
            let put = http::client(cluster.nodes[0].target.http).request(
                "PUT",
                "/map/all?replicas=all&wait=200ms",
                &[],
                b"",
            );
            let status = put.map_err(|broken| broken.to_string())?.status;
            let has_failed = cluster.nodes[0].count("nFailedLookUps") > 0;
            ensure(has_failed && status >= 500, || format!("it answers {status}"))
        })?;
        run.cluster.wait_for_each("keeps its peers after a failed look-up", |cluster, node| {
            let index = node.target.index;
            let peers = node.count("peers") as usize;
            index == 0
                || node.count("nFailedLookUps") > before[index] && peers + 1 == cluster.nodes.len()
        })?;
        run.cluster.dns_is_good();
        run.cluster.wait_until_all_are_known()
    })?;
    run.cluster.tally.fault("one of two names fails");
    Ok(proof)
}

fn death(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut before = failed_look_ups(run);
    run.cluster.dns.set(|_| Silence);
    // A newcomer without DNS knows no peer, but the others still connect to its address.
    restart(run, 0)?;
    before[0] = 0;
    let time = run.time.max(SHORT_MEMORY / 2 + Duration::from_secs(2));
    run.cluster.endure(time)?;
    let time = time
        + run.cluster.wait_for_each("notices that DNS is gone", |_, node| {
            node.count("nFailedLookUps") > before[node.target.index]
        })?;
    let queries = run.cluster.dns.count(|_| true);
    Ok(format!("{queries} queries unanswered in {} s; node 0 restarted meanwhile", time.as_secs()))
}

fn swapped(run: &mut Run) -> Result<Proof, Unfinished> {
    let refused = |node: &Node| node.count("nRefusedCluster");
    let before: Vec<u64> = run.cluster.nodes.iter().map(refused).collect();
    let [a, b] = ["a", "b"].map(|name| run.cluster.addresses(name));
    run.cluster
        .dns_says(move |index, _| Some(Answer::listing(if index < a.len() { &b } else { &a })));
    run.cluster.wait_for_each("refuses the other cluster", |_, node| {
        refused(node) > before[node.target.index]
    })?;
    run.endure()?;
    let count = run.cluster.nodes.iter().map(refused).sum::<u64>() - before.iter().sum::<u64>();
    Ok(format!("{count} exchanges refused for the cluster's name"))
}
