//! What a scenario is, how it is run, and how it is judged.

use crate::checker::{self, Broken, Verdict};
use crate::cluster::{Cluster, Setup};
use crate::followers::Followers;
use crate::history::{Absence, Departure, History, Kind, Outcome};
use crate::load::Load;
use crate::neighbours::Neighbours;
use crate::node::Node;
use crate::{
    absences, cache, evidence, links, names, power, processes, resources, strangers, trials,
};
use std::time::{Duration, Instant};

/// All nodes of a cluster must have the same map within this time after all faults have ended.
const AGREE_LIMIT: Duration = Duration::from_secs(15);
/// A peer that has failed is called again within this time.
const REJOIN_TIME: Duration = Duration::from_secs(5);
/// A fault begins only after this many acknowledged writes.
const WRITES_BEFORE: usize = 60;
const WARM_UP_LIMIT: Duration = Duration::from_secs(10);
/// The most warnings that a process may log in a scenario: some of each kind, whatever fails how often.
const MAX_WARNINGS: u32 = 20;
/// Violations shown in full.
const SHOWN: usize = 5;
/// Violations of these kinds share a column.
const OTHERS: [Broken; 4] =
    [Broken::Ambiguous, Broken::Misordered, Broken::Condition, Broken::Wait];
const LOG_LINES_SHOWN: usize = 12;
/// How many nodes' logs are shown if the failure names none.
const LOGS_SHOWN: usize = 2;

/// The short run: faults that the simulator cannot cause, since they involve the kernel or the C library.
pub const SHORT: [&str; 11] = [
    "one-way",
    "small-mtu",
    "all-alone",
    "sigstop-long",
    "dns-aaaa",
    "dns-hundred",
    "dns-one-name",
    "dns-cache",
    "power-cut",
    "power-cut-isolated",
    "strangers",
];

/// One fault, or several that belong together.
pub struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// A description in one line.
    pub about: &'static str,
    /// The settings of its nodes.
    pub setup: Setup,
    /// Causes the fault, and returns the proof that it happened.
    pub run: fn(&mut Run) -> Result<Proof, Unfinished>,
}

/// A scenario with the usual settings.
pub const fn usual(
    name: &'static str,
    about: &'static str,
    run: fn(&mut Run) -> Result<Proof, Unfinished>,
) -> Scenario {
    Scenario { name, about, setup: Setup::Usual, run }
}

impl Scenario {
    pub const fn with(self, setup: Setup) -> Self {
        Self { setup, ..self }
    }
}

/// Evidence that a fault really happened.
pub type Proof = String;

/// Why a scenario did not complete.
pub enum Unfinished {
    /// It failed.
    Failed(String),
    /// This machine cannot cause the fault.
    Impossible(String),
}

impl From<String> for Unfinished {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

/// `Ok` if the condition holds.
pub fn ensure(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise()) }
}

/// All scenarios.
pub fn all() -> Vec<Scenario> {
    let lists = [
        links::SCENARIOS,
        names::SCENARIOS,
        &[cache::ROLL_OUTS],
        processes::SCENARIOS,
        power::SCENARIOS,
        absences::SCENARIOS,
        &[absences::CROWD],
        trials::SCENARIOS,
        resources::SCENARIOS,
        strangers::SCENARIOS,
    ];
    lists.into_iter().flat_map(|list| list.iter().map(|one| Scenario { ..*one })).collect()
}

/// A running scenario.
pub struct Run<'a> {
    /// The nodes.
    pub cluster: &'a mut Cluster,
    /// The clients of each cluster.
    pub loads: Vec<Load>,
    /// A client of a feed of each node; none, where they are not to be checked.
    pub followers: Vec<Followers>,
    /// How long a fault lasts that has no duration of its own.
    pub time: Duration,
    /// The source of all randomness.
    pub random: fastrand::Rng,
}

impl Run<'_> {
    /// Lets the fault last for the chosen time.
    pub fn endure(&self) -> Result<(), String> {
        self.cluster.endure(self.time)
    }

    /// Lets something last, during which writes may not spread, or more slowly.
    pub fn disturbed<T>(&mut self, during: impl FnOnce(&mut Self) -> T) -> T {
        let from = Instant::now();
        let result = during(self);
        self.loads.iter().for_each(|load| load.common.recorder.disturbed_since(from));
        result
    }

    /// Records that nodes, in touch with one another, could reach no other from then until now.
    pub fn were_absent(&self, nodes: &[usize], departure: Departure, left: Instant) {
        for load in &self.loads {
            let recorder = &load.common.recorder;
            recorder.absent(Absence {
                nodes: nodes.to_vec(),
                departure,
                left: recorder.at(left),
                returned: recorder.now(),
                rejoined: recorder.at(Instant::now() + REJOIN_TIME),
            });
        }
    }

    /// Does something while neighbours keep all processors busy; returns the share that they have had, too.
    pub fn beside_neighbours<T, E: From<String>>(
        &mut self,
        act: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<(T, f64), E> {
        self.disturbed(|run| {
            let neighbours = Neighbours::start();
            let result = act(run)?;
            let share = neighbours.stop()?;
            run.cluster.tally.fault("busy neighbours");
            Ok((result, share))
        })
    }

    /// Reads keys of one node at another: what that has may then no longer be lost with the first.
    pub fn witness(&self, victim: usize, witness: usize) {
        let mark = format!("-{victim}-");
        for load in &self.loads {
            let keys = load.common.keys();
            for key in keys.iter().rev().filter(|key| key.contains(&mark)).take(8) {
                let target = &self.cluster.nodes[witness].target;
                load.common.ask(target, Kind::Get, key, None);
            }
        }
    }

    /// Writes at one node, waits until another has the value, and returns how long that took.
    pub fn spreads(&mut self, from: usize, to: usize, limit: Duration) -> Result<Duration, String> {
        let common = self.loads[0].common.clone();
        let key = format!("{}-spread-{}", common.prefix, common.recorder.now());
        let [from, to] = [from, to].map(|index| self.cluster.nodes[index].target.clone());
        let written = common.ask(&from, Kind::Put, &key, Some("s".into()));
        ensure(written == Outcome::Acknowledged, || {
            format!("node {} did not take a write: {written:?}", from.index)
        })?;
        let what = format!("a write at node {} reaches node {}", from.index, to.index);
        self.cluster.wait(&what, limit, |_| {
            let answer = crate::http::client(to.http).get(&format!("/map/{key}"));
            ensure(answer.is_ok_and(|answer| answer.status == 200), || "it is not there".into())
        })
    }

    /// The numbers of all operations so far, and of acknowledged writes among them.
    pub fn counts(&self) -> (usize, usize) {
        let counts = self.loads.iter().map(|load| load.common.recorder.counts());
        counts.fold((0, 0), |(all, writes), (more, done)| (all + more, writes + done))
    }
}

/// How a scenario ended.
pub enum End {
    /// As it should.
    Passed,
    /// Not as it should.
    Failed,
    /// Not at all.
    Skipped,
}

/// The columns of the report.
pub fn heading() -> String {
    let title = "scenario";
    format!(
        "{title:<20} nodes   ops  acked within excused  lost invented stale resurrected early other equal after  took  proof"
    )
}

/// Runs a scenario and prints how it went.
pub fn run(
    scenario: &Scenario,
    cluster: &mut Cluster,
    time: Duration,
    seed: u64,
    is_busy: bool,
) -> End {
    let began = Instant::now();
    let name = scenario.name;
    let failed = |cluster: &mut Cluster, why: &str| {
        cluster.restart_before_next();
        println!("{name:<20} FAILED: {why} (seed {seed})");
        let nodes = 0..cluster.nodes.len();
        let named: Vec<usize> = nodes.clone().filter(|&index| is_named(index, why)).collect();
        let shown = if named.is_empty() { nodes.take(LOGS_SHOWN).collect() } else { named };
        shown.into_iter().for_each(|index| show_log(index, cluster));
        End::Failed
    };
    if let Err(why) = cluster.set_up(scenario.setup) {
        return failed(cluster, &why);
    }
    // Keys of earlier scenarios are still present, and must not be confused with this one's.
    let prefix = format!("{name}-{}", fastrand::u32(..));
    let start = |cluster_name: &str| {
        if scenario.setup == Setup::Absences {
            return Load::start_ageing(cluster.targets(cluster_name), &prefix, seed);
        }

        // Of two writes by different clocks, the later one need not win.
        let shares = !scenario.setup.has_wrong_clocks();
        Load::start(cluster.targets(cluster_name), &prefix, shares, seed)
    };
    let names: &[&str] = if scenario.setup == Setup::Two { &["a", "b"] } else { &["a"] };
    let loads = names.iter().map(|name| start(name)).collect();
    let follow = |name: &&str| Followers::start(&cluster.targets(name), &prefix);
    let followers = names.iter().map(follow).collect();
    let random = fastrand::Rng::with_seed(seed);
    let mut run = Run { cluster, loads, followers, time, random };
    let ended = execute(scenario, &mut run, is_busy);
    let (proof, equal_after) = match ended {
        Ok(ended) => ended,
        Err(unfinished) => {
            if matches!(unfinished, Unfinished::Failed(_)) {
                keep_evidence(&run, name, seed);
            }
            drop(std::mem::take(&mut run.loads));
            run.followers.clear();
            let _ = run.cluster.heal();
            return match unfinished {
                Unfinished::Failed(why) => failed(run.cluster, &why),
                Unfinished::Impossible(why) => {
                    println!("{name:<20} skipped: {why}");
                    End::Skipped
                }
            };
        }
    };
    let (operations, acknowledged) = run.counts();
    let verdict = match judge(&mut run) {
        Ok(verdict) => verdict,
        Err(why) => return failed(run.cluster, &why),
    };
    println!(
        "{name:<20} {:>5} {operations:>5} {acknowledged:>6} {:>6} {:>7} {:>5} {:>8} {:>5} {:>11} {:>5} {:>5} {:>9.1} s {:>4.0} s  {proof}",
        run.cluster.nodes.len(),
        verdict.within_promise.len(),
        verdict.excused.len(),
        verdict.count(Broken::Lost),
        verdict.count(Broken::Invented),
        verdict.count(Broken::Stale),
        verdict.count(Broken::Resurrected),
        verdict.count(Broken::Early),
        OTHERS.into_iter().map(|kind| verdict.count(kind)).sum::<usize>(),
        equal_after.as_secs_f64(),
        began.elapsed().as_secs_f64(),
    );
    if verdict.is_good() {
        return End::Passed;
    }
    let violations = &verdict.violations;
    for (kind, text) in violations.iter().take(SHOWN) {
        println!("   FAILED: {kind:?}: {text}");
    }
    if violations.len() > SHOWN {
        println!("   and {} more", violations.len() - SHOWN);
    }
    println!("   the seed was {seed}");
    for load in &run.loads {
        let absences = load.common.recorder.snapshot().absences;
        absences.iter().for_each(|absence| println!("   absent: {absence}"));
    }
    keep_evidence(&run, name, seed);

    let concerned =
        |index: usize| violations.iter().take(SHOWN).any(|(_, text)| is_named(index, text));
    let nodes = 0..run.cluster.nodes.len();
    nodes.filter(|&index| concerned(index)).for_each(|index| show_log(index, run.cluster));
    End::Failed
}

/// Causes the fault and heals it, and returns how long it took until all nodes agreed.
fn execute(
    scenario: &Scenario,
    run: &mut Run,
    is_busy: bool,
) -> Result<(Proof, Duration), Unfinished> {
    let began = Instant::now();
    while run.counts().1 < WRITES_BEFORE {
        if began.elapsed() > WARM_UP_LIMIT {
            return Err(Unfinished::Failed(format!(
                "not {WRITES_BEFORE} writes in {WARM_UP_LIMIT:?}"
            )));
        }
        run.cluster.endure(Duration::from_millis(50))?;
    }
    let warnings = |run: &Run| -> Vec<_> {
        run.cluster
            .nodes
            .iter()
            .map(|node: &Node| {
                (
                    node.target.incarnation.load(std::sync::atomic::Ordering::Relaxed),
                    node.log.warnings(),
                )
            })
            .collect()
    };
    let before = warnings(run);
    let proof = if is_busy {
        let (proof, share) = run.beside_neighbours(scenario.run)?;
        format!("{proof}; neighbours had {:.0} % of the processors", share * 100.0)
    } else {
        (scenario.run)(run)?
    };
    run.cluster.heal()?;
    run.cluster.wait_until_all_are_known()?;
    let healed = Instant::now();
    run.cluster.wait_until_ready()?;
    run.loads.iter_mut().for_each(Load::stop);
    run.cluster.wait("all nodes have the same map", AGREE_LIMIT, |cluster| cluster.agree())?;
    let equal_after = healed.elapsed();
    check_feeds(run)?;
    for (index, (before, after)) in before.into_iter().zip(warnings(run)).enumerate() {
        let processes = 1 + after.0 - before.0;
        let logged = after.1 - before.1;
        ensure(logged <= MAX_WARNINGS * processes, || {
            format!("node {index} has logged {logged} warnings in {processes} processes")
        })?;
    }
    let reused = run.cluster.nodes.iter().map(|node| node.count("nConnectionsReused")).sum::<u64>();
    ensure(reused > 0, || "each exchange has taken a connection of its own".into())?;
    for node in &mut run.cluster.nodes {
        let index = node.target.index;
        if let Some(status) = node.try_wait() {
            return Err(Unfinished::Failed(format!("node {index} has ended: {status}")));
        }
        let panics = node.log.panics();
        ensure(panics == 0, || format!("node {index} has logged {panics} panics"))?;
    }
    Ok((proof, equal_after))
}

/// Checks that whoever has followed a node's feed from the beginning has what the node returns.
fn check_feeds(run: &mut Run) -> Result<(), String> {
    let prefix = run.loads[0].common.prefix.clone();
    for followers in std::mem::take(&mut run.followers) {
        for follower in &followers.followers {
            let index = follower.target.index;
            let what = format!("the feed of node {index} shows its map");
            run.cluster.wait(&what, AGREE_LIMIT, |cluster| {
                let wanted = cluster.map(index, &prefix)?;
                let followed = follower.followed();
                let differs = |key: &&String| followed.map.get(*key) != wanted.get(*key);
                match wanted.keys().chain(followed.map.keys()).find(differs) {
                    None => Ok(()),
                    Some(key) => Err(format!(
                        "of {key} it shows {:?} instead of {:?}",
                        followed.map.get(key),
                        wanted.get(key)
                    )),
                }
            })?;
            run.cluster.tally.followed(&follower.followed());
        }
    }
    Ok(())
}

/// Reads what the nodes have, and checks it against the history.
fn judge(run: &mut Run) -> Result<Verdict, String> {
    let mut all = Verdict::default();
    for (load, name) in run.loads.iter().zip(["a", "b"]) {
        let keys: Vec<String> = {
            let operations = load.common.recorder.snapshot().operations;
            let names = operations.into_iter().map(|operation| operation.key);
            names.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
        };
        let recorder = &load.common.recorder;
        let members = run.cluster.nodes.iter().filter(|node| node.cluster == name);
        let contents = members
            .map(|node| run.cluster.contents(node.target.index, &keys, recorder))
            .collect::<Result<Vec<_>, _>>()?;
        let history = history_of(load, run.cluster.setup);
        let verdict = checker::check(&history, &contents);
        run.cluster.tally.checked(&history, &verdict);
        all.add(verdict);
    }
    Ok(all)
}

/// What clients have recorded, with the lives and the settings of the processes.
fn history_of(load: &Load, setup: Setup) -> History {
    let recorder = &load.common.recorder;
    let targets = load.common.targets.iter();
    History {
        processes: targets.flat_map(|target| target.processes(recorder)).collect(),
        has_snapshots: setup.has_snapshots(),
        tombstone_ttl: setup.tombstone_ttl().map(|ttl| ttl.as_micros() as u64),
        ..recorder.snapshot()
    }
}

fn keep_evidence(run: &Run, name: &str, seed: u64) {
    let Some(folder) = &run.cluster.evidence else { return };

    let histories = run.loads.iter().map(|load| history_of(load, run.cluster.setup));
    let histories: Vec<History> = histories.collect();
    evidence::keep(&folder.join(format!("{name}-{seed}")), run.cluster, &histories);
}

fn is_named(index: usize, text: &str) -> bool {
    let mark = format!("node {index}");
    let after = |(at, _): (usize, &str)| text[at + mark.len()..].chars().next();
    text.match_indices(&mark).any(|found| !after(found).is_some_and(|next| next.is_ascii_digit()))
}

fn show_log(index: usize, cluster: &Cluster) {
    println!("   the end of the log of node {index}:");
    cluster.nodes[index].log.tail(LOG_LINES_SHOWN).iter().for_each(|line| println!("      {line}"));
}
