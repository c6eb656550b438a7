//! Scenarios: the power fails for all nodes, and they restart from their snapshots.

use super::steps::pin_keys;
use crate::checker::SEEN_AFTER;
use crate::clock::Clock;
use crate::cluster::START_LIMIT;
use crate::dns::Answer;
use crate::history::Departure;
use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::{SHORT_TOMBSTONE_TTL, Setup};
use std::time::{Duration, Instant, UNIX_EPOCH};

pub const SCENARIOS: &[Scenario] = &[
    scenario("power-cut", "all nodes are killed, and start with or without DNS", twice)
        .with(Setup::Snapshots),
    scenario("power-cut-isolated", "the same after one was isolated for TOMBSTONE_TTL", isolated)
        .with(Setup::SnapshotsAndShortTombstones),
    scenario("power-cut-1970", "the same, and one comes back in 1970", wrong_clock)
        .with(Setup::SnapshotsAndClocks),
];

/// Whether DNS answers when the power is back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DnsAtStart {
    Working,
    Failing,
}

/// Waits for as long as it may take until the writes so far are on disk.
pub fn wait_until_saved(run: &Run) -> Result<(), String> {
    run.cluster.endure(run.cluster.setup.saved_after().ok_or("the nodes have no volumes")?)
}

/// Kills all nodes at random moments and starts them together, node 0 with `environment`. Returns
/// how long they took to become ready.
pub fn cut(
    run: &mut Run,
    dns: DnsAtStart,
    environment: &[(&str, &str)],
) -> Result<Duration, String> {
    // The checker expects pinned keys on every ready node, so they have to be on disk.
    wait_until_saved(run)?;

    run.disturbed(|run| {
        let mut order: Vec<usize> = (0..run.cluster.nodes.len()).collect();
        run.random.shuffle(&mut order);
        for &index in &order {
            run.pause_ms(..50)?;
            if run.cluster.nodes[index].is_started() {
                run.cluster.nodes[index].kill()?;
            }
        }

        run.cluster.wire.heal();
        match dns {
            DnsAtStart::Working => run.cluster.heal_dns(),
            DnsAtStart::Failing => run.cluster.override_dns(|_, _| Some(Answer::ServerFailure)),
        }
        for index in order {
            run.cluster.start_with(index, if index == 0 { environment } else { &[] })?;
        }

        if dns == DnsAtStart::Failing {
            run.cluster.wait_for_each("has tried DNS", |node| node.count("nFailedLookUps") > 1)?;
            run.cluster.heal_dns();
        }

        run.cluster.tally.fault("power cut");
        run.cluster.wait_until_ready()
    })
}

fn twice(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut took = Vec::new();
    for dns in [DnsAtStart::Working, DnsAtStart::Failing] {
        pin_keys(run)?;
        took.push(cut(run, dns, &[])?);
    }
    Ok(format!(
        "all killed twice, ready after {took:.1?}; {} keys are back",
        run.cluster.nodes[0].count("keys")
    ))
}

/// Node 0 is cut off before the power fails. Its snapshot is recent, but has keys that the others
/// have deleted and whose tombstones they have purged.
fn isolated(run: &mut Run) -> Result<Proof, Unfinished> {
    let clients = run.clients();
    let writer = run.cluster.nodes[1].target.clone();
    let prefix = format!("{}-gone-", clients.prefix);
    let keys: Vec<String> = (0..10).map(|number| format!("{prefix}{number}")).collect();

    for key in &keys {
        clients.put(&writer, key, key);
    }
    run.cluster.wait("node 0 has the keys", START_LIMIT, |cluster| {
        ensure(cluster.map(0, &prefix)?.len() == keys.len(), || "it lacks some".into())
    })?;
    pin_keys(run)?;
    // Unless peers have confirmed that node 0 has the keys, the keys may come back.
    run.cluster.endure(Duration::from_micros(SEEN_AFTER) + Duration::from_secs(1))?;

    run.disturbed(|run| {
        run.cluster.connect_only(|from, to| from != 0 && to != 0);
        let left = Instant::now();

        let delete = |key: &String| clients.delete(&writer, key).is_acknowledged();
        ensure(keys.iter().all(delete), || "node 1 has refused a deletion".into())?;
        run.cluster.endure(SHORT_TOMBSTONE_TTL)?;
        ensure(run.cluster.map(0, &prefix)?.len() == keys.len(), || {
            "node 0 was not isolated".into()
        })?;

        cut(run, DnsAtStart::Working, &[])?;
        run.record_absence(&[0], Departure::CutOff, left);
        Ok::<(), String>(())
    })?;

    let dropped = run.cluster.nodes[0].count("nEntriesPurged");
    ensure(dropped >= keys.len() as u64, || format!("node 0 has dropped only {dropped} entries"))?;
    Ok(format!("node 0 dropped {dropped} entries of its file"))
}

fn wrong_clock(run: &mut Run) -> Result<Proof, Unfinished> {
    let clock = Clock::new()?;
    let since_1970 = UNIX_EPOCH.elapsed().unwrap_or_default();
    clock.set(&format!("-{}s", since_1970.as_secs()))?;
    run.clients().recorder.record_that_clocks_jump();

    pin_keys(run)?;
    cut(run, DnsAtStart::Working, &clock.environment())?;
    run.time_to_spread(0, 1, START_LIMIT)?;
    run.time_to_spread(1, 0, START_LIMIT)?;

    let off = run.cluster.nodes[0].count("nClocksOff");
    ensure(off > 0, || "node 0 has not noticed its clock".into())?;

    run.cluster.restart_before_next();
    Ok(format!("node 0 came back in 1970, and met {off} clocks that differ"))
}
