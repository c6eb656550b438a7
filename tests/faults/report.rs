//! What is printed about a scenario: a row of a table, and for a failure the details and the logs.

use crate::checker::{Broken, Verdict};
use crate::cluster::Cluster;
use crate::scenario::Run;
use std::time::Duration;

/// Violations of these kinds share the column "other".
const OTHER_VIOLATIONS: [Broken; 4] =
    [Broken::Ambiguous, Broken::Misordered, Broken::Condition, Broken::Wait];

const VIOLATIONS_SHOWN: usize = 5;
const LOG_LINES_SHOWN: usize = 12;

/// The nodes whose logs are shown if a failure names none.
const DEFAULT_LOGS: [usize; 2] = [0, 1];

pub fn print_heading() {
    println!(
        "scenario             nodes   ops  acked within excused  lost invented stale resurrected \
         early other equal after  took  proof"
    );
}

pub fn print_row(
    name: &str,
    run: &Run,
    verdict: &Verdict,
    equal_after: Duration,
    took: Duration,
    proof: &str,
) {
    let recorder = &run.load.clients.recorder;
    println!(
        "{name:<20} {nodes:>5} {operations:>5} {acknowledged:>6} {within:>6} {excused:>7} \
         {lost:>5} {invented:>8} {stale:>5} {resurrected:>11} {early:>5} {other:>5} \
         {equal_after:>9.1} s {took:>4.0} s  {proof}",
        nodes = run.cluster.nodes.len(),
        operations = recorder.operations(),
        acknowledged = recorder.acknowledged_writes(),
        within = verdict.within_promise.len(),
        excused = verdict.excused.len(),
        lost = verdict.count(Broken::Lost),
        invented = verdict.count(Broken::Invented),
        stale = verdict.count(Broken::Stale),
        resurrected = verdict.count(Broken::Resurrected),
        early = verdict.count(Broken::Early),
        other = OTHER_VIOLATIONS.into_iter().map(|kind| verdict.count(kind)).sum::<usize>(),
        equal_after = equal_after.as_secs_f64(),
        took = took.as_secs_f64(),
    );
}

pub fn print_skip(name: &str, why: &str) {
    println!("{name:<20} skipped: {why}");
}

/// Reports a scenario that did not get as far as the checker.
pub fn print_failure(cluster: &Cluster, name: &str, seed: u64, why: &str) {
    println!("{name:<20} FAILED: {why} (seed {seed})");

    let mut nodes: Vec<usize> = (0..cluster.nodes.len()).collect();
    nodes.retain(|&index| mentions_node(why, index));
    if nodes.is_empty() {
        nodes.extend(DEFAULT_LOGS);
    }
    for index in nodes {
        print_log(cluster, index);
    }
}

pub fn print_violations(run: &Run, verdict: &Verdict, seed: u64) {
    let violations = &verdict.violations;
    for violation in violations.iter().take(VIOLATIONS_SHOWN) {
        println!("   FAILED: {:?}: {}", violation.kind, violation.text);
    }
    if violations.len() > VIOLATIONS_SHOWN {
        println!("   and {} more", violations.len() - VIOLATIONS_SHOWN);
    }

    println!("   the seed was {seed}");
    for absence in run.load.clients.recorder.snapshot().absences {
        println!("   absent: {absence}");
    }
}

/// Prints the logs of the nodes that [`print_violations`] has mentioned.
pub fn print_logs_of_violations(cluster: &Cluster, verdict: &Verdict) {
    for index in 0..cluster.nodes.len() {
        let mut shown = verdict.violations.iter().take(VIOLATIONS_SHOWN);
        if shown.any(|violation| mentions_node(&violation.text, index)) {
            print_log(cluster, index);
        }
    }
}

/// Whether the text has "node 1", say, other than as the beginning of "node 12".
fn mentions_node(text: &str, index: usize) -> bool {
    let mention = format!("node {index}");
    text.match_indices(&mention).any(|(start, _)| {
        let after = &text[start + mention.len()..];
        !after.starts_with(|next: char| next.is_ascii_digit())
    })
}

fn print_log(cluster: &Cluster, index: usize) {
    println!("   the end of the log of node {index}:");
    for line in cluster.nodes[index].log.tail(LOG_LINES_SHOWN) {
        println!("      {line}");
    }
}
