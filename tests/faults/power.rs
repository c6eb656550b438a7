//! Scenarios: the power fails for all nodes, and they restart from their snapshots.

use crate::checker::{SAVED_AFTER, SEEN_AFTER};
use crate::cluster::{SHORT_MEMORY, START_LIMIT, Setup};
use crate::dns::Answer;
use crate::history::{Departure, Kind, Outcome};
use crate::nemesis::pin;
use crate::processes::Clock;
use crate::scenarios::{Proof, Run, Scenario, Unfinished, ensure, usual};
use crate::wire::Faults;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// The scenarios of this file.
pub const SCENARIOS: &[Scenario] = &[
    usual("power-cut", "all nodes are killed, and start with or without DNS", twice)
        .with(Setup::Snapshots),
    usual("power-cut-isolated", "the same after one was isolated for TOMBSTONE_TTL", isolated)
        .with(Setup::SnapshotsAndShortTombstones),
    usual("power-cut-1970", "the same, and one comes back in 1970", wrong_clock)
        .with(Setup::SnapshotsAndClocks),
];

/// Kills all nodes at random moments and starts them together, node 0 with `environment`. Returns
/// how long they took to become ready.
pub fn cut(run: &mut Run, has_dns: bool, environment: &[(&str, &str)]) -> Result<Duration, String> {
    // The checker expects pinned keys on every ready node, so they have to be on disk.
    run.cluster.endure(Duration::from_micros(SAVED_AFTER))?;
    run.disturbed(|run| {
        let mut order: Vec<usize> = (0..run.cluster.nodes.len()).collect();
        run.random.shuffle(&mut order);
        for &index in &order {
            run.cluster.endure(Duration::from_millis(run.random.u64(..50)))?;
            run.cluster.nodes[index].kill()?;
        }
        run.cluster.wire.set(Faults::default());
        run.cluster.dns_says(move |_, _| (!has_dns).then_some(Answer::ServerFailure));
        for index in order {
            run.cluster.start_with(index, if index == 0 { environment } else { &[] })?;
        }
        run.cluster.wait_for_each("has tried DNS", |_, node| {
            has_dns || node.count("nFailedLookUps") > 1
        })?;
        run.cluster.dns_is_good();
        run.cluster.tally.fault("power cut");
        run.cluster.wait_until_ready()
    })
}

fn twice(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut took = Vec::new();
    for has_dns in [true, false] {
        pin(run)?;
        took.push(cut(run, has_dns, &[])?);
    }
    Ok(format!(
        "all killed twice, ready after {took:.1?}; {} keys are back",
        run.cluster.nodes[0].count("keys")
    ))
}

/// Node 0's file is recent, but has keys whose tombstones the others have purged.
fn isolated(run: &mut Run) -> Result<Proof, Unfinished> {
    let common = run.loads[0].common.clone();
    let writer = run.cluster.nodes[1].target.clone();
    let prefix = format!("{}-gone-", common.prefix);
    let keys: Vec<String> = (0..10).map(|number| format!("{prefix}{number}")).collect();
    for key in &keys {
        common.ask(&writer, Kind::Put, key, Some(key.clone()));
    }
    run.cluster.wait("node 0 has the keys", START_LIMIT, |cluster| {
        ensure(cluster.map(0, &prefix)?.len() == keys.len(), || "it lacks some".into())
    })?;
    pin(run)?;
    run.cluster.endure(Duration::from_micros(SEEN_AFTER) + Duration::from_secs(1))?;
    run.disturbed(|run| {
        run.cluster.connect_only(|from, to| from != 0 && to != 0);
        let left = Instant::now();

        let deleted =
            |key: &String| common.ask(&writer, Kind::Delete, key, None) == Outcome::Acknowledged;
        ensure(keys.iter().all(deleted), || "node 1 has refused a deletion".into())?;
        run.cluster.endure(SHORT_MEMORY)?;
        ensure(run.cluster.map(0, &prefix)?.len() == keys.len(), || {
            "node 0 was not isolated".into()
        })?;
        cut(run, true, &[])?;
        run.were_absent(&[0], Departure::CutOff, left);
        Ok::<(), String>(())
    })?;

    let dropped = run.cluster.nodes[0].count("nEntriesPurged");
    ensure(dropped >= keys.len() as u64, || format!("node 0 has dropped only {dropped} entries"))?;
    Ok(format!("node 0 dropped {dropped} entries of its file"))
}

fn wrong_clock(run: &mut Run) -> Result<Proof, Unfinished> {
    let clock = Clock::new()?;
    clock.set(&format!("-{}s", UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()))?;
    run.loads[0].common.recorder.clocks_jump();
    pin(run)?;
    cut(run, true, &clock.environment())?;
    run.spreads(0, 1, START_LIMIT)?;
    run.spreads(1, 0, START_LIMIT)?;
    let off = run.cluster.nodes[0].count("nClocksOff");
    ensure(off > 0, || "node 0 has not noticed its clock".into())?;
    run.cluster.restart_before_next();
    Ok(format!("node 0 came back in 1970, and met {off} clocks that differ"))
}
