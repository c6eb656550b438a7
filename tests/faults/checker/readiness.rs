//! A new process says that it is ready, or that a key is absent, only once it has caught up.
//!
//! This is checked with the pinned keys that all nodes had before the process started.

use super::key::Key;
use super::verdict::{Broken, Verdict};
use crate::history::{History, Micros, Process, ProcessId};
use std::collections::{BTreeMap, HashMap, HashSet};

/// After this time a process may say that it is ready without having caught up. It is
/// `READY_TIMEOUT`, less what starting a process and asking it may take.
const READY_TIMEOUT: Micros = 9_000_000;

pub fn check(history: &History, keys: &BTreeMap<&str, Key>, verdict: &mut Verdict) {
    // A process that became ready by the timeout may lack keys, and so may all that learn from it.
    let checked_until = start_of_first_timed_out_process(history).unwrap_or(Micros::MAX);
    let processes: HashMap<ProcessId, &Process> =
        history.processes.iter().map(|process| (process.id, process)).collect();
    let mut ready_newcomers = HashSet::new();

    for pinned in &history.pinned_keys {
        let Some(key) = keys.get(pinned.key.as_str()) else { continue };
        for read in &key.reads {
            let Some(process) = processes.get(&read.process()) else { continue };
            if process.started <= pinned.everywhere_since || read.ended >= checked_until {
                continue;
            }

            let is_ready = process.ready.is_some_and(|ready| ready < read.began);
            if is_ready {
                ready_newcomers.insert(process.id);
            }
            if read.value.is_none() {
                let state = if is_ready { "was ready" } else { "did not say that it may lack it" };
                let text = format!("it {state}, and all had this key before it started: {read}");
                verdict.found(Broken::Early, text);
            }
        }
    }

    verdict.newcomers += ready_newcomers.len();
}

fn start_of_first_timed_out_process(history: &History) -> Option<Micros> {
    let timeout = READY_TIMEOUT.max(history.dns_wait);
    let end_of_history = history.operations.iter().map(|operation| operation.ended).max();

    let has_timed_out = |process: &&Process| {
        let ended = process.exit.map(|exit| exit.ended);
        let unready_until = process.ready.or(ended).or(end_of_history).unwrap_or(0);
        unready_until > process.started + timeout
    };
    let newcomers = history.processes.iter().filter(|process| process.started > 0);
    newcomers.filter(has_timed_out).map(|process| process.started).min()
}
