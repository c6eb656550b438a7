//! The usual clients that only read.

use super::clients::{Clients, LATEST_KEYS, MAX_PAUSE_MS};
use crate::history::Kind;
use fastrand::Rng;
use std::thread::sleep;
use std::time::Duration;

/// The pause when there is nothing to ask.
const IDLE_PAUSE: Duration = Duration::from_millis(5);

/// Blocking queries for one key follow each other, so that a client sees consecutive changes.
const WATCHES_IN_A_ROW: usize = 3;

/// How many pinned keys are read from a process that has become ready.
const KEYS_READ_WHEN_READY: usize = 5;

/// Waits for changes of the latest keys at random nodes.
pub fn watch(clients: &Clients, mut random: Rng) {
    while !clients.should_stop() {
        let target = clients.any_target(&mut random);
        let keys = clients.keys();
        if keys.is_empty() {
            sleep(IDLE_PAUSE);
            continue;
        }
        let key = &keys[random.usize(keys.len().saturating_sub(LATEST_KEYS)..keys.len())];

        let mut last = clients.get(target, key);
        for _ in 0..WATCHES_IN_A_ROW {
            let known_version = if last.is_acknowledged() { last.version } else { None };
            last = clients.send(target, Kind::Watch, key, None, known_version);
            if !last.is_acknowledged() || clients.should_stop() {
                break;
            }
        }

        sleep(Duration::from_millis(random.u64(..MAX_PAUSE_MS)));
    }
}

/// Asks each new process whether it is ready, and for keys that all nodes had before it started.
pub fn probe_newcomers(clients: &Clients, mut random: Rng) {
    let mut ready_incarnations = vec![0; clients.targets.len()];

    while !clients.should_stop() {
        let pinned_keys = clients.recorder.pinned_keys();
        for (target, ready_incarnation) in clients.targets.iter().zip(&mut ready_incarnations) {
            let incarnation = target.incarnation();
            if incarnation == *ready_incarnation || !target.serves() || pinned_keys.is_empty() {
                continue;
            }

            let is_ready = target.probe_ready();
            let count = if is_ready { KEYS_READ_WHEN_READY } else { 1 };
            for key in random.choose_multiple(&pinned_keys, count) {
                clients.get(target, key);
            }
            if is_ready {
                *ready_incarnation = incarnation;
            }
        }

        sleep(IDLE_PAUSE);
    }
}
