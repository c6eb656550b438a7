//! At the end, each node must have the write that wins.

use super::excuses::excuse;
use super::key::{Key, loses};
use super::survival::must_survive;
use super::verdict::{Broken, Verdict};
use crate::history::{Contents, History, Kind, Micros, Operation};
use std::collections::HashSet;

/// A value may outlive its TTL by this long.
pub const TTL_SLACK: Micros = 2_000_000;

pub fn check(
    history: &History,
    name: &str,
    key: &Key,
    contents: &[Contents],
    verdict: &mut Verdict,
) {
    // A violation on several nodes counts once.
    let mut checked_values = HashSet::new();

    for Contents { node, read_at, values } in contents {
        let value = values.get(name).map(String::as_str);
        if !checked_values.insert(value) {
            continue;
        }

        let finding = format!("node {node} has {name}={} at the end", value.unwrap_or("nothing"));
        if value.is_some_and(|value| !key.was_written_by(value, *read_at)) {
            verdict
                .found(Broken::Invented, format!("nothing had written what was read: {finding}"));
        }

        let held = value.and_then(|value| key.write_of(value));
        if let Some(expired) = held.filter(|write| has_expired(history, write, *read_at)) {
            verdict.found(Broken::Resurrected, format!("{finding}, past the end of {expired}"));
        }

        let missing = missing_writes(key, value);
        judge_missing_writes(history, key, held, &missing, finding, verdict);
    }
}

fn has_expired(history: &History, write: &Operation, time: Micros) -> bool {
    let Kind::PutFor(ttl_ms) = write.kind else { return false };

    // A request without a response may have been executed at any later time.
    let is_time_certain = write.is_acknowledged() && !history.clocks_jump;
    is_time_certain && write.ended + ttl_ms * 1000 + TTL_SLACK < time
}

/// The acknowledged writes that a node cannot have received if it has this value, or none.
fn missing_writes<'a>(key: &Key<'a>, value: Option<&str>) -> Vec<&'a Operation> {
    let would_have_won = |write: &Operation| match value {
        Some(value) => key.write_of(value).is_some_and(|held| loses(held, write)),
        None => write.kind != Kind::Delete && key.removals().all(|removal| loses(removal, write)),
    };
    key.writes
        .iter()
        .copied()
        .filter(|write| write.is_acknowledged() && would_have_won(write))
        .collect()
}

/// `held` is the write whose value the node has in place of the missing ones.
fn judge_missing_writes(
    history: &History,
    key: &Key,
    held: Option<&Operation>,
    missing: &[&Operation],
    finding: String,
    verdict: &mut Verdict,
) {
    let Some(first_missing) = missing.first() else { return };
    let promised = missing.iter().filter(|write| must_survive(history, key, write));
    let Some(promised) = promised.max_by_key(|write| write.began) else {
        verdict.within_promise.push(format!("{finding}, and not {first_missing}"));
        return;
    };

    if let Some(excuse) = held.and_then(|held| excuse(history, key, held, promised)) {
        verdict.excuse(&promised.key, excuse);
        return;
    }

    let mut text = finding;
    if let Some(held) = held {
        text += &format!("\n      from {held}");
    }
    text += &format!("\n      although {promised}");
    for later in key.writes.iter().filter(|later| later.began > promised.began) {
        text += &format!("\n      and then {later}");
    }

    let kind = if promised.kind == Kind::Delete { Broken::Resurrected } else { Broken::Lost };
    verdict.found(kind, text);
}
