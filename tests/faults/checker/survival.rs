//! Which acknowledged writes must survive. One may be lost only together with all processes that
//! had it.

use super::key::{Key, earliest_effect, loses};
use crate::history::{Fate, History, Kind, Micros, Operation, ProcessId, Span};
use std::ops::RangeInclusive;

/// A write gets from one process to all others that it can reach within this time.
pub const SPREAD: Micros = 5_000_000;

/// Whether some process that had this acknowledged write lived long enough to pass it on.
pub fn must_survive(history: &History, key: &Key, write: &Operation) -> bool {
    if passes_on(history, write.process(), write.ended) {
        return true;
    }

    if matches!(write.kind, Kind::PutHeld(holders) if copies_lost(history, write) < holders) {
        return true;
    }

    let mut witnesses = key.reads.iter().filter(|read| shows(key, read, write));
    witnesses.any(|read| passes_on(history, read.process(), read.ended))
}

/// How many other processes may have confirmed this write and then failed to pass it on. One that
/// has drained counts too, if the peers that it handed over to were lost.
fn copies_lost(history: &History, write: &Operation) -> usize {
    let others = history.processes.iter().filter(|process| process.id != write.process());
    let ended_since = others.filter(|other| other.exit.is_some_and(|it| it.ended >= write.began));
    ended_since.filter(|other| !passes_on(history, other.id, write.ended)).count()
}

/// Whether a read proves that its process had received this write or deletion.
fn shows(key: &Key, read: &Operation, write: &Operation) -> bool {
    if write.kind != Kind::Delete {
        return read.value == write.value;
    }

    // A missing value proves a deletion only if the same process had a value before, and nothing
    // else can have removed that value.
    let is_earlier =
        |earlier: &&&Operation| earlier.process() == read.process() && earlier.ended < read.began;
    let may_have_removed = |value: &Operation| {
        let mut others = key.removals().filter(|removal| !std::ptr::eq(*removal, write));
        others.any(|removal| !loses(removal, value) && earliest_effect(removal) <= read.ended)
    };
    let mut values = key.reads.iter().filter(is_earlier).filter_map(|it| key.write_seen_by(it));
    read.value.is_none() && read.began > write.began && values.any(|value| !may_have_removed(value))
}

/// Whether what a process had at the time `since` outlives that process.
fn passes_on(history: &History, id: ProcessId, since: Micros) -> bool {
    let process = history.processes.iter().find(|process| process.id == id);
    let Some(exit) = process.and_then(|process| process.exit) else { return true };

    let had_time_to_spread = exit.ended > spread_by(history, since);
    let had_time_to_save = history.saved_after.is_some_and(|after| exit.ended > since + after);
    if had_time_to_spread || had_time_to_save {
        return true;
    }

    match exit.fate {
        Fate::Lost => false,
        Fate::HandedOver(peers) => {
            others_lost(history, id, exit.began..=spread_by(history, exit.ended)) < peers
        }
    }
}

/// How many processes other than this one ended in this time without handing over their maps.
fn others_lost(history: &History, id: ProcessId, time: RangeInclusive<Micros>) -> usize {
    let others = history.processes.iter().filter(|process| process.id != id);
    let exits = others.filter_map(|process| process.exit);
    exits.filter(|exit| exit.fate == Fate::Lost && time.contains(&exit.ended)).count()
}

/// When all processes have what one had at the time `since`. After each disturbance on the way, the
/// spreading gets its full time again.
pub fn spread_by(history: &History, since: Micros) -> Micros {
    let mut deadline = since + SPREAD;
    loop {
        let postpones = |span: &&Span| {
            let overlaps = span.until >= since && span.from <= deadline;
            overlaps && span.until + SPREAD > deadline
        };
        match history.disturbances.iter().find(postpones) {
            Some(span) => deadline = span.until + SPREAD,
            None => return deadline,
        }
    }
}
