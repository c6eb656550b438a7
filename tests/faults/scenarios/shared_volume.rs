//! Scenarios: all nodes share one volume, and the node that saves for all of them fails.
//!
//! Each ends with a power cut, so that the checker finds what only the volume had to keep.

use super::steps::{DnsAtStart, FREEZE_LIMIT, cut_power, pin_keys, wait_until_saved};
use crate::cluster::START_LIMIT;
use crate::history::{Departure, Fate};
use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::Setup;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

const HEAL_LIMIT: Duration = Duration::from_secs(60);

pub const SCENARIOS: &[Scenario] =
    &[scenario("saver-cut-off", "the node that saves for all is cut off and exits", cut_off)
        .with(Setup::SharedVolume)];

fn cut_off(run: &mut Run) -> Result<Proof, Unfinished> {
    pin_keys(run)?;
    let proof = cut_off_saver(run, true)?;
    wait_until_healed(run)?;
    Ok(proof)
}

/// Waits until one node saves, one pair of files is left, and no node has a problem with the
/// volume.
pub fn wait_until_healed(run: &Run) -> Result<(), String> {
    run.cluster.wait_until_ready()?;
    run.cluster.wait("the volume has healed", HEAL_LIMIT, |cluster| {
        let entries = fs::read_dir(cluster.volume(0)).map_err(|error| error.to_string())?;
        let mut names: Vec<_> = entries.flatten().map(|entry| entry.file_name()).collect();
        names.retain(|name| !["map", "map.journal", "map.lock"].iter().any(|usual| name == usual));
        ensure(names.is_empty(), || format!("the volume has {names:?}"))?;

        for node in cluster.running() {
            let problems = node.problems();
            ensure(!problems.contains("snapshot_"), || problems.clone())?;
        }

        // The clients write through all nodes meanwhile.
        let saves = || Vec::from_iter(cluster.running().map(|it| it.count("nSnapshotsWritten")));
        let before = saves();
        wait_until_saved(run)?;
        let savers = saves().iter().zip(before).filter(|&(&now, before)| now > before).count();
        ensure(savers == 1, || format!("{savers} nodes save"))
    })?;
    Ok(())
}

/// The saver is frozen with its lock, until the power fails.
pub fn freeze_saver(run: &mut Run) -> Result<(), String> {
    let saver = find_saver(run)?;

    run.disturbed(|run| {
        run.cluster.nodes[saver].freeze()?;
        run.cluster.wait("the saver is frozen", FREEZE_LIMIT, |cluster| {
            cluster.nodes[saver].check_frozen()
        })?;
        run.cluster.nodes[saver].target.record_end(Fate::Lost);
        run.cluster.tally.fault("hanging saver");

        wait_for_second_snapshot(run)?;
        cut_power(run, DnsAtStart::Working)
    })
}

/// The saver reaches no other node until the power fails. If it `exits` meanwhile, its successor
/// has to merge what it has saved.
pub fn cut_off_saver(run: &mut Run, exits: bool) -> Result<Proof, String> {
    let saver = find_saver(run)?;

    run.disturbed(|run| {
        run.cluster.connect_only(|from, to| from != saver && to != saver);
        let left = Instant::now();
        run.cluster.tally.fault("cut-off saver");
        let took = wait_for_second_snapshot(run)?;

        if exits {
            wait_until_saved(run)?;
            run.cluster.nodes[saver].leave()?;
            run.cluster.wait("another node has the lock", START_LIMIT, |cluster| {
                ensure(cluster.running().any(|node| node.holds_file_lock()), || "none has".into())
            })?;
        }

        cut_power(run, DnsAtStart::Working)?;
        run.record_absence(&[saver], Departure::CutOff, left);
        Ok(format!("node {saver} was cut off, and another saved after {took:.1?}"))
    })
}

/// Waits until one node saves for all, and returns its index.
fn find_saver(run: &Run) -> Result<usize, String> {
    run.cluster.wait_until_ready()?;
    run.cluster.wait("there is one snapshot", START_LIMIT, |_| {
        ensure(!has_second_snapshot(run), || "there are several".into())
    })?;

    let saver = run.cluster.running().find(|node| node.holds_file_lock());
    Ok(saver.ok_or("no node holds the lock")?.target.index)
}

fn wait_for_second_snapshot(run: &Run) -> Result<Duration, String> {
    run.cluster.wait("another node saves", START_LIMIT, |_| {
        ensure(has_second_snapshot(run), || "there is one snapshot".into())
    })
}

fn has_second_snapshot(run: &Run) -> bool {
    let volume = run.cluster.volume(0);
    (1..=4).any(|number| Path::new(&format!("{volume}/map.aside-{number}")).exists())
}
