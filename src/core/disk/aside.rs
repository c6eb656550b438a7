//! Moves a snapshot that cannot be used out of the way, so that the pod can go on saving.
//!
//! A good file is never given up for a fault outside it, such as a wrong setting. Such a file is
//! *set aside*: each start tries it again, and once it can be read, whatever was saved meanwhile is
//! merged into it. A damaged file is kept too, but never read again.

use super::Rejection;
use super::volume::{CURRENT, Volume, if_found, journal_of};
use std::io;

/// The names for files that are worth another try, oldest first.
pub(super) const ASIDE: [&str; 4] = [".aside-1", ".aside-2", ".aside-3", ".aside-4"];

/// The names for files that no setting can mend.
const REJECTED: [&str; 2] = [".rejected", ".rejected.2"];

/// Moves the current snapshot and its journal out of the way. Returns the snapshot's new name.
pub(super) fn set_aside(
    volume: &mut dyn Volume,
    rejection: &Rejection,
) -> io::Result<&'static str> {
    let names: &[&str] = if rejection.is_worth_retrying() { &ASIDE } else { &REJECTED };
    let name = next_name(volume, names);

    if_found(volume.rename(&journal_of(CURRENT), &journal_of(name)))?;
    volume.sync_folder()?;

    volume.rename(CURRENT, name)?;
    volume.sync_folder()?;
    Ok(name)
}

/// The first of `names` that is free. If all are taken, the newest file is overwritten. The oldest
/// matters most: it holds the map as it was before the trouble began.
pub(super) fn next_name(volume: &mut dyn Volume, names: &[&'static str]) -> &'static str {
    let last = names[names.len() - 1];
    names.iter().copied().find(|name| volume.identify(name).is_none()).unwrap_or(last)
}
