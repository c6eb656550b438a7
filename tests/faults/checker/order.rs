//! A process never goes back to an older value, and later writes have greater versions.

use super::excuses::{Excuse, excuse};
use super::key::{Key, earliest_effect, loses};
use super::verdict::{Broken, Verdict};
use crate::history::{History, Kind, Micros, Operation};

/// How many other writes the text of a violation shows.
const WRITES_SHOWN: usize = 8;

pub fn check(history: &History, key: &Key, verdict: &mut Verdict) {
    for operations in key.by_process().values() {
        for (index, operation) in operations.iter().enumerate() {
            if operation.kind.is_read() {
                let mut earlier = operations[..index].to_vec();
                earlier.retain(|earlier| earlier.ended < operation.began);
                check_read(history, key, &earlier, operation, verdict);
            }
        }
    }

    if !history.clocks_jump {
        check_versions_rise(key, verdict);
    }
}

/// Compares a read with what the same process had shown or accepted before the read began.
fn check_read(
    history: &History,
    key: &Key,
    earlier: &[&Operation],
    read: &Operation,
    verdict: &mut Verdict,
) {
    for seen in earlier {
        if !goes_back(key, seen, read) && !reappears(earlier, seen, read) {
            continue;
        }

        match excuse_for_return(history, key, seen, read) {
            Some(excuse) => verdict.excuse(&read.key, excuse),
            None => {
                let writes = describe_writes_between(key, seen, read);
                verdict.found(Broken::Stale, format!("{seen}\n      then {read}{writes}"));
                return;
            }
        }
    }
}

/// Whether a read returns something that is certainly older than what was `seen` before it.
fn goes_back(key: &Key, seen: &Operation, read: &Operation) -> bool {
    if let (Some(seen_version), Some(read_version)) = (&seen.version, &read.version) {
        return read_version < seen_version;
    }

    let seen_write = if seen.kind.is_read() { key.write_seen_by(seen) } else { Some(seen) };
    let Some(seen_write) = seen_write else { return false };

    if read.value.is_some() {
        return key.write_seen_by(read).is_some_and(|write| loses(write, seen_write));
    }
    let explains_absence = |removal: &Operation| {
        !std::ptr::eq(removal, read) && removal.began <= read.ended && !loses(removal, seen_write)
    };
    seen_write.kind != Kind::Delete && !key.removals().any(explains_absence)
}

/// Whether a read returns a value that the process had shown before it was `seen` to be absent.
fn reappears(earlier: &[&Operation], seen: &Operation, read: &Operation) -> bool {
    let was_absent = seen.kind.is_read() && seen.value.is_none();
    let showed_the_value =
        |shown: &&Operation| shown.value == read.value && shown.ended < seen.began;

    was_absent && read.value.is_some() && earlier.iter().any(showed_the_value)
}

/// Why a read may return an old value after something newer was `seen`: the newer one was removed,
/// and its tombstone has been purged.
fn excuse_for_return(
    history: &History,
    key: &Key,
    seen: &Operation,
    read: &Operation,
) -> Option<Excuse> {
    let write = key.write_seen_by(read)?;
    let successor = match seen.value.as_deref() {
        Some(value) if was_removed_by(key, seen, read.began) => key.write_of(value)?,
        Some(_) => return None,
        None if seen.kind == Kind::Delete => seen,
        // A read that finds nothing does not tell which deletion caused that, so any may have.
        None => write,
    };
    excuse(history, key, write, successor)
}

/// Whether the value that was `seen`, or a later one, was deleted or had expired by this time.
fn was_removed_by(key: &Key, seen: &Operation, time: Micros) -> bool {
    key.removals().any(|removal| earliest_effect(removal) < time && !loses(removal, seen))
}

/// The latest writes between two operations, for people who look for the cause of a violation.
fn describe_writes_between(key: &Key, earlier: &Operation, later: &Operation) -> String {
    let mut writes = key.writes.clone();
    writes.retain(|write| write.ended > earlier.ended && write.began < later.ended);
    writes.sort_unstable_by_key(|write| write.began);

    writes.iter().rev().take(WRITES_SHOWN).map(|write| format!("\n      after {write}")).collect()
}

/// All nodes have the same clock, so the later of two writes has the greater version.
fn check_versions_rise(key: &Key, verdict: &mut Verdict) {
    let mut writes = key.writes.clone();
    writes.retain(|write| write.is_acknowledged() && write.version.is_some());
    writes.sort_unstable_by(|a, b| a.version.cmp(&b.version));

    for (smaller, greater) in writes.iter().zip(writes.iter().skip(1)) {
        if greater.ended < smaller.began {
            verdict.found(Broken::Misordered, format!("{greater}\n      then {smaller}"));
        }
    }
}
