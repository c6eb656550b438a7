//! Random faults, one after another and several at once, while clients record a history.
//!
//! An episode is a scenario of its own: it begins and ends with nodes that work and agree, and its
//! history is checked by itself. The seed chooses the faults of all episodes.

use crate::cluster::{LOOK_UP_LIMIT, START_LIMIT, Setup};
use crate::dns::Answer;
use crate::history::{Departure, Kind, Outcome};
use crate::names::{BAD_ANSWERS, one_name};
use crate::network::SERVICE;
use crate::processes::{Clock, LEAVE_LIMIT};
use crate::scenarios::{Proof, Run, Scenario, Unfinished, ensure, usual};
use crate::wire::Faults;
use crate::{cache, links, power};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// How many faults an episode has.
const ACTS: usize = 6;
/// Keys that each node has before a fault begins.
const PINNED_KEYS: usize = 3;
/// This many nodes are always ready and left alone: a leaving node needs two heirs.
const UNTOUCHED: usize = 3;

/// The kinds of episodes.
pub static EPISODES: [Scenario; 6] = [
    usual("episode", "random faults", episode),
    usual("episode-forgets", "tombstones are soon purged", episode).with(Setup::ShortTombstones),
    usual("episode-clocks", "the clocks of two nodes jump", episode_with_clocks)
        .with(Setup::Clocks),
    usual("episode-power", "the power fails, too", episode).with(Setup::Snapshots),
    usual("episode-names", "one of two names fails, too", episode).with(Setup::TwoNames),
    cache::ROLL_OUTS,
];

type Act = fn(&mut Run) -> Result<(), String>;

fn episode(run: &mut Run) -> Result<Proof, Unfinished> {
    acts(run, |_| Ok(()))
}

fn episode_with_clocks(run: &mut Run) -> Result<Proof, Unfinished> {
    let clock = Clock::new()?;
    run.loads.iter().for_each(|load| load.common.recorder.clocks_jump());
    for index in victims(run, 2) {
        run.cluster.nodes[index].leave(LEAVE_LIMIT)?;
        run.cluster.start_with(index, &clock.environment())?;
    }
    let proof = acts(run, |run| {
        let offset = run.random.i32(-300..=300);
        clock.set(&format!("{offset:+}s"))?;
        run.cluster.tally.fault("clock step");
        Ok(())
    })?;
    clock.set("+0s")?;
    Ok(proof)
}

/// Causes one fault after another, and something else before each.
fn acts(
    run: &mut Run,
    before_each: impl Fn(&mut Run) -> Result<(), String>,
) -> Result<Proof, Unfinished> {
    let acts: [(&str, Act); 9] = [
        ("kill", kill),
        ("halt", halt),
        ("restart", restart),
        ("rolling", rolling),
        ("busy", busy),
        ("partition", partition),
        ("network", bad_network),
        ("names", names),
        ("mtu", |run| links::drop_large_packets(run).map(drop)),
    ];
    let mut chosen = [(); ACTS].map(|()| acts[run.random.usize(..acts.len())]);
    // A setup that exists for one fault always gets it.
    match run.cluster.setup {
        Setup::Snapshots => chosen[run.random.usize(..ACTS)] = ("power cut", power_cut),
        Setup::TwoNames => {
            chosen[run.random.usize(..ACTS)] = ("one name", |run| one_name(run).map(drop))
        }
        _ => {}
    }
    let mut proof = Vec::new();
    for (name, act) in chosen {
        pin(run)?;
        before_each(run)?;
        act(run).map_err(|why| format!("{name}: {why}"))?;
        proof.push(name);
        run.cluster.endure(Duration::from_millis(run.random.u64(..500)))?;
        // The next fault may find nodes that have not caught up yet.
        if run.random.bool() {
            run.cluster.wait_until_ready()?;
        }
    }
    Ok(proof.join(", "))
}

/// Writes keys that nobody ever changes, and waits until each running node has them.
pub fn pin(run: &mut Run) -> Result<(), String> {
    run.cluster.wait_until_ready()?;
    let common = run.loads[0].common.clone();
    let running = run.cluster.nodes.iter().filter(|node| node.is_started());
    let running: Vec<_> = running.map(|node| node.target.clone()).collect();
    for number in 0..PINNED_KEYS {
        let key = format!("{}-pinned-{}-{number}", common.prefix, common.recorder.now());
        let target = &running[run.random.usize(..running.len())];
        if common.ask(target, Kind::Put, &key, Some(key.clone())) != Outcome::Acknowledged {
            continue;
        }
        run.cluster.wait("all nodes have a new key", START_LIMIT, |_| {
            let get = |target| common.ask_knowing(target, Kind::Get, &key, None, None);
            match running.iter().find(|target| get(target).value.is_none()) {
                Some(target) => Err(format!("node {} has not", target.index)),
                None => Ok(()),
            }
        })?;
        common.recorder.known_by_all(&key);
    }
    Ok(())
}

/// Up to this many random nodes that are ready, so that enough others are.
fn victims(run: &mut Run, most: usize) -> Vec<usize> {
    let is_ready = |index: &usize| {
        let node = &run.cluster.nodes[*index];
        node.is_started() && node.target.was_ready() && !node.is_stopped()
    };
    let mut ready: Vec<usize> = (0..run.cluster.nodes.len()).filter(is_ready).collect();
    run.random.shuffle(&mut ready);
    let most = most.min(ready.len().saturating_sub(UNTOUCHED));
    let count = if most == 0 { 0 } else { run.random.usize(1..=most) };
    ready.truncate(count);
    ready
}

fn start(run: &mut Run, index: usize) -> Result<(), String> {
    run.cluster.start(index)?;
    run.cluster.tally.fault("starts");
    Ok(())
}

/// Kills some nodes at once, and starts them again.
fn kill_some(run: &mut Run, most: usize) -> Result<(), String> {
    let victims = victims(run, most);
    let common = run.loads[0].common.clone();
    for &index in &victims {
        // As many others have it as are killed, so that one of its holders is not among them.
        let key = format!("{}-last-{index}-{}", common.prefix, common.recorder.now());
        let target = run.cluster.nodes[index].target.clone();
        common.ask(&target, Kind::PutHeld(victims.len()), &key, Some(key.clone()));
        run.cluster.nodes[index].kill()?;
        run.cluster.tally.fault("kill -9");
    }
    for index in victims {
        run.cluster.endure(Duration::from_millis(run.random.u64(..800)))?;
        start(run, index)?;
    }
    Ok(())
}

fn kill(run: &mut Run) -> Result<(), String> {
    let most = run.cluster.nodes.len();
    kill_some(run, most)
}

fn power_cut(run: &mut Run) -> Result<(), String> {
    let has_dns = run.random.bool();
    power::cut(run, has_dns, &[]).map(drop)
}

/// Halts one or two nodes, and sometimes kills others meanwhile.
fn halt(run: &mut Run) -> Result<(), String> {
    let halted = victims(run, 2);
    run.disturbed(|run| {
        for &index in &halted {
            run.cluster.nodes[index].target.serves.store(false, Relaxed);
            run.cluster.nodes[index].signal("STOP")?;
        }
        run.cluster.wait("the nodes are halted", Duration::from_secs(2), |cluster| {
            let other = halted.iter().find(|index| !cluster.nodes[**index].is_stopped());
            other.map_or(Ok(()), |index| Err(format!("node {index} is not")))
        })?;
        let left = Instant::now();

        if run.random.u8(..) < 80 {
            kill_some(run, 1)?;
        }
        run.cluster.endure(Duration::from_millis(run.random.u64(200..4000)))?;
        for &index in &halted {
            let is_stopped = run.cluster.nodes[index].is_stopped();
            ensure(is_stopped, || format!("node {index} was to be halted, and is not"))?;
            run.cluster.nodes[index].signal("CONT")?;
            run.cluster.nodes[index].target.serves.store(true, Relaxed);
            run.were_absent(&[index], Departure::Halted, left);
            run.cluster.tally.fault("SIGSTOP");
        }
        Ok(())
    })
}

/// Writes something that a node is to hand over as the last thing before it leaves.
pub fn write_last(run: &Run, index: usize) {
    let common = &run.loads[0].common;
    let key = format!("{}-last-{index}-{}", common.prefix, common.recorder.now());
    common.ask(&run.cluster.nodes[index].target, Kind::Put, &key, Some(key.clone()));
}

fn leave_and_start(run: &mut Run, index: usize) -> Result<(), String> {
    write_last(run, index);
    run.cluster.nodes[index].leave(LEAVE_LIMIT)?;
    let has_heirs = run.cluster.nodes[index].handed_over_to() > 0;
    run.cluster.tally.fault(if has_heirs { "SIGTERM" } else { "SIGTERM out of reach" });
    run.cluster.endure(Duration::from_millis(run.random.u64(..300)))?;
    start(run, index)
}

/// Some nodes leave at once and come back.
fn restart(run: &mut Run) -> Result<(), String> {
    let leaving = victims(run, 3);
    for &index in &leaving {
        write_last(run, index);
        run.cluster.nodes[index].ask_to_leave()?;
    }
    for &index in &leaving {
        let status = run.cluster.nodes[index].wait_for_end(LEAVE_LIMIT)?;
        ensure(status.success(), || format!("node {index} was asked to leave: {status}"))?;
        // Enough nodes that stay are within reach.
        ensure(run.cluster.nodes[index].handed_over_to() == 2, || {
            format!("node {index} left, and others do not have everything")
        })?;
        run.cluster.tally.fault("SIGTERM");
    }
    leaving.into_iter().try_for_each(|index| start(run, index))
}

fn rolling(run: &mut Run) -> Result<(), String> {
    run.cluster.wait_until_ready()?;
    for index in 0..run.cluster.nodes.len() {
        leave_and_start(run, index)?;
        run.cluster.wait_until_ready()?;
    }
    run.cluster.tally.fault("rolling restart");
    Ok(())
}

/// Neighbours keep all processors busy, while some nodes leave or are killed.
fn busy(run: &mut Run) -> Result<(), String> {
    let ended = run.beside_neighbours(|run| {
        run.cluster.endure(Duration::from_millis(run.random.u64(500..2000)))?;
        if run.random.bool() { restart(run) } else { kill_some(run, 2) }
    });
    ended.map(drop)
}

/// Splits the nodes, and sometimes kills or restarts one meanwhile.
fn partition(run: &mut Run) -> Result<(), String> {
    const RING: usize = 3;

    let nodes = run.cluster.nodes.len();
    let mut order: Vec<usize> = (0..nodes).collect();
    run.random.shuffle(&mut order);
    let position = |index: usize| order.iter().position(|&one| one == index).unwrap_or(0);
    let positions: Vec<usize> = (0..nodes).map(position).collect();
    let size = run.random.usize(1..=nodes / 2);
    let shape = run.random.usize(..RING + 1);
    let may_pass = |from: usize, to: usize| {
        let from = positions[from];
        let to = positions[to];
        match shape {
            // Two parts, one of them often a single node.
            0 | 1 => (from < size) == (to < size),
            // One way only.
            2 => from >= size || to < size,
            // Each reaches only those beside it.
            _ => (from + 1) % nodes == to || (to + 1) % nodes == from,
        }
    };
    let before = run.cluster.wire.counts().blocked;
    run.disturbed(|run| {
        run.cluster.connect_only(may_pass);
        let left = Instant::now();

        let longest = run.cluster.setup.tombstone_ttl().unwrap_or(Duration::from_secs(4));
        let time = Duration::from_millis(run.random.u64(500..longest.as_millis() as u64));
        run.cluster.endure(time / 2)?;
        match run.random.u8(..3) {
            0 => kill_some(run, 1)?,
            1 => victims(run, 1).into_iter().try_for_each(|index| leave_and_start(run, index))?,
            _ => {}
        }
        run.cluster.endure(time / 2)?;
        run.cluster.wait("packets are dropped", START_LIMIT, |cluster| {
            ensure(cluster.wire.counts().blocked > before, || "none was".into())
        })?;
        run.cluster.wire.set(Faults::default());
        // In a ring, a deletion still gets everywhere.
        if shape != RING {
            run.were_absent(&order[..size], Departure::CutOff, left);
        }
        run.cluster.tally.fault("partition");
        Ok(())
    })
}

fn bad_network(run: &mut Run) -> Result<(), String> {
    let random = &mut run.random;
    let share = |random: &mut fastrand::Rng, most: f64| random.f64() * most;
    let faults = Faults {
        loss: 0.05 + share(random, 0.25),
        delay: Duration::from_millis(random.u64(..80)),
        jitter: Duration::from_millis(random.u64(..40)),
        duplicate: share(random, 0.3),
        reorder: share(random, 0.25),
        ..Faults::default()
    };
    let before = run.cluster.wire.counts();
    run.disturbed(|run| {
        run.cluster.wire.set(faults);
        run.cluster.endure(Duration::from_millis(run.random.u64(500..2500)))?;
        if run.random.bool() {
            kill_some(run, 2)?;
        }
        run.cluster.wait("packets are lost", START_LIMIT, |cluster| {
            ensure(cluster.wire.counts().lost > before.lost, || "none was".into())
        })?;
        run.cluster.wire.set(Faults::default());
        run.cluster.tally.fault("bad network");
        Ok(())
    })
}

/// DNS fails, or lists too few nodes or dead ones. No node is started then: one that is told of no
/// other rightly takes itself for the only one.
fn names(run: &mut Run) -> Result<(), String> {
    run.cluster.wait_until_ready()?;
    let all = run.cluster.addresses("a");
    let dead = run.cluster.network.dead_addresses(8);
    let listed = all[..1 + run.random.usize(..all.len())].to_vec();
    let lists = [[all, dead].concat(), listed].map(|list| Answer::listing(&list));
    let mut answers = [&BAD_ANSWERS[..], &lists].concat();
    let answer = answers.swap_remove(run.random.usize(..answers.len()));
    run.disturbed(|run| {
        run.cluster.dns_says(move |_, _| Some(answer.clone()));
        run.cluster.wait("a node gets the wrong answer", LOOK_UP_LIMIT, |cluster| {
            ensure(cluster.dns.count(|query| query.name == SERVICE) > 0, || "none has asked".into())
        })?;
        run.cluster.endure(Duration::from_millis(run.random.u64(1500..3000)))?;
        run.cluster.dns_is_good();
        run.cluster.tally.fault("wrong DNS");
        run.cluster.wait_until_all_are_known().map(drop)
    })
}
