//! A soak: honest clients and hostile ones, on both ports of running sidecars, for a given time.
//! `tests/scripts/soak.sh` starts the sidecars, with the memory limit of the manifest.
//!
//! At the end the processes must be the same, nothing that was acknowledged may be missing, honest
//! requests must have been quick, each attack must have reached its node, and the memory that the
//! attacks took must be free again.

mod honest;
mod hostile;
mod checks;
mod sidecar;

pub use hostile::ATTACK;

use crate::attacker::http_port;
use checks::{Checks, Watched};
use honest::{CLASSES, Record, milliseconds};
use hostile::Applied;
use sidecar::Sidecar;
use std::io;
use std::process::ExitCode;
use std::time::{Duration, Instant};

const HELP: &str = "Usage: faults soak SECONDS NAME=PID=IP...

The sidecars have the ports 80 and 46747.
Exit code 1 if something does not hold, 2 if it cannot be tried.
";

/// At first, honest requests are measured for this long without attacks.
const QUIET_TIME: Duration = Duration::from_secs(10);

/// Runs a soak, with the arguments that follow `soak`.
pub fn main(arguments: &[String]) -> ExitCode {
    let Some((time, sidecars)) = parse(arguments) else { return usage() };

    match soak(time, &sidecars, arguments) {
        Ok(Checks { passed, failed }) => {
            println!("soak: {passed} passed, {failed} failed");
            if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("soak: {error}");
            ExitCode::from(crate::CANNOT_RUN)
        }
    }
}

/// The child process that attacks. It gets the same arguments as [`main`].
pub fn attacker_main(arguments: &[String]) -> ExitCode {
    let Some((time, sidecars)) = parse(arguments) else { return usage() };

    hostile::attack_and_print(time, &sidecars);
    ExitCode::SUCCESS
}

/// The duration, and at least two sidecars.
fn parse(arguments: &[String]) -> Option<(Duration, Vec<Sidecar>)> {
    let (seconds, sidecars) = arguments.split_first()?;
    if sidecars.len() < 2 {
        return None;
    }

    let sidecars = sidecars.iter().map(|text| Sidecar::parse(text)).collect::<Option<_>>()?;
    Some((Duration::from_secs(seconds.parse().ok()?), sidecars))
}

fn usage() -> ExitCode {
    eprint!("{HELP}");
    ExitCode::from(crate::CANNOT_RUN)
}

fn soak(time: Duration, sidecars: &[Sidecar], arguments: &[String]) -> io::Result<Checks> {
    http_port::prepare(sidecars[0].http)?;
    let (quiet, ()) = honest::run_while(sidecars, || std::thread::sleep(QUIET_TIME));
    checks::wait_for_same_maps(sidecars);
    let watched = sidecars.iter().map(Watched::begin).collect::<io::Result<Vec<_>>>()?;

    let began = Instant::now();
    let (attacked, applied) = honest::run_while(sidecars, || hostile::attack_from_child(arguments));
    let applied = applied?;
    let lasted = began.elapsed();
    let peaks_kib: Vec<u64> = sidecars.iter().map(Sidecar::peak_resident_kib).collect();

    print_latencies(&quiet, &attacked);
    print_attacks(&applied, sidecars.len());
    let seconds = lasted.as_secs();
    println!(
        "\nunder attack for {seconds} s; refused at first, by status: {:?}\n",
        attacked.refused
    );

    let mut checks = Checks::default();
    checks.honest_requests_were_quick(&attacked, time);
    checks.attacks_were_applied(&applied);
    for watched in &watched {
        checks.attacks_were_counted(watched);
    }

    checks.honest_requests_were_right(&quiet, &attacked);
    checks.maps_are_the_same(sidecars)?;
    checks.no_value_is_lost(sidecars, quiet.values.into_iter().chain(attacked.values).collect())?;
    for (watched, peak_kib) in watched.iter().zip(peaks_kib) {
        checks.process_has_recovered(watched, peak_kib, lasted);
    }
    Ok(checks)
}

fn print_latencies(quiet: &Record, attacked: &Record) {
    println!();
    println!(
        "| requests | alone: number | p50 | p99 | under attack: number | p50 | p99 | longest |"
    );
    println!("|---|---|---|---|---|---|---|---|");

    for class in CLASSES {
        let columns = |record: &Record, percents: &[usize]| {
            let mut text = record.times(class).len().to_string();
            for &percent in percents {
                text += &format!(" | {}", milliseconds(record.percentile(class, percent)));
            }
            text
        };
        println!(
            "| {} | {} | {} |",
            class.name(),
            columns(quiet, &[50, 99]),
            columns(attacked, &[50, 99, 100])
        );
    }
}

fn print_attacks(applied: &Applied, nodes: usize) {
    println!();
    println!("| attack, on each of {nodes} nodes | what shows it | how often in all |");
    println!("|---|---|---|");

    for attack in hostile::all_attacks() {
        println!("| {} | {} | {} |", attack.name, attack.proof, applied.count(&attack));
    }
}
