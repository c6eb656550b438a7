//! Random faults, one after another and several at once, while clients record a history.
//!
//! An *episode* is a scenario made of several random faults, its *acts*. It begins and ends with
//! nodes that work and agree, and its history is checked by itself. The seed chooses all acts.

use super::look_ups::{BAD_ANSWERS, one_name};
use super::steps::{DnsAtStart, FREEZE_LIMIT, cut_power, pin_keys, write_before_leaving};
use super::{dns_cache, links, shared_volume};
use crate::clock::Clock;
use crate::cluster::{LOOK_UP_LIMIT, START_LIMIT};
use crate::dns::Answer;
use crate::history::{Departure, Kind};
use crate::neighbours::Neighbours;
use crate::network::SERVICE;
use crate::node::LEAVE_LIMIT;
use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::Setup;
use crate::wire::Faults;
use std::time::{Duration, Instant};

const ACTS_AN_EPISODE: usize = 6;
/// This many ready nodes are always left alone, since a leaving node hands over to two others.
const UNTOUCHED: usize = 3;

const PLAIN: Scenario = scenario("episode", "random faults", episode);
const FORGETS: Scenario =
    scenario("episode-forgets", "tombstones are soon purged", episode).with(Setup::ShortTombstones);
const CLOCKS: Scenario =
    scenario("episode-clocks", "the clocks of two nodes jump", episode_with_clocks)
        .with(Setup::Clocks);
const POWER: Scenario =
    scenario("episode-power", "the power fails, too", episode).with(Setup::Snapshots);
const SHARED: Scenario =
    scenario("episode-shared", "the node that saves for all fails, too", episode)
        .with(Setup::SharedVolume);
const NAMES: Scenario =
    scenario("episode-names", "one of two names fails, too", episode).with(Setup::TwoNames);

/// In the order in which a history runs them. A short history gets only the first ones.
pub static EPISODES: [Scenario; 10] = [
    PLAIN,
    POWER,
    SHARED,
    NAMES,
    FORGETS,
    FORGETS,
    CLOCKS,
    dns_cache::ROLLOUTS,
    dns_cache::DISTANT_JOINS,
    PLAIN,
];

/// One fault, and its name in the report.
type Act = (&'static str, fn(&mut Run) -> Result<(), String>);

/// The acts that any episode may have.
const ACTS: [Act; 9] = [
    ("kill", kill),
    ("freeze", freeze),
    ("restart", restart),
    ("rolling", rolling),
    ("busy", busy),
    ("partition", partition),
    ("network", bad_network),
    ("names", bad_dns),
    ("mtu", |run| links::drop_large_packets(run).map(drop)),
];

fn episode(run: &mut Run) -> Result<Proof, Unfinished> {
    perform_acts(run, |_| Ok(()))
}

fn episode_with_clocks(run: &mut Run) -> Result<Proof, Unfinished> {
    let clock = Clock::new()?;
    run.clients().recorder.record_that_clocks_jump();
    for index in victims(run, 2) {
        run.cluster.nodes[index].leave()?;
        run.cluster.start_with(index, &clock.environment())?;
    }

    let proof = perform_acts(run, |run| {
        let offset = run.random.i32(-300..=300);
        clock.set(&format!("{offset:+}s"))?;
        run.cluster.tally.fault("clock step");
        Ok(())
    })?;

    clock.set("+0s")?;
    Ok(proof)
}

/// Causes one random fault after another, and calls `before_each` before each.
fn perform_acts(
    run: &mut Run,
    before_each: impl Fn(&mut Run) -> Result<(), String>,
) -> Result<Proof, Unfinished> {
    let acts = draw_acts(run);
    for (name, act) in acts {
        pin_keys(run)?;
        before_each(run)?;
        act(run).map_err(|why| format!("{name}: {why}"))?;
        run.pause_ms(..500)?;

        // Half of the time, the next fault finds nodes that have not caught up yet.
        if run.random.bool() {
            run.cluster.wait_until_ready()?;
        }
    }

    if run.cluster.setup == Setup::SharedVolume {
        shared_volume::wait_until_healed(run)?;
    }
    Ok(acts.map(|(name, _)| name).join(", "))
}

fn draw_acts(run: &mut Run) -> [Act; ACTS_AN_EPISODE] {
    let mut acts = std::array::from_fn(|_| ACTS[run.random.usize(..ACTS.len())]);

    // A setup that exists for one fault always gets that fault.
    let special: Act = match run.cluster.setup {
        Setup::Snapshots => ("power cut", power_cut),
        Setup::SharedVolume if run.random.bool() => ("hanging saver", shared_volume::freeze_saver),
        Setup::SharedVolume => ("cut-off saver", |run| {
            let exits = run.random.bool();
            shared_volume::cut_off_saver(run, exits).map(drop)
        }),
        Setup::TwoNames => ("one name", |run| one_name(run).map(drop)),
        _ => return acts,
    };
    acts[run.random.usize(..ACTS_AN_EPISODE)] = special;
    acts
}

/// Draws at most `most` of the ready nodes, and leaves at least [`UNTOUCHED`] ready ones alone.
fn victims(run: &mut Run, most: usize) -> Vec<usize> {
    let ready = run.cluster.running().filter(|node| node.target.was_ready() && !node.is_frozen());
    let mut ready: Vec<usize> = ready.map(|node| node.target.index).collect();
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
    let clients = run.clients();

    for &index in &victims {
        // This write must survive: more nodes hold it than are killed.
        let key = clients.unique_key(&format!("last-{index}"));
        clients.write(&run.cluster.nodes[index].target, Kind::PutHeld(victims.len()), &key, &key);

        run.cluster.nodes[index].kill()?;
        run.cluster.tally.fault("kill -9");
    }

    for index in victims {
        run.pause_ms(..800)?;
        start(run, index)?;
    }
    Ok(())
}

fn kill(run: &mut Run) -> Result<(), String> {
    let most = run.cluster.nodes.len();
    kill_some(run, most)
}

fn power_cut(run: &mut Run) -> Result<(), String> {
    let dns = if run.random.bool() { DnsAtStart::Working } else { DnsAtStart::Failing };
    cut_power(run, dns)
}

/// Freezes one or two nodes, and sometimes kills another meanwhile.
fn freeze(run: &mut Run) -> Result<(), String> {
    let frozen = victims(run, 2);

    run.disturbed(|run| {
        for &index in &frozen {
            run.cluster.nodes[index].freeze()?;
        }
        run.cluster.wait("the nodes are frozen", FREEZE_LIMIT, |cluster| {
            frozen.iter().try_for_each(|&index| cluster.nodes[index].check_frozen())
        })?;
        let left = Instant::now();

        // About one time in three.
        if run.random.u8(..) < 80 {
            kill_some(run, 1)?;
        }
        run.pause_ms(200..4000)?;

        for &index in &frozen {
            run.cluster.nodes[index].check_frozen()?;
            run.cluster.nodes[index].resume()?;
            run.record_absence(&[index], Departure::Frozen, left);
            run.cluster.tally.fault("SIGSTOP");
        }
        Ok(())
    })
}

fn leave_and_start(run: &mut Run, index: usize) -> Result<(), String> {
    write_before_leaving(run, index);
    run.cluster.nodes[index].leave()?;

    let has_handed_over = run.cluster.nodes[index].handed_over_to() > 0;
    run.cluster.tally.fault(if has_handed_over { "SIGTERM" } else { "SIGTERM out of reach" });

    run.pause_ms(..300)?;
    start(run, index)
}

/// Some nodes leave at once and come back.
fn restart(run: &mut Run) -> Result<(), String> {
    let leaving = victims(run, 3);

    for &index in &leaving {
        write_before_leaving(run, index);
        run.cluster.nodes[index].ask_to_leave()?;
    }

    for &index in &leaving {
        let status = run.cluster.nodes[index].wait_for_end(LEAVE_LIMIT)?;
        ensure(status.success(), || format!("node {index} was asked to leave: {status}"))?;
        // The hand-over must be complete, since enough nodes that stay are within reach.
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
    run.disturbed(|run| {
        let neighbours = Neighbours::start();
        run.pause_ms(500..2000)?;
        if run.random.bool() {
            restart(run)?;
        } else {
            kill_some(run, 2)?;
        }

        neighbours.stop()?;
        run.cluster.tally.fault("busy neighbours");
        Ok(())
    })
}

/// Splits the nodes, and sometimes kills or restarts one meanwhile.
fn partition(run: &mut Run) -> Result<(), String> {
    let partition = Partition::draw(run);
    let blocked_before = run.cluster.wire.counts().blocked;

    run.disturbed(|run| {
        run.cluster.connect_only(|from, to| partition.lets_pass(from, to));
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
        run.cluster.wait_for_blocked_packets(blocked_before, START_LIMIT)?;

        run.cluster.wire.heal();
        // In a ring, a deletion still gets everywhere.
        if partition.shape != Shape::Ring {
            run.record_absence(partition.minority(), Departure::CutOff, left);
        }
        run.cluster.tally.fault("partition");
        Ok(())
    })
}

struct Partition {
    shape: Shape,
    /// All nodes in a random order, which begins with the minority.
    order: Vec<usize>,
    minority_size: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    /// No packet passes between the minority and the others.
    TwoParts,
    /// No packet passes from the minority to the others.
    OneWay,
    /// Each node reaches only the two beside it.
    Ring,
}

impl Partition {
    fn draw(run: &mut Run) -> Self {
        let mut order: Vec<usize> = (0..run.cluster.nodes.len()).collect();
        run.random.shuffle(&mut order);

        let minority_size = run.random.usize(1..=order.len() / 2);
        let shape = match run.random.usize(..4) {
            0 | 1 => Shape::TwoParts,
            2 => Shape::OneWay,
            _ => Shape::Ring,
        };
        Self { shape, order, minority_size }
    }

    fn minority(&self) -> &[usize] {
        &self.order[..self.minority_size]
    }

    fn lets_pass(&self, from: usize, to: usize) -> bool {
        let is_from_minority = self.minority().contains(&from);
        let is_to_minority = self.minority().contains(&to);
        match self.shape {
            Shape::TwoParts => is_from_minority == is_to_minority,
            Shape::OneWay => !is_from_minority || is_to_minority,
            Shape::Ring => self.next_in_ring(from) == to || self.next_in_ring(to) == from,
        }
    }

    fn next_in_ring(&self, node: usize) -> usize {
        let position = self.order.iter().position(|&other| other == node).expect("all are listed");
        self.order[(position + 1) % self.order.len()]
    }
}

fn bad_network(run: &mut Run) -> Result<(), String> {
    let random = &mut run.random;

    let faults = Faults {
        loss: 0.05 + random.f64() * 0.25,
        delay: Duration::from_millis(random.u64(..80)),
        jitter: Duration::from_millis(random.u64(..40)),
        duplicate: random.f64() * 0.3,
        reorder: random.f64() * 0.25,
        ..Faults::default()
    };

    let before = run.cluster.wire.counts();

    run.disturbed(|run| {
        run.cluster.wire.set(faults);
        run.pause_ms(500..2500)?;
        if run.random.bool() {
            kill_some(run, 2)?;
        }
        run.cluster.wait("packets are lost", START_LIMIT, |cluster| {
            ensure(cluster.wire.counts().lost > before.lost, || "none was".into())
        })?;

        run.cluster.wire.heal();
        run.cluster.tally.fault("bad network");
        Ok(())
    })
}

/// DNS fails, or lists too few nodes or dead ones. No node is started meanwhile: a new node that
/// learns of no other would rightly take itself for the only one.
fn bad_dns(run: &mut Run) -> Result<(), String> {
    run.cluster.wait_until_ready()?;

    let live = run.cluster.addresses();
    let dead = run.cluster.network.dead_addresses(8);
    let too_few = Answer::listing(&live[..=run.random.usize(..live.len())]);
    let too_many = Answer::listing(&[live, dead].concat());
    let mut answers = [&BAD_ANSWERS[..], &[too_many, too_few]].concat();
    let answer = answers.swap_remove(run.random.usize(..answers.len()));

    run.disturbed(|run| {
        run.cluster.override_dns(move |_, _| Some(answer.clone()));
        run.cluster.wait("a node gets the wrong answer", LOOK_UP_LIMIT, |cluster| {
            ensure(cluster.dns.count(|query| query.name == SERVICE) > 0, || "none has asked".into())
        })?;
        run.pause_ms(1500..3000)?;

        run.cluster.heal_dns();
        run.cluster.tally.fault("wrong DNS");
        run.cluster.wait_until_all_are_known()
    })
}
