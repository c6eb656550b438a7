//! Fault injection: real sidecars, on a network that can be broken.
//!
//! ```sh
//! cargo build --release
//! sudo target/release/examples/faults --short
//! ```
//!
//! Each node is a process in its own network namespace. Clients read and write all the time and
//! record the results in a *history*. A *scenario* breaks something and proves that it was broken.
//! After the repair all nodes must have the same map, and the *checker* must find every promise
//! of the sidecar kept in the history.

mod options;

// Scenarios, and how one is run.
mod scenario;
mod scenarios;
mod runner;
mod report;
mod evidence;
mod tally;

// The clients, what they record, and how that is judged.
mod load;
mod http;
mod history;
mod recorder;
mod checker;

// The nodes.
mod cluster;
mod setup;
mod node;
mod target;
mod log;

// What surrounds the nodes, and can be broken.
mod network;
mod wire;
mod dns;
mod clock;
mod cgroup;
mod neighbours;
mod machine;

// Hostile clients, and a long run with them.
mod attacker;
mod soak;

#[path = "../harness/mod.rs"]
mod harness;

use cluster::Cluster;
use options::{HELP, Options, Task};
use runner::Ending;
use scenario::Scenario;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The exit code if something is missing, or the command line is wrong.
const CANNOT_RUN: u8 = 2;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.split_first() {
        Some((first, rest)) if first == "soak" => return soak::main(rest),
        Some((first, rest)) if first == soak::ATTACK => return soak::attacker_main(rest),
        _ => {}
    }

    match Task::parse() {
        Ok(Task::Run(options)) => return run(&options).unwrap_or_else(|why| cannot_run(&why)),
        Ok(Task::List) => list_scenarios(),
        Ok(Task::Clean) => clean_leftovers(),
        Ok(Task::Help) => print!("{HELP}"),
        Err(error) => return cannot_run(&format!("{error}\n{HELP}")),
    }
    ExitCode::SUCCESS
}

/// Runs what the options ask for. An error means that nothing could be run.
fn run(options: &Options) -> Result<ExitCode, String> {
    let chosen = choose_scenarios(options)?;
    let missing = machine::missing_requirements();
    if !missing.is_empty() {
        return Err(missing.join("\nfaults: "));
    }
    let binary = options.binary.canonicalize().map_err(|error| {
        format!("{}: {error}; first: cargo build --release", options.binary.display())
    })?;

    let interrupted = watch_signals();
    fastrand::seed(options.seed);
    let began = Instant::now();

    let mut cluster = Cluster::new(options.nodes, binary, options.seed, interrupted)?;
    cluster.evidence.clone_from(&options.evidence);
    let Counts { passed, failed, skipped } = run_scenarios(options, &chosen, &mut cluster);

    // A control group can be removed only once its nodes have ended.
    drop(cluster);
    cgroup::clean_leftovers(&[std::process::id()]);

    println!("seed {}, {} s", options.seed, began.elapsed().as_secs());
    println!("faults: {passed} passed, {failed} failed, {skipped} skipped");
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn choose_scenarios(options: &Options) -> Result<Vec<Scenario>, String> {
    let mut chosen = scenarios::all();
    for name in &options.only {
        if !chosen.iter().any(|scenario| scenario.name == name) {
            return Err(format!("there is no scenario {name:?}; --list shows all"));
        }
    }

    if !options.only.is_empty() {
        chosen.retain(|scenario| options.only.iter().any(|name| name == scenario.name));
    } else if options.is_short {
        chosen.retain(|scenario| scenarios::SHORT.contains(&scenario.name));
    }

    // Scenarios with the same setup follow each other, so that the nodes keep running.
    chosen.sort_by_key(|scenario| scenario.setup);
    Ok(chosen)
}

#[derive(Default)]
struct Counts {
    passed: usize,
    failed: usize,
    skipped: usize,
}

fn run_scenarios(options: &Options, chosen: &[Scenario], cluster: &mut Cluster) -> Counts {
    let mut counts = Counts::default();
    report::print_heading();

    for (scenario, repetition) in schedule(options, chosen) {
        let seed = options.seed + repetition as u64;
        let is_busy = options.is_busy && repetition % 2 == 1;
        match runner::run(scenario, cluster, options.fault_time(), seed, is_busy) {
            Ending::Passed => counts.passed += 1,
            Ending::Failed => counts.failed += 1,
            Ending::Skipped => counts.skipped += 1,
        }

        if cluster.is_interrupted() || (options.fails_fast && counts.failed > 0) {
            break;
        }
    }

    println!("{}", cluster.tally);
    counts
}

/// The scenarios in the order in which they run, each with how many of its kind came before it.
fn schedule<'a>(
    options: &'a Options,
    chosen: &'a [Scenario],
) -> impl Iterator<Item = (&'a Scenario, usize)> {
    let began = Instant::now();
    (0..).map_while(move |number| match options.history {
        Some(limit) if began.elapsed() >= limit => None,
        Some(_) => Some(options.episodes.nth(number, options.seed)),
        // Repetitions follow each other, since a change of setup restarts all nodes.
        None => Some((chosen.get(number / options.times)?, number % options.times)),
    })
}

fn list_scenarios() {
    for Scenario { name, about, .. } in scenarios::all() {
        let mark = if scenarios::SHORT.contains(&name) { " (short)" } else { "" };
        println!("{name:<20} {about}{mark}");
    }
}

fn clean_leftovers() {
    let pids = machine::clean_leftovers();
    cgroup::clean_leftovers(&pids);
    println!("faults: cleaned up after {} runs", pids.len());
}

/// A flag that SIGTERM and SIGINT set. It ends all waits, so that everything is removed in order.
fn watch_signals() -> Arc<AtomicBool> {
    let interrupted = Arc::<AtomicBool>::default();
    match gossip_sidecar::Signals::new() {
        Err(error) => eprintln!("faults: signals are not handled: {error}"),
        Ok(signals) => {
            let interrupted = interrupted.clone();
            std::thread::spawn(move || {
                loop {
                    if signals.wait(Duration::from_secs(1)).is_some() {
                        interrupted.store(true, Relaxed);
                    }
                }
            });
        }
    }
    interrupted
}

fn cannot_run(why: &str) -> ExitCode {
    eprintln!("faults: {why}");
    ExitCode::from(CANNOT_RUN)
}
