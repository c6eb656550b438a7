//! Scenarios: faults of the network between the nodes.

use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::Setup;
use crate::wire::{Faults, Link, SLOW_BYTE};
use std::time::Duration;

/// A write must cross a bad network within this time.
const SPREAD_LIMIT: Duration = Duration::from_secs(20);

/// Fewer packets would say nothing about the share that a fault affects.
const MIN_PACKETS: u64 = 100;

/// A value of this size needs full-size packets.
const LARGE_VALUE_BYTES: usize = 3000;

pub const SCENARIOS: &[Scenario] = &[
    scenario("one-way", "packets from one half to the other are lost, not those back", one_way),
    scenario("bridge", "two halves that only one node connects", bridge),
    scenario("loss", "20 % of all packets are lost", loss),
    scenario("small-mtu", "packets above 600 to 1400 bytes vanish", small_mtu).with(Setup::Fresh),
    scenario("slow-link", "a large value has to cross 64 kbit/s", slow_link).with(Setup::Fresh),
];

fn one_way(run: &mut Run) -> Result<Proof, Unfinished> {
    let half = run.cluster.nodes.len() / 2;
    let dropped = block_links(run, |from, to| from >= half || to < half)?;
    Ok(format!("{dropped} packets from the first half to the second dropped, none back"))
}

fn bridge(run: &mut Run) -> Result<Proof, Unfinished> {
    let last = run.cluster.nodes.len() - 1;
    let half = run.cluster.nodes.len() / 2;
    let dropped =
        block_links(run, |from, to| from == 0 || to == 0 || (from < half) == (to < half))?;

    let took = run.time_to_spread(1, last, SPREAD_LIMIT)?;
    Ok(format!("{dropped} packets dropped; across the bridge in {:.1} s", took.as_secs_f64()))
}

/// Drops, for a while, all packets on the links for which `may_pass` is false. Returns their
/// number.
fn block_links(run: &mut Run, may_pass: impl Fn(usize, usize) -> bool) -> Result<u64, String> {
    let before = run.cluster.wire.counts().blocked;
    run.cluster.connect_only(may_pass);
    run.endure()?;

    let dropped = run.cluster.wire.counts().blocked - before;
    ensure(dropped > 0, || "no packet was sent over a blocked link".into())?;
    Ok(dropped)
}

/// A write must still cross the network.
fn loss(run: &mut Run) -> Result<Proof, Unfinished> {
    const LOSS: f64 = 0.2;

    let before = run.cluster.wire.counts();
    run.cluster.wire.set(Faults { loss: LOSS, ..Faults::default() });
    run.endure()?;

    let took = run.time_to_spread(0, run.cluster.nodes.len() - 1, SPREAD_LIMIT)?;
    let after = run.cluster.wire.counts();

    let lost = after.lost - before.lost;
    let all = lost + after.delivered - before.delivered;
    ensure(all > MIN_PACKETS && lost as f64 > all as f64 * LOSS / 2.0, || {
        format!("{lost} of {all} packets lost, instead of a share of about {LOSS}")
    })?;
    Ok(format!("{lost} of {all} packets lost; a write got through in {took:.1?}"))
}

fn small_mtu(run: &mut Run) -> Result<Proof, Unfinished> {
    run.cluster.wait_until_ready()?;
    run.disturbed(|run| expect_mtu_in_log(run))?;

    let (dropped, proof) = drop_large_packets(run)?;
    ensure(dropped > 0, || "no packet was too long".into())?;
    Ok(proof)
}

/// Not every stall proves a small MTU: a pooled connection that never answers may just have died.
/// So here the hello passes, and the value stalls only after the peer has asked for it.
fn expect_mtu_in_log(run: &Run) -> Result<(), String> {
    const MTU_ABOVE_ANY_HELLO: usize = 1400;
    const UNPUSHED_VALUE_BYTES: usize = 15_000;

    let clients = run.clients();
    let writer = run.cluster.nodes.last().ok_or("it takes a node")?;
    run.cluster.wire.set(Faults { mtu: Some(MTU_ABOVE_ANY_HELLO), ..Faults::default() });
    clients.put(&writer.target, &clients.unique_key("large"), &"x".repeat(UNPUSHED_VALUE_BYTES));

    let is_logged = |_: &_| ensure(writer.log.lines_with("MTU") > 0, || "it does not".into());
    run.cluster.wait("the writer's log names the cause", SPREAD_LIMIT, is_logged)?;
    run.cluster.wire.heal();
    Ok(())
}

/// Lowers the MTU. A value that needs full-size packets must arrive nevertheless, and must not
/// block the writes after it.
///
/// Returns how many packets were dropped: none, if an earlier fault has made the nodes use small
/// ones.
pub fn drop_large_packets(run: &mut Run) -> Result<(u64, Proof), String> {
    run.cluster.wait_until_ready()?;

    let mtu = run.random.usize(600..=1400);
    let before = run.cluster.wire.counts().oversized;
    let clients = run.clients();
    let key = clients.unique_key("large");

    run.disturbed(|run| {
        run.cluster.wire.set(Faults { mtu: Some(mtu), ..Faults::default() });
        clients.put(&run.cluster.nodes[0].target, &key, &"x".repeat(LARGE_VALUE_BYTES));

        let mut slowest = Duration::ZERO;
        for to in 1..run.cluster.nodes.len() {
            slowest = slowest.max(run.time_to_spread(0, to, SPREAD_LIMIT)?);
        }
        run.cluster.wait_for_each("has the large value", |node| {
            clients.get(&node.target, &key).value.is_some()
        })?;

        let dropped = run.cluster.wire.counts().oversized - before;
        run.cluster.wire.heal();
        if dropped > 0 {
            run.cluster.tally.fault("small MTU");
        }

        let proof = format!(
            "{dropped} packets above {mtu} bytes dropped; small writes took up to {slowest:.1?}"
        );
        Ok((dropped, proof))
    })
}

/// Only the writer reaches the slow node, so that the clients' other writes leave room on the link.
fn slow_link(run: &mut Run) -> Result<Proof, Unfinished> {
    const VALUE_BYTES: u32 = 100_000;
    let least_time = SLOW_BYTE * VALUE_BYTES;

    run.cluster.wait_until_ready()?;
    run.cluster.restart_before_next();
    let clients = run.clients();
    let key = clients.unique_key("large");

    let took = run.disturbed(|run| {
        let [writer, slow, others @ ..] = &run.cluster.nodes[..] else {
            return Err("it takes two nodes".into());
        };
        let to = slow.namespace.data;
        let blocked = others.iter().map(|other| Link { from: other.namespace.data, to }).collect();
        run.cluster.wire.set(Faults { slow_receiver: Some(to), blocked, ..Faults::default() });

        clients.put(&writer.target, &key, &"x".repeat(VALUE_BYTES as usize));
        run.cluster.wait("the value arrives", 10 * least_time, |_| {
            ensure(clients.get(&slow.target, &key).value.is_some(), || "it has not".into())
        })
    })?;
    ensure(took >= least_time / 2, || format!("the link was not slow: {took:.1?}"))?;

    let problems = run.cluster.nodes[1].problems();
    ensure(problems.contains("slow_link") && !problems.contains("peers_unreachable"), || problems)?;
    Ok(format!("{VALUE_BYTES} bytes arrived after {took:.1?}"))
}
