//! Episodes in which pods are away for longer than `TOMBSTONE_TTL`, and return with their old maps.
//!
//! Each episode begins with one pod and an empty volume, and brings about one situation. The seed
//! draws the size of the group, who departs and how, and what else happens meanwhile.

mod deployment;
mod small_map;

use crate::cluster::LOOK_UP_LIMIT;
use crate::history::Departure::{self, CutOff, Drained, Frozen, Killed};
use crate::load::Pace;
use crate::node::Node;
use crate::scenario::{CauseFault, Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::{ABSENCES_TOMBSTONE_TTL, Setup};
use crate::wire::Faults;
use deployment::{Deployment, Listing};
use std::time::{Duration, Instant};

pub const SCENARIOS: &[Scenario] = &[
    situation("away-offline", "a pod is cut off, and writes and deletes meanwhile", offline),
    situation("away-drained", "a pod writes, drains, and returns on its volume", drained),
    situation("away-pair", "one of two pods leaves, and the other restarts and deletes", pair),
    situation("away-empty", "a pod returns to an empty map", empty),
    situation("away-running-out", "a pod returns while tombstones run out", running_out),
    situation("away-visitors", "short-lived pods come and go while one is away", visitors),
    situation("away-power", "the power fails while a pod is away", power),
    situation("away-parts", "two parts of a group are apart", two_parts),
    situation("away-anew", "a pod returns to a group that has begun anew", anew),
    small_map::ABSENCE,
    small_map::POWER_CUT,
];

/// This situation takes several times as long as the others.
pub const CROWD: Scenario = situation("away-crowd", "over a thousand pods come and go", crowd);

const fn situation(name: &'static str, about: &'static str, cause_fault: CauseFault) -> Scenario {
    scenario(name, about, cause_fault).with(Setup::Absences)
}

const DEPARTURES: [Departure; 4] = [CutOff, Frozen, Killed, Drained];
/// Keys that a situation writes or deletes in one go, beside what the clients do.
const BATCH: usize = 30;
/// The fewest pods that stay. A draining pod hands over to two, and a lone pod purges no
/// tombstones.
const STAYING: usize = 2;
/// The largest group. The other nodes are for pods that come later.
const MAX_SIZE: usize = 5;
/// More processes than a sidecar remembers.
const CROWD_SIZE: usize = 1300;
/// So many tombstones run out one after another, in [`BURST_STEPS`] steps.
const BURST: usize = 1000;
const BURST_STEPS: usize = 100;
const BURST_PAUSE: Duration = Duration::from_millis(15);

fn offline(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    let old = grow(&mut pods, 2, 2 * BATCH)?;
    let (deleted_offline, deleted_by_others) = old.split_at(BATCH);

    let offline = depart_any(&mut pods, &[CutOff])?;
    sometimes_another_departs(&mut pods)?;

    pods.write(offline, BATCH)?;
    pods.delete(offline, deleted_offline)?;
    delete_anywhere(&mut pods, deleted_by_others)?;
    pods.happened("writes and deletions offline");

    end_absences(pods)
}

fn drained(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    let old = grow(&mut pods, STAYING + 1, BATCH)?;

    let is_newcomer = pods.run.random.u8(..4) == 0;
    let leaving = if is_newcomer { pods.add(1)?[0] } else { pods.any_present() };

    // Writing stops, since peers that push writes to the pod would learn from that what it has.
    pods.set_pace(Pace::OnlyReading);
    pods.run.pause_ms(300..1300)?;

    let last = pods.write(leaving, 1)?;
    let listing = any_listing(&mut pods);
    pods.depart(&[leaving], Drained, listing)?;

    pods.set_pace(Pace::Writing);
    sometimes_another_departs(&mut pods)?;

    delete_anywhere(&mut pods, &[old, last].concat())?;
    pods.happened("last writes deleted after a drain");

    end_absences(pods)
}

fn pair(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    let first = pods.any_present();
    let old = pods.write(first, BATCH)?;

    // Without writes, the first pod has no other reason to save that it has met the second.
    if pods.run.random.u8(..3) > 0 {
        pods.set_pace(Pace::OnlyReading);
        pods.settle()?;
    }
    pods.scale_up(2)?;
    pods.settle()?;

    let second = pods.present().into_iter().find(|&pod| pod != first).expect("there are two");
    pods.depart(&[second], Drained, Listing::Unlisted)?;

    if pods.run.random.bool() {
        pods.run.cluster.nodes[first].leave()?;
    } else {
        pods.settle_departures()?;
        pods.switch_off(&[first])?;
    }
    pods.switch_on(&[first])?;
    pods.wait_until_ready(&[first])?;

    pods.set_pace(Pace::Writing);
    pods.delete(first, &old)?;
    pods.wait_until_purged_alone(first, &old[0])?;
    pods.outlast_tombstones()?;
    pods.bring_back(&[second])?;
    pods.happened("scale down, restart, scale up");

    Ok(pods.finish()?)
}

fn empty(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    pods.write(0, BATCH)?;
    let size = pods.run.random.usize(STAYING + 1..=MAX_SIZE);
    pods.scale_up(size)?;
    pods.set_pace(Pace::OnlyReading);
    pods.settle()?;

    // Cuts are favoured: only a pod that keeps running may be called by a peer before it calls one.
    let ways: &[Departure] = if pods.run.random.bool() { &[CutOff] } else { &DEPARTURES };
    let departure = ways[pods.run.random.usize(..ways.len())];

    // DNS must drop the pod, since the tombstone of a key with a TTL waits for all listed pods.
    let absent = pods.any_present();
    pods.depart(&[absent], departure, Listing::Unlisted)?;

    let present = pods.present();
    pods.delete_all(present[0])?;
    pods.run.cluster.wait("the maps are empty", LOOK_UP_LIMIT, |cluster| {
        present.iter().try_for_each(|&pod| check_empty(&cluster.nodes[pod]))
    })?;

    pods.bring_back(&[absent])?;
    pods.happened("return to an empty map");

    Ok(pods.finish()?)
}

fn check_empty(node: &Node) -> Result<(), String> {
    let stats = node.stats();
    let counts = ["keys", "tombstones"].map(|name| stats.get(name).map(String::as_str));
    ensure(counts == [Some("0"), Some("0")], || {
        format!("node {} has keys and tombstones {counts:?}", node.target.index)
    })
}

fn running_out(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    let old = grow(&mut pods, STAYING + 1, BURST)?;

    // A pod that was cut off calls again whenever it likes, and would miss the moment.
    let absent = depart_any(&mut pods, &[Frozen, Killed, Drained])?;

    let deleter = pods.any_present();
    for keys in old.chunks(BURST / BURST_STEPS) {
        pods.delete(deleter, keys)?;
        pods.run.cluster.endure(BURST_PAUSE)?;
    }

    let most = pods.run.cluster.nodes[deleter].count("tombstones");
    let at_return = most.saturating_sub(pods.run.random.u64(1..BURST as u64 / 3));
    pods.run.cluster.endure(ABSENCES_TOMBSTONE_TTL / 4)?;
    pods.run.cluster.wait("tombstones run out", LOOK_UP_LIMIT, |cluster| {
        let now = cluster.nodes[deleter].count("tombstones");
        ensure(now < at_return, || format!("node {deleter} has {now}, and had {most}"))
    })?;

    // The longer an exchange takes, the more tombstones run out between its turns.
    let delay = Duration::from_millis(pods.run.random.u64(10..60));
    let before = pods.run.cluster.nodes[deleter].count("tombstones");
    pods.bring_back_while(&[absent], |pods| {
        pods.run.cluster.wire.set(Faults { delay, ..Faults::default() });
        pods.switch_on(&[absent])
    })?;

    // A busy machine may miss the moment, which is no fault of the sidecar.
    if pods.run.cluster.nodes[deleter].count("tombstones") < before {
        pods.happened("return while tombstones run out");
    }
    Ok(pods.finish()?)
}

fn visitors(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    let old = grow(&mut pods, STAYING + 1, BATCH)?;

    depart_any(&mut pods, &DEPARTURES)?;
    sometimes_another_departs(&mut pods)?;
    delete_anywhere(&mut pods, &old)?;
    visit(&mut pods, ABSENCES_TOMBSTONE_TTL)?;

    end_absences(pods)
}

fn crowd(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    let old = pods.write(0, BATCH)?;
    pods.scale_up(STAYING + 1)?;

    // Each visitor fetches the whole map, which therefore has to stay small.
    pods.set_pace(Pace::OnlyReading);
    pods.settle()?;
    depart_any(&mut pods, &DEPARTURES)?;
    delete_anywhere(&mut pods, &old)?;

    let stayed = pods.present();
    let visitors = pods.add(pods.run.cluster.nodes.len() - STAYING - 1)?;
    for _ in 0..CROWD_SIZE / visitors.len() {
        for &pod in &stayed {
            pods.call_all(pod)?;
        }
        pods.renew(&visitors)?;
        pods.run.cluster.tally.faults("short-lived pods", visitors.len());
    }
    pods.remove(&visitors)?;
    pods.happened("crowd during an absence");

    end_absences(pods)
}

fn power(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    let old = grow(&mut pods, STAYING + 1, BATCH)?;

    depart_any(&mut pods, &DEPARTURES)?;
    sometimes_another_departs(&mut pods)?;
    delete_anywhere(&mut pods, &old)?;

    if pods.run.random.bool() {
        cut_power(&mut pods)?;
        return end_absences(pods);
    }

    // The absent pods return with the power. No pod is ready then, and the one
    // with the oldest map may well be the first to start.
    pods.outlast_tombstones()?;
    let away = pods.away();
    let mut all = [pods.present(), away.clone()].concat();
    pods.run.random.shuffle(&mut all);

    let began = Instant::now();
    pods.switch_off(&all)?;
    pods.bring_back_while(&away, |pods| pods.switch_on(&all))?;
    pods.wait_until_ready(&all)?;
    pods.run.record_disturbance_since(began);
    pods.happened("power cut that ends an absence");

    Ok(pods.finish()?)
}

/// Deleted keys may come back here, but no live one may go.
fn two_parts(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    let old = grow(&mut pods, 2 * STAYING, BATCH)?;

    let present = pods.present();
    let part = pods.run.random.choose_multiple(present, STAYING);
    pods.depart(&part, CutOff, Listing::Listed)?;

    delete_anywhere(&mut pods, &old)?;
    pods.outlast_tombstones()?;
    pods.bring_back(&part)?;
    pods.happened("two parts");

    Ok(pods.finish()?)
}

/// The new group lacks all old keys without having deleted any, so all must survive.
fn anew(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut pods = Deployment::new(run);
    let size = pods.run.random.usize(STAYING + 1..=MAX_SIZE);
    pods.scale_up(size)?;

    // Writing stops, since what the absent pod has missed would be lost with the other volumes.
    pods.set_pace(Pace::OnlyReading);
    pods.settle()?;
    let absent = pods.any_present();
    let departure = pods.run.random.choice(DEPARTURES).expect("there are some");
    pods.depart(&[absent], departure, Listing::Unlisted)?;

    let lost = pods.present();
    pods.switch_off(&lost)?;
    pods.discard(&lost)?;
    pods.add(lost.len())?;

    // Nobody is left who could confirm an old key, so deleting one would prove nothing.
    pods.run.clients().pool.retire_keys();
    pods.set_pace(Pace::Writing);
    let writer = pods.any_present();
    let new = pods.write(writer, BATCH)?;
    pods.delete(writer, &new)?;
    pods.outlast_tombstones()?;
    pods.bring_back(&[absent])?;
    pods.happened("return to a group that began anew");

    Ok(pods.finish()?)
}

// --- steps that situations share -----------------------------------------------------------------

/// Scales to at least `min_size` pods, and returns keys that are too old for any excuse.
fn grow(pods: &mut Deployment, min_size: usize, keys: usize) -> Result<Vec<String>, String> {
    let size = pods.run.random.usize(min_size..=MAX_SIZE);
    pods.scale_up(size)?;

    let writer = pods.any_present();
    let old = pods.write(writer, keys)?;
    pods.settle()?;
    Ok(old)
}

fn any_listing(pods: &mut Deployment) -> Listing {
    if pods.run.random.bool() { Listing::Listed } else { Listing::Unlisted }
}

/// Takes a random pod away in one of these ways, and returns it.
fn depart_any(pods: &mut Deployment, ways: &[Departure]) -> Result<usize, String> {
    let pod = pods.any_present();
    let departure = ways[pods.run.random.usize(..ways.len())];
    let listing = any_listing(pods);

    pods.depart(&[pod], departure, listing)?;
    Ok(pod)
}

fn sometimes_another_departs(pods: &mut Deployment) -> Result<(), String> {
    if pods.present().len() <= STAYING || pods.run.random.bool() {
        return Ok(());
    }

    pods.run.pause_ms(..1000)?;
    depart_any(pods, &DEPARTURES).map(drop)
}

fn delete_anywhere(pods: &mut Deployment, keys: &[String]) -> Result<(), String> {
    let deleter = pods.any_present();
    pods.delete(deleter, keys)
}

/// Lets something else happen at random, and then the absent pods return: together, or one by one.
fn end_absences(mut pods: Deployment) -> Result<Proof, Unfinished> {
    if pods.present().len() >= STAYING {
        match pods.run.random.u8(..6) {
            0 => visit(&mut pods, ABSENCES_TOMBSTONE_TTL / 2)?,
            1 => roll_out(&mut pods)?,
            2 => cut_power(&mut pods)?,
            _ => {}
        }
    }
    pods.outlast_tombstones()?;

    let mut away = pods.away();
    pods.run.random.shuffle(&mut away);
    let at_a_time = pods.run.random.usize(1..=away.len());
    for together in away.chunks(at_a_time) {
        pods.bring_back(together)?;
    }

    Ok(pods.finish()?)
}

/// Lets pods without a past come and go for some time, as those of a CronJob do.
fn visit(pods: &mut Deployment, time: Duration) -> Result<(), String> {
    let began = Instant::now();

    while began.elapsed() < time {
        let count = pods.run.random.usize(1..=3);
        let visitors = pods.add(count)?;

        pods.run.pause_ms(..300)?;

        pods.remove(&visitors)?;
        pods.run.cluster.tally.faults("short-lived pods", visitors.len());
    }

    pods.happened("visits during an absence");
    Ok(())
}

/// Replaces every pod that stayed, so that none is left that has met the absent ones.
fn roll_out(pods: &mut Deployment) -> Result<(), String> {
    pods.settle_departures()?;

    for old in pods.present() {
        pods.add(1)?;
        pods.remove(&[old])?;
    }

    pods.happened("rollout during an absence");
    Ok(())
}

/// Kills and restarts all pods that stayed, sometimes after their tombstones have run out.
fn cut_power(pods: &mut Deployment) -> Result<(), String> {
    pods.settle_departures()?;
    let present = pods.present();
    let downtime =
        if pods.run.random.u8(..4) == 0 { ABSENCES_TOMBSTONE_TTL } else { Duration::ZERO };

    let began = Instant::now();
    pods.switch_off(&present)?;
    pods.run.cluster.endure(downtime)?;
    pods.switch_on(&present)?;
    pods.wait_until_ready(&present)?;
    pods.run.record_disturbance_since(began);

    pods.happened("power cut during an absence");
    Ok(())
}
