//! The two cases in which a deleted value may come back, after an absence that has outlasted the
//! deletion's tombstone.
//!
//! A node that returns drops an entry that its peers lack if it can *prove* that a peer once had
//! the entry too, since the peers must then have deleted it. That proof is a complete exchange
//! after the entry was stored. Without it, the entry counts as a new write.

use super::key::{Key, loses};
use crate::history::{Absence, Departure, History, Micros, Operation};

/// Under load, a peer has confirmed what a node stored within this time: two sync intervals.
pub const SEEN_AFTER: Micros = 2_000_000;

/// What a node knows is in its journal after this time.
pub const JOURNAL_DELAY: Micros = 1_000_000;

/// Why a value may come back.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Excuse {
    /// The absent node had stored the value, or an older one, after its last complete exchange.
    Unconfirmed,
    /// Nodes that missed the deletion stayed in touch with one another.
    TwoParts,
}

/// Why the value of `write` may be back although `successor` came later, if it may.
pub fn excuse(
    history: &History,
    key: &Key,
    write: &Operation,
    successor: &Operation,
) -> Option<Excuse> {
    let tombstone_ttl = history.tombstone_ttl?;

    // A value that was merely replaced loses against its successor, however late they meet.
    let deletions = key.removals().filter(|removal| !loses(removal, successor));

    let mut excuses = Vec::new();
    for deletion in deletions {
        for absence in &history.absences {
            let outlasts_tombstone = deletion.began + tombstone_ttl <= absence.rejoined;
            if outlasts_tombstone {
                excuses.extend(excuse_by(history, absence, write, deletion));
            }
        }
    }
    excuses.into_iter().min()
}

fn excuse_by(
    history: &History,
    absence: &Absence,
    write: &Operation,
    deletion: &Operation,
) -> Option<Excuse> {
    if absence.nodes.len() > 1 {
        return is_kept_by_other_part(absence, write, deletion).then_some(Excuse::TwoParts);
    }

    // A node that is alone keeps its own tombstones.
    if absence.has_served(deletion) {
        return None;
    }

    let missed_deletion = may_be_at_or_after(deletion, unconfirmed_from(absence)?);
    (missed_deletion && is_unconfirmed(history, absence, write)).then_some(Excuse::Unconfirmed)
}

fn was_deleted_apart(absence: &Absence, deletion: &Operation) -> bool {
    may_be_at_or_after(deletion, absence.left.saturating_sub(SEEN_AFTER))
}

/// Whether one part had the value, and the other deleted it while they were apart.
fn is_kept_by_other_part(absence: &Absence, write: &Operation, deletion: &Operation) -> bool {
    let was_shared = write.began <= absence.left;
    let is_of_other_part = write.began <= absence.returned
        && absence.nodes.contains(&write.node) != absence.nodes.contains(&deletion.node);

    was_deleted_apart(absence, deletion) && (was_shared || is_of_other_part)
}

/// Whether the absent node had the value, and could not prove that a peer had it too.
fn is_unconfirmed(history: &History, absence: &Absence, write: &Operation) -> bool {
    let Some(own_from) = unconfirmed_from(absence) else { return false };
    if absence.has_served(write) {
        return true;
    }

    // The proof covers all versions up to some limit. An old value that another node brings back
    // lowers that limit, and so voids the proof for all younger values.
    let others =
        history.absences.iter().filter(|other| brings_back_unconfirmed(other, absence, own_from));
    let from = others.filter_map(unconfirmed_from).fold(own_from, Micros::min);

    let was_catching_up = history.processes.iter().any(|process| {
        let is_newcomer = process.started > 0;
        let started_just_before = (own_from..=absence.left).contains(&process.started);
        is_newcomer && started_just_before && absence.nodes.contains(&process.id.node)
    });

    write.began <= absence.left && (was_catching_up || may_be_at_or_after(write, from))
}

/// Whether what `other` brings back reaches the node of `absence` before a peer can confirm it.
fn brings_back_unconfirmed(other: &Absence, absence: &Absence, unconfirmed_from: Micros) -> bool {
    let returns_within =
        |from: Micros, until: Micros| other.returned <= until && from <= other.rejoined;

    returns_within(unconfirmed_from, absence.left)
        || returns_within(absence.returned, absence.rejoined)
}

/// From when on a node may lack a confirmation of what it stored. After a drain it lacks none.
fn unconfirmed_from(absence: &Absence) -> Option<Micros> {
    let window = match absence.departure {
        Departure::Drained => return None,
        Departure::CutOff | Departure::Frozen => SEEN_AFTER,
        Departure::Killed => SEEN_AFTER + JOURNAL_DELAY,
    };
    Some(absence.left.saturating_sub(window))
}

/// Whether a write may have been executed at this time or later.
fn may_be_at_or_after(write: &Operation, time: Micros) -> bool {
    !write.is_acknowledged() || write.ended >= time
}
