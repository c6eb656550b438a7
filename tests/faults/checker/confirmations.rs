//! A write that was confirmed with `replicas=ready` is on every ready process.
//!
//! This is checked with keys that are written only once. Scenarios make such writes only while no
//! call fails, since a pod that is out of reach may be skipped.

use super::key::Key;
use super::verdict::{Broken, Verdict};
use crate::history::{History, Kind, Operation};

pub fn check(history: &History, key: &Key, verdict: &mut Verdict) {
    let [write] = key.writes[..] else { return };
    if write.kind != Kind::PutReady || !write.is_acknowledged() {
        return;
    }

    for read in &key.reads {
        if read.value.is_none() && write.ended < read.began && was_ready_for(history, read) {
            verdict.found(Broken::Skipped, format!("{write}, but then {read}"));
        }
    }
}

/// Whether the process that answered the request was ready before.
fn was_ready_for(history: &History, request: &Operation) -> bool {
    let process = history.processes.iter().find(|process| process.id == request.process());
    process.is_none_or(|it| it.started == 0 || it.ready.is_some_and(|ready| ready < request.began))
}
