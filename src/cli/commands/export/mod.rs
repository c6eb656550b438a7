//! `export`: prints the keys and values as NDJSON, or writes them to a file.

pub mod boundaries;
pub mod reading;

use self::reading::{Defaults, Export};
use super::atomic_file::AtomicFile;
use super::restore::has_keys_that_the_map_lacks;
use crate::cli::client::ApiClient;
use crate::cli::error::{CommandResult, failed};
use crate::cli::output::{note, print};
use crate::sys::clock;
use crate::text::encoding::format_key_count;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;
use std::{fs, io};

pub fn run(client: &ApiClient<'_>, prefix: &str) -> CommandResult {
    let line = client.command_line();
    let defaults = if line.has("no-defaults") { Defaults::LeftOut } else { Defaults::Included };

    match line.option("output") {
        Some(path) => to_file(client, prefix, defaults, path),
        None => to_stdout(client, prefix, defaults),
    }
}

/// Prints what the sidecar has, and fails afterwards unless that is known to be complete.
fn to_stdout(client: &ApiClient<'_>, prefix: &str, defaults: Defaults) -> CommandResult {
    let export = Export::begin(client)?;
    let incomplete = |reason: &str| failed(format!("the export may be incomplete: {reason}"));
    let counts = export.write(prefix, defaults, &mut print, incomplete)?;

    // Whoever types `export FILE`, as for `import`, must not believe to have a backup.
    if counts.found == 0 && !prefix.is_empty() {
        note(&format!("no key starts with {prefix:?}; for a file, write export >FILE"));
    }
    Ok(())
}

/// Replaces the file only with an export that is known to be complete.
fn to_file(client: &ApiClient<'_>, prefix: &str, defaults: Defaults, path: &str) -> CommandResult {
    let unwritable = |error: io::Error| failed(format!("cannot write {path:?}: {error}"));
    let mut file = AtomicFile::create_for(path.as_ref()).map_err(unwritable)?;

    let export = Export::begin_file(client)?;
    let write = &mut |line: &[u8]| file.write(line).map_err(unwritable);
    let counts = export.write_file(prefix, defaults, write)?;

    if let Some(reason) = reason_to_keep_file(client, path, counts.written, export.map().age)? {
        return Err(failed(format!(
            "{path:?} was not replaced, since {reason}; if you no longer need the file, remove it"
        )));
    }

    file.commit(path.as_ref()).map_err(unwritable)?;
    note(&format!("exported {}", format_key_count(counts.written)));
    Ok(())
}

/// A complete export of a map that has been lost is still no substitute for the one before.
fn reason_to_keep_file(
    client: &ApiClient<'_>,
    path: &str,
    exported_keys: usize,
    map_age: Duration,
) -> CommandResult<Option<&'static str>> {
    let Some(file) = fs::metadata(path).ok().filter(|file| file.len() > 0) else { return Ok(None) };
    if exported_keys == 0 {
        return Ok(Some("the export has no keys"));
    }

    let written_at = Duration::new(file.mtime() as u64, file.mtime_nsec() as u32);
    let is_of_earlier_map = clock::since_1970().saturating_sub(written_at) > map_age;

    // The sizes would not tell, since defaults and new sessions soon fill a map again.
    let has_lost_keys = is_of_earlier_map && has_keys_that_the_map_lacks(client, path)?;
    Ok(has_lost_keys.then_some(
        "it is older than the map, and has keys that the map lacks: if the map was lost, restore \
         the file",
    ))
}
