//! Scenarios: faults of DNS, such as missing, wrong or too many answers.

use super::steps::pin_keys;
use crate::cluster::{LOOK_UP_LIMIT, START_LIMIT};
use crate::dns::Answer::{self, NoData, NoSuchName, Refused, ServerFailure, Silence};
use crate::http;
use crate::network::OTHER_SERVICE;
use crate::node::Node;
use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::Setup;
use std::net::{Ipv4Addr, SocketAddr};

/// Every way for a nameserver to give no address.
pub const BAD_ANSWERS: [Answer; 5] = [ServerFailure, Refused, Silence, NoSuchName, NoData];

pub const SCENARIOS: &[Scenario] = &[
    scenario("dns-modes", "errors, silence, no address, 1000, only dead ones, only our own", modes)
        .with(Setup::Fresh),
    scenario("dns-aaaa", "nodes start while AAAA queries fail in every way", bad_aaaa),
    scenario("dns-hundred", "100 more nodes, in one answer over TCP", hundred),
    scenario("dns-one-name", "one of two names fails, and a node starts", |run| Ok(one_name(run)?))
        .with(Setup::TwoNames),
];

/// Each node gets another kind of answer, all at once, since a look-up happens only every 10 s.
fn modes(run: &mut Run) -> Result<Proof, Unfinished> {
    let live = run.cluster.addresses();
    let dead = run.cluster.network.dead_addresses(1000 - live.len());
    let failures_before = failed_look_ups(run);

    // The first nodes get these lists, and must then have so many peers. The others get errors.
    let lists = [live[..1].to_vec(), dead[..10].to_vec(), [&dead[..], &live].concat()];
    let expected_peers = [0, 10, 999];
    run.cluster.override_dns(move |asker, _| match lists.get(asker) {
        Some(list) => Some(Answer::listing(list)),
        None => Some(BAD_ANSWERS[asker % BAD_ANSWERS.len()].clone()),
    });

    run.cluster.wait_for_each(
        "follows its answer, or keeps its peers",
        |node| match expected_peers.get(node.target.index) {
            Some(&expected) => node.count("peers") == expected,
            None => has_failed_since(node, &failures_before) && node.known_nodes() == live.len(),
        },
    )?;
    run.endure()?;

    let queries = run.cluster.dns.count(|_| true);
    let over_tcp = run.cluster.dns.count(|query| query.over_tcp);
    Ok(format!("{queries} queries, {over_tcp} over TCP; nodes with 0, 10 and 999 peers"))
}

fn bad_aaaa(run: &mut Run) -> Result<Proof, Unfinished> {
    pin_keys(run)?;
    run.cluster.override_dns(
        |asker, query| if query.is_a { None } else { BAD_ANSWERS.get(asker).cloned() },
    );

    for index in 0..BAD_ANSWERS.len() {
        restart(run, index)?;
        run.cluster.wait_until_all_are_known()?;

        let from = run.cluster.nodes[index].namespace.control;
        let asked = run.cluster.dns.count(|query| query.from == from && !query.is_a);
        ensure(asked > 0, || format!("node {index} has not asked for AAAA"))?;
    }
    Ok(format!("nodes found all peers despite {BAD_ANSWERS:?}"))
}

/// Starts a cluster of its own, on loopback addresses within the first node's namespace.
fn hundred(run: &mut Run) -> Result<Proof, Unfinished> {
    const FIRST_HTTP_PORT: u16 = 9000;

    let ips: Vec<Ipv4Addr> = (1..=100).map(|host| Ipv4Addr::new(127, 0, 1, host)).collect();
    answer_other_name_with(run, Answer::listing(&ips));

    let mut nodes = Vec::new();
    for (&data, port) in ips.iter().zip(FIRST_HTTP_PORT..) {
        let mut node = Node::new(port.into(), run.cluster.nodes[0].namespace.clone());
        node.namespace.data = data;
        node.start(
            &run.cluster.binary,
            &[
                ("CLUSTER", "hundred"),
                ("SERVICE_DNS_NAME", OTHER_SERVICE),
                ("CLIENT_PORT", &port.to_string()),
            ],
        )?;
        nodes.push((SocketAddr::from((node.namespace.control, port)), node));
    }

    for (address, _) in &nodes {
        run.cluster.wait("each of 100 nodes lists 99", LOOK_UP_LIMIT, |_| {
            let peers = http::stats(*address).remove("peers");
            ensure(peers.as_deref() == Some("99"), || format!("{address} lists {peers:?}"))
        })?;
    }
    let over_tcp = run.cluster.dns.count(|query| query.over_tcp);
    ensure(over_tcp >= nodes.len(), || format!("only {over_tcp} queries over TCP"))?;
    Ok(format!("100 nodes list 99 peers each; {over_tcp} queries over TCP"))
}

/// Node 0 restarts while it can resolve only the name that lists itself, and must not conclude that
/// it is alone. The others must keep the addresses of the failing name.
pub fn one_name(run: &mut Run) -> Result<Proof, String> {
    pin_keys(run)?;
    let answer = [ServerFailure, Refused, Silence][run.random.usize(..3)].clone();
    let proof = format!("{OTHER_SERVICE} got {answer:?}");
    let failures_before = failed_look_ups(run);

    run.disturbed(|run| {
        answer_other_name_with(run, answer);
        restart(run, 0)?;
        run.cluster.wait("node 0 does not confirm replicas=all", START_LIMIT, |cluster| {
            check_refuses_replicas_all(&cluster.nodes[0])
        })?;

        let size = run.cluster.nodes.len();
        run.cluster.wait_for_each("keeps its peers after a failed look-up", |node| {
            let was_restarted = node.target.index == 0;
            was_restarted
                || (has_failed_since(node, &failures_before) && node.known_nodes() == size)
        })?;

        run.cluster.heal_dns();
        run.cluster.wait_until_all_are_known()
    })?;

    run.cluster.tally.fault("one of two names fails");
    Ok(proof)
}

/// A node whose look-up has failed cannot know how many "all" are.
fn check_refuses_replicas_all(node: &Node) -> Result<(), String> {
    let target = "/map/all?replicas=all&wait=200ms";
    let response = http::client(node.target.http).request("PUT", target, &[], b"");
    let status = response.map_err(|error| error.to_string())?.status;

    let has_failed = node.count("nFailedLookUps") > 0;
    ensure(has_failed && status >= 500, || format!("it answers {status}"))
}

fn answer_other_name_with(run: &Run, answer: Answer) {
    run.cluster.override_dns(move |_, query| (query.name == OTHER_SERVICE).then(|| answer.clone()));
}

/// Whether a look-up of this node has failed since [`failed_look_ups`] returned `before`.
fn has_failed_since(node: &Node, before: &[u64]) -> bool {
    node.count("nFailedLookUps") > before[node.target.index]
}

fn failed_look_ups(run: &Run) -> Vec<u64> {
    run.cluster.nodes.iter().map(|node| node.count("nFailedLookUps")).collect()
}

fn restart(run: &mut Run, index: usize) -> Result<(), String> {
    run.cluster.nodes[index].leave()?;
    run.cluster.start(index)
}
