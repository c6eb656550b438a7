//! `export`: prints the keys and values as NDJSON, or writes them to a file.

use super::atomic_file::AtomicFile;
use super::scan::scan;
use crate::cli::client::ApiClient;
use crate::cli::error::{CommandError, CommandResult, failed};
use crate::cli::output::{note, print};
use crate::text::encoding::format_key_count;
use std::io;

const LACKS_KEYS: &str = "the sidecar may lack keys that other pods have or had";

pub fn to_stdout(client: &ApiClient<'_>, prefix: &str) -> CommandResult {
    // This is asked first, since keys that arrive during the scan may be missed.
    let may_lack_keys = client.get("/problems")?.lacks_map();

    let counts = write_lines(client, prefix, &mut print)?;
    if may_lack_keys {
        note(&format!("the export may be incomplete: {LACKS_KEYS}"));
    }

    // Whoever types `export FILE`, as for `import`, must not believe to have a backup.
    if counts.found == 0 && !prefix.is_empty() {
        note(&format!("no key starts with {prefix:?}; for a file, write export >FILE"));
    }
    Ok(())
}

/// Replaces the file only with an export that is known to be complete.
pub fn to_file(client: &ApiClient<'_>, prefix: &str, path: &str) -> CommandResult {
    let unwritable = |error: io::Error| failed(format!("cannot write {path:?}: {error}"));
    let mut file = AtomicFile::create(path.as_ref()).map_err(unwritable)?;

    let process = identify_complete_sidecar(client)?;
    let counts = write_lines(client, prefix, &mut |line| file.write(line).map_err(unwritable))?;

    // A sidecar that restarts empty between two pages says that no page follows.
    if identify_complete_sidecar(client)? != process {
        return Err(incomplete("the sidecar has restarted, or another one has answered"));
    }

    file.commit().map_err(unwritable)?;
    note(&format!("exported {}", format_key_count(counts.written)));
    Ok(())
}

/// The id of the sidecar's process. Fails if the sidecar may lack keys.
fn identify_complete_sidecar(client: &ApiClient<'_>) -> CommandResult<Option<String>> {
    let stats = client.get("/stats")?.require_success()?;
    if stats.stat("full") == Some("1") {
        return Err(incomplete("the map does not fit into the sidecar's MAX_STORE_BYTES"));
    }
    if client.get("/problems")?.lacks_map() {
        return Err(incomplete(LACKS_KEYS));
    }
    Ok(stats.stat("node").map(str::to_owned))
}

fn incomplete(reason: &str) -> CommandError {
    failed(format!("the export may be incomplete, so no file was written: {reason}"))
}

#[derive(Default)]
struct KeyCounts {
    found: usize,
    /// Fewer than were found, if `--no-defaults` leaves some out.
    written: usize,
}

fn write_lines(
    client: &ApiClient<'_>,
    prefix: &str,
    write: &mut dyn FnMut(&[u8]) -> CommandResult,
) -> CommandResult<KeyCounts> {
    let skips_defaults = client.command_line().has("no-defaults");

    let mut counts = KeyCounts::default();
    scan(client, prefix, &mut |_, line| {
        counts.found += 1;
        if line.is_default && skips_defaults {
            return Ok(());
        }

        counts.written += 1;
        write(line.to_export_line().as_bytes())
    })?;
    Ok(counts)
}
