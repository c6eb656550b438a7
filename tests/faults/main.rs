//! Fault injection: real sidecars, on a network that can be broken.
//!
//! `./test.sh faults` runs each scenario once, and `./test.sh history` runs random episodes.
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
mod neighbours;
mod machine;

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

const NODES: usize = 8;

/// The exit code if something is missing, or the command line is wrong.
const CANNOT_RUN: u8 = 2;

fn main() -> ExitCode {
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
    let schedule = schedule(options)?;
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

    let mut cluster = Cluster::new(NODES, binary, options.seed, interrupted)?;
    cluster.evidence.clone_from(&options.evidence);
    let Counts { passed, failed, skipped } = run_scenarios(schedule, options.seed, &mut cluster);

    println!("seed {}, {} s", options.seed, began.elapsed().as_secs());
    println!("faults: {passed} passed, {failed} failed, {skipped} skipped");
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Scenarios in the order in which they run, each with a number to add to the seed.
type Schedule = Box<dyn Iterator<Item = (Scenario, usize)>>;

fn schedule(options: &Options) -> Result<Schedule, String> {
    let Options { episodes, seed, .. } = *options;

    if !options.is_history {
        let chosen = choose_scenarios(&options.only)?;
        return Ok(Box::new(chosen.into_iter().map(|scenario| (scenario, 0))));
    }
    let Some(duration) = options.duration else {
        return Ok(Box::new(episodes.each_once().into_iter().zip(0..)));
    };

    let began = Instant::now();
    let numbers = (0..).take_while(move |_| began.elapsed() < duration);
    Ok(Box::new(numbers.map(move |number| episodes.nth(number, seed))))
}

fn choose_scenarios(names: &[String]) -> Result<Vec<Scenario>, String> {
    let mut chosen = scenarios::all();
    for name in names {
        if !chosen.iter().any(|scenario| scenario.name == name) {
            return Err(format!("there is no scenario {name:?}; --list shows all"));
        }
    }

    if !names.is_empty() {
        chosen.retain(|scenario| names.iter().any(|name| name == scenario.name));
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

fn run_scenarios(schedule: Schedule, seed: u64, cluster: &mut Cluster) -> Counts {
    let mut counts = Counts::default();
    report::print_heading();

    for (scenario, number) in schedule {
        match runner::run(&scenario, cluster, seed + number as u64) {
            Ending::Passed => counts.passed += 1,
            Ending::Failed => counts.failed += 1,
            Ending::Skipped => counts.skipped += 1,
        }

        if cluster.is_interrupted() {
            break;
        }
    }

    println!("{}", cluster.tally);
    counts
}

fn list_scenarios() {
    for Scenario { name, about, .. } in scenarios::all() {
        println!("{name:<20} {about}");
    }
}

fn clean_leftovers() {
    let pids = machine::clean_leftovers();
    println!("faults: cleaned up after {} runs", pids.len());
}

/// A flag that SIGTERM and SIGINT set. It ends all waits, so that everything is removed in order.
fn watch_signals() -> Arc<AtomicBool> {
    let interrupted = Arc::<AtomicBool>::default();
    match gossip_sidecar::internals::sys::Signals::new() {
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
