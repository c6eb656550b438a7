//! Scenarios: faults of processes and of their clocks.

use crate::checker::SEEN_AFTER;
use crate::cluster::{SHORT_MEMORY, START_LIMIT, Setup};
use crate::history::{Departure, Kind, Outcome};
use crate::scenarios::{Proof, Run, Scenario, Unfinished, ensure, usual};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A node drains for 5 s at most.
pub const LEAVE_LIMIT: Duration = Duration::from_secs(8);
/// The library that gives a process another time without changing the machine's clock.
const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";
/// The environment of a process that does not go by the machine's clock.
const FAKED: [(&str, &str); 2] = [("LD_PRELOAD", FAKETIME), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")];

/// The scenarios of this file.
pub const SCENARIOS: &[Scenario] = &[
    usual("sigkill", "random nodes are killed and started again", sigkill),
    usual("sigstop", "two nodes are halted for a moment", sigstop),
    usual(
        "sigstop-long",
        "a node is halted until the others have purged their deletions",
        sigstop_long,
    )
    .with(Setup::ShortTombstones),
    usual("rolling-restart", "all nodes leave and come back, one after another", rolling_restart),
    usual("clocks", "clocks that are ahead, behind, and that jump", clocks).with(Setup::Clocks),
];

fn sigkill(run: &mut Run) -> Result<Proof, Unfinished> {
    let nodes = run.cluster.nodes.len();
    let began = Instant::now();
    let mut kills = 0;
    while began.elapsed() < run.time || kills < 3 {
        let victim = run.random.usize(..nodes);
        let witness = (victim + 1 + run.random.usize(..nodes - 1)) % nodes;
        run.witness(victim, witness);
        run.cluster.nodes[victim].kill()?;
        kills += 1;
        run.cluster.endure(Duration::from_millis(run.random.u64(50..500)))?;
        run.cluster.start(victim)?;
        run.cluster.wait_until_ready()?;
    }
    Ok(format!("{kills} processes ended by signal 9"))
}

fn halt(run: &mut Run, index: usize, time: Duration) -> Result<(), String> {
    let node = &run.cluster.nodes[index];
    node.target.serves.store(false, std::sync::atomic::Ordering::Relaxed);
    node.signal("STOP")?;
    run.cluster.wait("the node is halted", Duration::from_secs(2), |cluster| {
        ensure(cluster.nodes[index].is_stopped(), || "it is not".into())
    })?;
    run.cluster.endure(time)?;
    let is_stopped = run.cluster.nodes[index].is_stopped();
    ensure(is_stopped, || format!("node {index} was to be halted, and is not"))?;
    run.cluster.nodes[index].signal("CONT")
}

fn sigstop(run: &mut Run) -> Result<Proof, Unfinished> {
    let first = run.random.usize(..run.cluster.nodes.len());
    let second = (first + 1) % run.cluster.nodes.len();
    for index in [first, second] {
        halt(run, index, run.time / 2)?;
        run.cluster.nodes[index].target.serves.store(true, std::sync::atomic::Ordering::Relaxed);
    }
    Ok(format!(
        "nodes {first} and {second} in state T for {:.1} s each",
        run.time.as_secs_f64() / 2.0
    ))
}

/// Deletes values on one node while another is stopped, until the tombstones are purged.
fn sigstop_long(run: &mut Run) -> Result<Proof, Unfinished> {
    let halted = run.cluster.nodes.len() - 1;
    let common = run.loads[0].common.clone();
    let keys: Vec<String> = (0..10).map(|at| format!("{}-gone-{at}", common.prefix)).collect();
    let [first, last] = [0, halted].map(|index| run.cluster.nodes[index].target.clone());
    for key in &keys {
        common.ask(&first, Kind::Put, key, Some(format!("{key}-value")));
        run.cluster.wait("the value is everywhere", Duration::from_secs(5), |_| {
            let answer = crate::http::client(last.http).get(&format!("/map/{key}"));
            ensure(answer.is_ok_and(|answer| answer.status == 200), || "it is not there".into())
        })?;
    }
    let own = format!("{}-kept", common.prefix);
    let written = common.ask(&last, Kind::Put, &own, Some("kept".into()));
    ensure(written == Outcome::Acknowledged, || format!("not taken: {written:?}"))?;
    // The others have to have seen them there, or they may come back.
    run.cluster.endure(Duration::from_micros(SEEN_AFTER) + Duration::from_secs(1))?;
    let before = run.cluster.nodes[0].count("tombstones");
    let exchanges = run.cluster.nodes[halted].count("nOutSyncs");
    let purged_before = run.cluster.nodes[halted].count("nEntriesPurged");
    // It is to learn of what follows only after it was isolated.
    let node = &run.cluster.nodes[halted];
    node.target.serves.store(false, std::sync::atomic::Ordering::Relaxed);
    let isolated = Instant::now();
    node.signal("STOP")?;
    run.cluster.wait_for_each("is halted or not, as intended", |_, node| {
        node.is_stopped() == (node.target.index == halted)
    })?;
    let stopped = Instant::now();
    for key in &keys {
        common.ask(&first, Kind::Delete, key, None);
    }
    let after = run.cluster.nodes[0].count("tombstones");
    halt(run, halted, SHORT_MEMORY + Duration::from_secs(3))?;
    run.were_absent(&[halted], Departure::Halted, stopped);
    let exchange_took =
        run.cluster.wait("the node has had an exchange", Duration::from_secs(10), |cluster| {
            let now = cluster.nodes[halted].count("nOutSyncs");
            // Those that were under way are not meant.
            ensure(now > exchanges + 8, || format!("it has had {}", now - exchanges))
        })?;
    common.recorder.disturbed_since(isolated);
    let seconds = SHORT_MEMORY.as_secs() + 3;
    let moment = exchange_took.as_secs_f64();
    let purged = run.cluster.nodes[halted].count("nEntriesPurged") - purged_before;
    Ok(format!(
        "node {halted} in state T for {seconds} s; tombstones elsewhere {before} then {after}; it purged {purged} entries, and had an exchange within {moment:.1} s"
    ))
}

pub fn rolling_restart(run: &mut Run) -> Result<Proof, Unfinished> {
    let mut longest = Duration::ZERO;
    for index in 0..run.cluster.nodes.len() {
        // So that it has writes of its own to push.
        run.cluster.endure(run.time / run.cluster.nodes.len() as u32)?;
        let began = Instant::now();
        run.cluster.nodes[index].leave(LEAVE_LIMIT)?;
        longest = longest.max(began.elapsed());
        ensure(run.cluster.nodes[index].handed_over_to() > 0, || {
            format!("node {index} exited without a peer's confirmation")
        })?;
        run.cluster.start(index)?;
        run.cluster.wait("the node is ready again", START_LIMIT, |cluster| {
            ensure(cluster.nodes[index].is_ready(), || format!("node {index} is not"))
        })?;
    }
    let nodes = run.cluster.nodes.len();
    let ms = longest.as_millis();
    Ok(format!("{nodes} processes ended with 0 after SIGTERM, the slowest in {ms} ms"))
}

/// A clock that can be set, for processes that are started with its environment.
pub struct Clock(PathBuf);

impl Clock {
    /// A clock that is right; an error if this machine cannot have one.
    pub fn new() -> Result<Self, Unfinished> {
        if !Path::new(FAKETIME).exists() {
            let why = format!("{FAKETIME} is missing (apt-get install faketime)");
            return Err(Unfinished::Impossible(why));
        }
        let file = std::env::temp_dir().join(format!("gsf-{}-clock", std::process::id()));
        let clock = Self(file);
        clock.set("+0s")?;
        Ok(clock)
    }

    /// Sets how far it is ahead.
    pub fn set(&self, offset: &str) -> Result<(), String> {
        std::fs::write(&self.0, offset).map_err(|error| format!("{}: {error}", self.0.display()))
    }

    /// What a process needs in order to go by it.
    pub fn environment(&self) -> Vec<(&str, &str)> {
        let file = self.0.to_str().unwrap_or_default();
        let own = [("FAKETIME_TIMESTAMP_FILE", file), ("FAKETIME_CACHE_DURATION", "1")];
        [&FAKED[..], &own].concat()
    }
}

impl Drop for Clock {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

fn clocks(run: &mut Run) -> Result<Proof, Unfinished> {
    let clock = Clock::new()?;
    let wrong = |offset| [&FAKED[..], &[("FAKETIME", offset)]].concat();
    let clocks = [wrong("+600s"), wrong("-600s"), clock.environment()];
    run.loads.iter().for_each(|load| load.common.recorder.clocks_jump());
    for (index, clock) in clocks.iter().enumerate() {
        run.cluster.nodes[index].leave(LEAVE_LIMIT)?;
        run.cluster.start_with(index, clock)?;
    }
    run.cluster.wait_until_ready()?;
    for offset in ["+300s", "-300s", "+0s"] {
        clock.set(offset)?;
        run.endure()?;
        for (from, to) in [(0, 1), (1, 0), (2, 3), (3, 2)] {
            run.spreads(from, to, Duration::from_secs(5))?;
        }
    }
    let off: u64 = run.cluster.nodes.iter().map(|node| node.count("nClocksOff")).sum();
    ensure(off > 0, || "no node has seen that a clock is off".into())?;
    // Their clocks are right again before the verdict, as after a repair.
    for index in 0..clocks.len() {
        run.cluster.nodes[index].leave(LEAVE_LIMIT)?;
        run.cluster.start(index)?;
    }
    Ok(format!(
        "{off} hellos from clocks that are off; 10 min ahead, 10 min behind, jumps of 5 and 10 min"
    ))
}
