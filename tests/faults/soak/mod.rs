//! A soak: honest clients and hostile ones, on both ports of sidecars that run already, for a given time.
//! `tests/scripts/soak.sh` starts those, with the memory limit of the manifest.
//!
//! At the end the processes must be the same, nothing that was acknowledged may be missing, honest
//! requests must have been quick, each attack must have reached its node, and the memory that it took must
//! be free again.

mod honest;
mod process;

use crate::attacker::{Attack, http_port, peer_port};
use crate::harness::wait::poll;
use crate::http;
use process::Sidecar;
use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::process::{Command, ExitCode, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

const HELP: &str = "Usage: faults soak SECONDS NAME=PID=IP...

The sidecars have the ports 80 and 46747. Exit code 1 if something does not hold, 2 if it cannot be tried.
";

/// The first argument of the process that attacks, in place of `soak`.
pub const ATTACK: &str = "attack";

/// Honest requests are measured alone for this long at first.
const ALONE_FOR: Duration = Duration::from_secs(10);

/// How long the nodes have for what must hold after the attacks.
const SETTLE_LIMIT: Duration = Duration::from_secs(60);

const LOOK_EVERY: Duration = Duration::from_millis(200);

const CLIENTS_A_NODE: usize = 3;

/// 99 of 100 honest requests of a kind take no longer than this while the attacks last.
const P99_LIMIT: Duration = Duration::from_millis(50);

/// It is judged in a run of at least this time, for which somebody keeps the machine free: in a short one
/// among other tests it would judge the machine.
const JUDGED_FROM: Duration = Duration::from_secs(600);

/// What may be resident at the end beyond what was at the beginning.
const GROWTH_LIMIT_KIB: u64 = 2 * 1024;

/// What each node must have counted.
const COUNTERS: [&str; 8] = [
    "nBadHttpReqs",
    "nHttpTruncated",
    "nHttpAbandoned",
    "nConnectionLimitReached",
    "nRefusedBusy",
    "nRefusedGrammar",
    "nRefusedCluster",
    "nFailedInSyncs",
];

#[derive(Default)]
struct Verdict {
    passed: u32,
    failed: u32,
}

impl Verdict {
    fn check(&mut self, holds: bool, text: &str) {
        *(if holds { &mut self.passed } else { &mut self.failed }) += 1;
        println!("{} - {text}", if holds { "ok" } else { "not ok" });
    }
}

/// Runs a soak, or only its attacks, with the arguments behind the first one.
pub fn main(attacks: bool, arguments: &[String]) -> ExitCode {
    let seconds = arguments.first().and_then(|seconds| seconds.parse().ok());
    let sidecars = arguments.iter().skip(1).map(|text| Sidecar::parse(text));
    let sidecars: Option<Vec<Sidecar>> = sidecars.collect();
    let (Some(seconds), Some(sidecars @ [_, _, ..])) = (seconds, sidecars.as_deref()) else {
        eprint!("{HELP}");
        return ExitCode::from(2);
    };
    let time = Duration::from_secs(seconds);
    if attacks {
        attack(time, sidecars).iter().for_each(|(name, count)| println!("{name}={count}"));
        return ExitCode::SUCCESS;
    }
    match soak(time, sidecars, arguments) {
        Ok(Verdict { passed, failed }) => {
            println!("soak: {passed} passed, {failed} failed");
            ExitCode::from(u8::from(failed > 0))
        }
        Err(error) => {
            eprintln!("soak: {error}");
            ExitCode::from(2)
        }
    }
}

fn soak(time: Duration, sidecars: &[Sidecar], arguments: &[String]) -> std::io::Result<Verdict> {
    let mut verdict = Verdict::default();
    http_port::prepare(sidecars[0].http)?;
    let mut quiet = honestly(sidecars, || sleep(ALONE_FOR));
    within(SETTLE_LIMIT, || are_equal(sidecars));
    let before_kib: Vec<u64> = sidecars.iter().map(|one| one.resident_kib()).collect();
    let before: Vec<_> = sidecars.iter().map(Sidecar::stats).collect();
    let cpu_ms: Vec<u64> = sidecars.iter().map(Sidecar::cpu_ms).collect();
    sidecars.iter().try_for_each(Sidecar::forget_peak)?;

    let began = Instant::now();
    let mut applied = Ok(BTreeMap::new());
    let mut record = honestly(sidecars, || applied = attack_meanwhile(arguments));
    let applied = applied?;
    let lasted = began.elapsed();
    let peaks_kib: Vec<u64> = sidecars.iter().map(|one| one.peak_resident_kib()).collect();
    let after: Vec<_> = sidecars.iter().map(Sidecar::stats).collect();

    println!(
        "\n| requests | alone: number | p50 | p99 | under attack: number | p50 | p99 | longest |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for (class, name) in honest::CLASSES.into_iter().enumerate() {
        let alone = &mut quiet.times[class];
        let attacked = &mut record.times[class];
        alone.sort_unstable();
        attacked.sort_unstable();
        let of = |times: &[u32], percent| milliseconds(quantile(times, percent));
        println!(
            "| {name} | {} | {} | {} | {} | {} | {} | {} |",
            alone.len(),
            of(alone, 50),
            of(alone, 99),
            attacked.len(),
            of(attacked, 50),
            of(attacked, 99),
            of(attacked, 100),
        );
    }
    println!(
        "\n| attack, on each of {} nodes | what shows it | how often in all |",
        sidecars.len()
    );
    println!("|---|---|---|");
    let all: Vec<Attack> = http_port::attacks().into_iter().chain(peer_port::attacks()).collect();
    for Attack { name, proof, .. } in &all {
        println!("| {name} | {proof} | {} |", applied.get(*name).unwrap_or(&0));
    }
    println!(
        "\nunder attack for {} s; refused at first, by status: {:?}\n",
        lasted.as_secs(),
        record.refused
    );

    for (class, name) in honest::CLASSES.into_iter().enumerate() {
        let p99 = quantile(&record.times[class], 99);
        let text = milliseconds(p99);
        let limit = P99_LIMIT.as_millis();
        if time < JUDGED_FROM {
            println!("# p99 of {name} is {text}; judged in longer runs: less than {limit} ms");
            continue;
        }
        verdict.check(
            Duration::from_micros(p99.into()) < P99_LIMIT,
            &format!("p99 of {name} is {text}, less than {limit} ms"),
        );
    }
    for Attack { name, .. } in &all {
        let applied = applied.get(*name).copied().unwrap_or(0);
        verdict.check(applied > 0, &format!("{name}: applied {applied} times"));
    }
    for (index, one) in sidecars.iter().enumerate() {
        let count = |stats: &HashMap<String, String>, name: &str| -> u64 {
            stats.get(name).and_then(|count| count.parse().ok()).unwrap_or(0)
        };
        let moved = COUNTERS
            .map(|name| count(&after[index], name).saturating_sub(count(&before[index], name)));
        let text: Vec<String> =
            COUNTERS.iter().zip(moved).map(|(name, by)| format!("{name} +{by}")).collect();
        verdict.check(
            moved.iter().all(|&by| by > 0),
            &format!("{} has counted: {}", one.name, text.join(", ")),
        );
    }

    let values = quiet.values.into_iter().chain(std::mem::take(&mut record.values)).collect();
    let wrong: Vec<String> =
        quiet.wrong.into_iter().chain(std::mem::take(&mut record.wrong)).collect();
    wrong.iter().take(10).for_each(|text| println!("# {text}"));
    let requests = record.count();
    verdict.check(
        wrong.is_empty(),
        &format!("{} of {requests} honest requests went wrong", wrong.len()),
    );
    // What is still on its way would come after its deletion, and take memory.
    within(SETTLE_LIMIT, || are_equal(sidecars));
    for target in http_port::leftovers() {
        http::open(sidecars[0].http)?.request("DELETE", &target, &[], b"")?;
    }
    verdict
        .check(within(SETTLE_LIMIT, || are_equal(sidecars)), "all nodes hold the same in the end");
    let missing = missing(sidecars, &values)?;
    missing.iter().take(10).for_each(|text| println!("# {text}"));
    let all = values.len() * sidecars.len();
    verdict.check(
        missing.is_empty(),
        &format!("{} of {all} values are lost, {} on each node", missing.len(), values.len()),
    );
    for (index, one) in sidecars.iter().enumerate() {
        let is_small = || one.resident_kib() <= before_kib[index] + GROWTH_LIMIT_KIB;
        let is_small = within(SETTLE_LIMIT, is_small);
        let cpu_percent =
            one.cpu_ms().saturating_sub(cpu_ms[index]) as f64 / 10.0 / lasted.as_secs_f64();
        verdict.check(
            is_small,
            &format!(
                "{} has {} KiB resident: {} at the beginning, {} at most; {cpu_percent:.0} % of a core",
                one.name, one.resident_kib(), before_kib[index], peaks_kib[index]
            ),
        );
        verdict.check(one.is_same_process(), &format!("{} is the same process", one.name));
    }
    Ok(verdict)
}

/// Honest clients of all nodes, for as long as something else lasts.
fn honestly(sidecars: &[Sidecar], meanwhile: impl FnOnce()) -> honest::Record {
    let nodes: Vec<SocketAddr> = sidecars.iter().map(|one| one.http).collect();
    let ends = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let mut clients = Vec::new();
        for own in 0..nodes.len() {
            for index in 0..CLIENTS_A_NODE {
                let client = honest::Client::new(format!("{own}-{index}"), &nodes, own, &ends);
                clients.push(scope.spawn(move || client.run()));
            }
        }
        meanwhile();
        ends.store(true, Relaxed);
        let mut record = honest::Record::default();
        clients.into_iter().filter_map(|client| client.join().ok()).for_each(|one| record.add(one));
        record
    })
}

/// All attacks, from a process that yields to others: honest clients on the same machine are to wait for the
/// nodes, and not for the attackers' threads. Returns how often each attack was applied.
fn attack_meanwhile(arguments: &[String]) -> std::io::Result<BTreeMap<String, u64>> {
    let program = std::env::current_exe()?;
    let mut nice = Command::new("nice");
    let attackers = nice.args(["-n", "19"]).arg(program).arg(ATTACK).args(arguments);
    let output = attackers.stderr(Stdio::inherit()).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let counts = text.lines().filter_map(|line| line.rsplit_once('='));
    Ok(counts.filter_map(|(name, count)| Some((name.to_owned(), count.parse().ok()?))).collect())
}

/// All attacks on all nodes at the same time. Returns how often each was applied.
fn attack(time: Duration, sidecars: &[Sidecar]) -> BTreeMap<&'static str, u64> {
    let until = Instant::now() + time;
    let applied = Mutex::new(BTreeMap::new());
    let run = |node: SocketAddr, attack: &Attack| {
        let mut count = 0;
        // An error is that the node has closed the connection, or refused it.
        let _ = (attack.round)(node, &mut count);
        *applied
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
            .entry(attack.name)
            .or_default() += count;
    };
    std::thread::scope(|scope| {
        for node in sidecars {
            for attack in http_port::attacks() {
                scope.spawn(move || {
                    while Instant::now() < until {
                        run(node.http, &attack);
                        sleep(http_port::PAUSE);
                    }
                });
            }
            scope.spawn(move || {
                for attack in
                    peer_port::attacks().iter().cycle().take_while(|_| Instant::now() < until)
                {
                    run(node.peer, attack);
                }
            });
        }
    });
    applied.into_inner().unwrap_or_default()
}

/// Whether all nodes have the same digest.
fn are_equal(sidecars: &[Sidecar]) -> bool {
    let digests: Vec<_> = sidecars.iter().map(|one| one.stats().remove("digest")).collect();
    digests[0].is_some() && digests.iter().all(|digest| *digest == digests[0])
}

/// The values that a node does not have as they were acknowledged last.
fn missing(
    sidecars: &[Sidecar],
    values: &BTreeMap<String, Vec<u8>>,
) -> std::io::Result<Vec<String>> {
    let mut missing = Vec::new();
    for one in sidecars {
        let mut connection = http::open(one.http)?;
        for (key, value) in values {
            let response = connection.request("GET", &format!("/map/{key}"), &[], b"")?;
            if response.body != *value {
                missing
                    .push(format!("{} has another value of {key}: {}", one.name, response.status));
            }
        }
    }
    Ok(missing)
}

/// Waits until something holds; returns whether it did in time.
fn within(limit: Duration, mut holds: impl FnMut() -> bool) -> bool {
    poll(limit, LOOK_EVERY, || if holds() { Ok(()) } else { Err(()) }).is_ok()
}

/// A quantile of sorted times.
fn quantile(times: &[u32], percent: usize) -> u32 {
    let last = times.len().saturating_sub(1);
    times.get(last * percent / 100).copied().unwrap_or(u32::MAX)
}

fn milliseconds(micros: u32) -> String {
    format!("{:.1} ms", f64::from(micros) / 1000.0)
}
