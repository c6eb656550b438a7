//! Moves files that must not be overwritten out of the way, so that the pod can go on saving.
//!
//! A good file is never given up for a fault outside it, such as a wrong setting. Such a file is
//! *set aside*: each start tries it again, and once it can be read, whatever was saved meanwhile is
//! merged into it. A damaged file is *rejected*: it is kept too, but never read again.

use super::volume::{ASIDE, Volume, if_found, journal_of};
use std::io;

/// The names for files that no setting can mend. If both are taken, the second is overwritten. The
/// first matters most: it holds the map as it was before the trouble began.
const REJECTED: [&str; 2] = [".rejected", ".rejected.2"];

/// An empty file that is there from before a file is rejected until a process has had the time to
/// report that. After a crash in between, nothing else would show that changes are missing.
pub(super) const UNTOLD_DAMAGE: &str = ".damage";

/// Which of the files of a place are moved.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Moved {
    Journal,
    Both,
}

/// The first name that a snapshot can be set aside to without overwriting another.
pub(super) fn free_aside_name(volume: &mut dyn Volume) -> Option<&'static str> {
    ASIDE.into_iter().find(|name| !volume.may_exist(name))
}

/// Moves files to the names for rejected ones. Returns the new name of the snapshot, or else that
/// of the journal.
pub(super) fn reject(volume: &mut dyn Volume, name: &str, moved: Moved) -> io::Result<String> {
    if volume.look_up(UNTOLD_DAMAGE)?.is_none() {
        volume.create(UNTOLD_DAMAGE)?;
    }
    volume.sync_folder()?;

    let has_journal = volume.look_up(&journal_of(name))?.is_some();
    let has_snapshot = moved == Moved::Both && volume.look_up(name)?.is_some();
    let is_first_taken = (has_journal && volume.look_up(&journal_of(REJECTED[0]))?.is_some())
        || (has_snapshot && volume.look_up(REJECTED[0])?.is_some());
    let target = if is_first_taken { REJECTED[1] } else { REJECTED[0] };

    move_files(volume, name, target, moved)?;
    Ok(if has_snapshot { target.to_owned() } else { journal_of(target) })
}

pub(super) fn move_files(
    volume: &mut dyn Volume,
    from: &str,
    to: &str,
    moved: Moved,
) -> io::Result<()> {
    if_found(volume.rename(&journal_of(from), &journal_of(to)))?;
    volume.sync_folder()?;

    if moved == Moved::Both {
        if_found(volume.rename(from, to))?;
        volume.sync_folder()?;
    }
    Ok(())
}
