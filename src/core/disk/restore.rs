//! Reads the files on the volume when the process starts, or single files for an import.
//!
//! Besides the current snapshot there may be older ones that an earlier start could not use and has
//! set aside. All that can be read now are merged into one store.

use super::aside::ASIDE;
use super::checksum_reader::ChecksumReader;
use super::contents::{Part, Visitor};
use super::journal::JournalEnd;
use super::loader::{Loader, Restored};
use super::volume::{CURRENT, Volume};
use super::{Rejection, Sources, snapshot};
use crate::core::store::{Entry, Store};
use std::io::{self, Read};

/// Reads all usable snapshots and their journals into one store, if there are any. Changes nothing
/// on the volume.
pub fn restore(
    volume: &mut dyn Volume,
    cluster: &str,
    empty_store: &dyn Fn() -> Store,
    wall_ms: u64,
) -> (Option<Restored>, Sources) {
    let mut names = ASIDE.to_vec();
    names.push(CURRENT);
    names.retain(|name| volume.identify(name).is_some());

    // A file's checksum comes last, so the store may hold a part of the file by the time the file
    // is rejected. Each rejection therefore starts over, with an empty store and without that file.
    let mut sources = Sources::default();
    'attempt: loop {
        let mut loader = Loader::new(empty_store(), wall_ms);
        sources.read.clear();

        for (index, &name) in names.iter().enumerate() {
            match loader.load(volume, name, cluster) {
                Ok(source) => sources.read.push(source),
                Err(rejection) => {
                    // If the files do not fit into the store together, the oldest (at index 0) is
                    // left for a later start, whichever file has hit the limit.
                    let left_out = if matches!(rejection, Rejection::TooLarge) { 0 } else { index };
                    sources.rejected.push((names.remove(left_out), rejection));
                    continue 'attempt;
                }
            }
        }

        let restored = if names.is_empty() { None } else { Some(loader.finish()) };
        return (restored, sources);
    }
}

/// Reads one snapshot, without a journal, into an empty store.
pub fn read_snapshot(
    file: &mut dyn Read,
    cluster: &str,
    store: Store,
    wall_ms: u64,
) -> Result<Restored, Rejection> {
    let mut loader = Loader::new(store, wall_ms);
    loader.load_snapshot(file, cluster)?;
    Ok(loader.finish())
}

/// Visits the records of a snapshot of any cluster, and those of its journal if the journal follows
/// in the same input. If a key has several records, the last is the newest.
pub fn read_records(
    input: &mut dyn Read,
    visit: &mut dyn FnMut(Entry) -> io::Result<()>,
) -> Result<(), Rejection> {
    let visit_part: Visitor<'_> = &mut |part| match part {
        Part::Record(entry) => visit(entry).map_err(Rejection::Unreadable),
        Part::Seen(_) | Part::Progress(_) => Ok(()),
    };

    let mut input = ChecksumReader::new(input);
    let checksum = snapshot::read(&mut input, None, visit_part)?;
    JournalEnd::after_snapshot(checksum).replay(&mut input, visit_part)
}
