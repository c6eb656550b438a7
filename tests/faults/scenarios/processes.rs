//! Scenarios: faults of processes and of their clocks.

use crate::checker::SEEN_AFTER;
use crate::clock::{self, Clock};
use crate::cluster::START_LIMIT;
use crate::history::{Departure, Outcome};
use crate::http;
use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::{SHORT_TOMBSTONE_TTL, Setup};
use std::time::{Duration, Instant};

const MIN_KILLS: usize = 3;
const SPREAD_LIMIT: Duration = Duration::from_secs(5);

/// SIGSTOP takes effect within this time.
pub const HALT_LIMIT: Duration = Duration::from_secs(2);

/// How long a node is halted so that the others purge their tombstones meanwhile.
const LONG_HALT: Duration = Duration::from_secs(SHORT_TOMBSTONE_TTL.as_secs() + 3);

/// So many exchanges of a node may have been under way when it was halted.
const EXCHANGES_UNDER_WAY: u64 = 8;

pub const SCENARIOS: &[Scenario] = &[
    scenario("sigkill", "random nodes are killed and started again", sigkill),
    scenario("sigstop", "two nodes are halted for a moment", sigstop),
    scenario(
        "sigstop-long",
        "a node is halted until the others have purged their deletions",
        sigstop_long,
    )
    .with(Setup::ShortTombstones),
    scenario(
        "rolling-restart",
        "all nodes leave and come back, one after another",
        rolling_restart,
    ),
    scenario("clocks", "clocks that are ahead, behind, and that jump", clocks).with(Setup::Clocks),
];

fn sigkill(run: &mut Run) -> Result<Proof, Unfinished> {
    let nodes = run.cluster.nodes.len();
    let began = Instant::now();
    let mut kills = 0;

    while began.elapsed() < run.time || kills < MIN_KILLS {
        let victim = run.random.usize(..nodes);
        let witness = (victim + 1 + run.random.usize(..nodes - 1)) % nodes;
        run.witness(victim, witness);

        run.cluster.nodes[victim].kill()?;
        kills += 1;

        run.pause_ms(50..500)?;
        run.cluster.start(victim)?;
        run.cluster.wait_until_ready()?;
    }

    Ok(format!("{kills} processes ended by signal 9"))
}

fn sigstop(run: &mut Run) -> Result<Proof, Unfinished> {
    let first = run.random.usize(..run.cluster.nodes.len());
    let second = (first + 1) % run.cluster.nodes.len();
    for index in [first, second] {
        halt(run, index)?;
        resume_after(run, index, run.time / 2)?;
    }

    Ok(format!(
        "nodes {first} and {second} in state T for {:.1} s each",
        run.time.as_secs_f64() / 2.0
    ))
}

/// Deletes keys at node 0 while another node is halted, until the tombstones are purged.
fn sigstop_long(run: &mut Run) -> Result<Proof, Unfinished> {
    let halted = run.cluster.nodes.len() - 1;
    let keys = write_keys_to_be_deleted(run, halted)?;
    let tombstones_before = run.cluster.nodes[0].count("tombstones");
    let exchanges_before = run.cluster.nodes[halted].count("nOutSyncs");
    let purged_before = run.cluster.nodes[halted].count("nEntriesPurged");

    // The deletions wait for the halt, so that the halted node misses all of them.
    let began = Instant::now();
    halt(run, halted)?;
    let left = Instant::now();
    for key in &keys {
        run.clients().delete(&run.cluster.nodes[0].target, key);
    }
    let tombstones_after = run.cluster.nodes[0].count("tombstones");

    resume_after(run, halted, LONG_HALT)?;
    // Clients go on avoiding the node until the scenario is over.
    run.cluster.nodes[halted].target.set_serves(false);
    run.record_absence(&[halted], Departure::Halted, left);
    let until_exchange = wait_for_new_exchange(run, halted, exchanges_before)?;
    run.record_disturbance_since(began);

    let purged = run.cluster.nodes[halted].count("nEntriesPurged") - purged_before;

    Ok(format!(
        "node {halted} in state T for {} s; \
         tombstones elsewhere {tombstones_before} then {tombstones_after}; \
         it purged {purged} entries, and had an exchange within {:.1} s",
        LONG_HALT.as_secs(),
        until_exchange.as_secs_f64()
    ))
}

/// Writes keys that the node `halted` gets too. That node also writes one key that has to stay.
fn write_keys_to_be_deleted(run: &Run, halted: usize) -> Result<Vec<String>, String> {
    let clients = run.clients();
    let writer = &run.cluster.nodes[0].target;
    let halted = &run.cluster.nodes[halted].target;

    let keys: Vec<_> = (0..10).map(|number| format!("{}-gone-{number}", clients.prefix)).collect();
    for key in &keys {
        clients.put(writer, key, &format!("{key}-value"));
        run.cluster.wait("the value is everywhere", SPREAD_LIMIT, |_| {
            ensure(http::has_key(halted.http, key), || "it is not there".into())
        })?;
    }

    let written = clients.put(halted, &format!("{}-kept", clients.prefix), "kept");
    ensure(written == Outcome::Acknowledged, || format!("not taken: {written:?}"))?;

    // Unless peers have confirmed that the node has these keys, the keys may come back.
    run.cluster.endure(Duration::from_micros(SEEN_AFTER) + Duration::from_secs(1))?;
    Ok(keys)
}

fn wait_for_new_exchange(run: &Run, index: usize, before: u64) -> Result<Duration, String> {
    run.cluster.wait("the node has had an exchange", Duration::from_secs(10), |cluster| {
        let exchanges = cluster.nodes[index].count("nOutSyncs").saturating_sub(before);
        ensure(exchanges > EXCHANGES_UNDER_WAY, || format!("it has had {exchanges}"))
    })
}

fn halt(run: &Run, index: usize) -> Result<(), String> {
    let node = &run.cluster.nodes[index];
    node.halt()?;
    run.cluster.wait("the node is halted", HALT_LIMIT, |_| node.check_halted())?;
    Ok(())
}

fn resume_after(run: &Run, index: usize, time: Duration) -> Result<(), String> {
    run.cluster.endure(time)?;

    let node = &run.cluster.nodes[index];
    node.check_halted()?;
    node.resume()
}

pub fn rolling_restart(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut longest = Duration::ZERO;
    for index in 0..run.cluster.nodes.len() {
        // Meanwhile the node takes writes, which it then has to hand over.
        run.cluster.endure(run.time / run.cluster.nodes.len() as u32)?;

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

    let nodes = run.cluster.nodes.len();
    let ms = longest.as_millis();

    Ok(format!("{nodes} processes ended with 0 after SIGTERM, the slowest in {ms} ms"))
}

/// The clock of node 0 is ahead, that of node 1 is behind, and that of node 2 jumps.
fn clocks(run: &mut Run) -> Result<Proof, Unfinished> {
    let clock = Clock::new()?;
    let environments =
        [clock::with_fixed_offset("+600s"), clock::with_fixed_offset("-600s"), clock.environment()];
    run.clients().recorder.record_that_clocks_jump();

    for (index, environment) in environments.iter().enumerate() {
        run.cluster.nodes[index].leave()?;
        run.cluster.start_with(index, environment)?;
    }
    run.cluster.wait_until_ready()?;

    for offset in ["+300s", "-300s", "+0s"] {
        clock.set(offset)?;
        run.endure()?;
        for (from, to) in [(0, 1), (1, 0), (2, 3), (3, 2)] {
            run.time_to_spread(from, to, SPREAD_LIMIT)?;
        }
    }

    let off = run.cluster.sum("nClocksOff");
    ensure(off > 0, || "no node has seen that a clock is off".into())?;

    // The clocks are repaired before the verdict.
    for index in 0..environments.len() {
        run.cluster.nodes[index].leave()?;
        run.cluster.start(index)?;
    }

    Ok(format!(
        "{off} hellos from clocks that are off; 10 min ahead, 10 min behind, jumps of 5 and 10 min"
    ))
}
