//! Turns a sidecar's keys into the lines of an export, and finds out whether those are all. The
//! commands `export` and `backup` decide where the lines go.

use super::boundaries::{BoundaryWriter, WriteLine};
use crate::cli::client::{ApiClient, ClientResponse};
use crate::cli::commands::map_state::{ExpiryClock, LACKS_KEYS, MapState};
use crate::cli::commands::scan::{Reader, scan};
use crate::cli::error::{CommandError, CommandResult, failed};
use crate::core::store::Timestamp;
use std::cell::Cell;

/// What becomes of the values from `DEFAULTS_DIR`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Defaults {
    Included,
    LeftOut,
}

#[derive(Default)]
pub struct Counts {
    pub found: usize,
    /// Fewer keys than were found, if defaults are left out.
    pub written: usize,
}

pub struct Export<'a> {
    client: &'a ApiClient<'a>,
    /// This is asked first, since keys that arrive during the scan may be missed.
    before: Source,
}

impl<'a> Export<'a> {
    pub fn begin(client: &'a ApiClient<'a>) -> CommandResult<Self> {
        Ok(Self { client, before: Source::ask(client)? })
    }

    /// For a file, which is of no use unless it is complete. So this fails at once if it cannot be.
    pub fn begin_file(client: &'a ApiClient<'a>) -> CommandResult<Self> {
        let export = Self::begin(client)?;
        export.before.doubt().map(incomplete_file).map_or(Ok(export), Err)
    }

    pub fn map(&self) -> &MapState {
        &self.before.map
    }

    pub fn write_file(
        &self,
        prefix: &str,
        defaults: Defaults,
        write: WriteLine<'_>,
    ) -> CommandResult<Counts> {
        self.write(prefix, defaults, write, incomplete_file)
    }

    /// Writes all lines that it gets. Afterwards it fails with `incomplete` if keys may be missing.
    pub fn write(
        &self,
        prefix: &str,
        defaults: Defaults,
        write: WriteLine<'_>,
        incomplete: fn(&str) -> CommandError,
    ) -> CommandResult<Counts> {
        let mut output = BoundaryWriter::new(write);
        let outcome = self.write_lines(prefix, defaults, &mut output).and_then(|counts| {
            let doubt = self.before.doubt_after_scan(self.client)?;
            doubt.map(incomplete).map_or(Ok(counts), Err)
        });

        let ended = output.end(outcome.is_ok());
        outcome.and_then(|counts| ended.map(|()| counts))
    }

    fn write_lines(
        &self,
        prefix: &str,
        defaults: Defaults,
        output: &mut BoundaryWriter<'_>,
    ) -> CommandResult<Counts> {
        let clock = self.map().clock;
        let reader = TimedReader { client: self.client, clock, last_read_at: Cell::default() };

        let mut counts = Counts::default();
        scan(&reader, prefix, &mut |_, line| {
            counts.found += 1;
            if line.is_default && defaults == Defaults::LeftOut {
                return Ok(());
            }

            counts.written += 1;
            output.write(line.to_export_line(Some(reader.last_read_at.get())))
        })?;
        Ok(counts)
    }
}

fn incomplete_file(reason: &str) -> CommandError {
    failed(format!("the export may be incomplete, so no file was written: {reason}"))
}

/// What the sidecar says of itself at one moment.
struct Source {
    process: Option<String>,
    is_full: bool,
    map: MapState,
}

impl Source {
    fn ask(client: &ApiClient<'_>) -> CommandResult<Self> {
        let stats = client.get("/stats")?.require_success()?;
        Ok(Self {
            process: stats.stat("node").map(str::to_owned),
            is_full: stats.stat("full") == Some("1"),
            map: MapState::ask(client)?,
        })
    }

    /// Why the sidecar may not have all keys.
    fn doubt(&self) -> Option<&'static str> {
        if self.is_full {
            return Some(
                "the map does not fit into the sidecar; raise its memory limit, and \
                 MAX_STORE_BYTES if it is set",
            );
        }
        self.map.may_lack_keys.then_some(LACKS_KEYS)
    }

    /// Why a scan that began after this moment, and has just ended, may have missed keys.
    fn doubt_after_scan(&self, client: &ApiClient<'_>) -> CommandResult<Option<&'static str>> {
        let after = Self::ask(client)?;

        // A sidecar that restarts empty between two pages says that no page follows.
        let has_restarted = after.process != self.process;
        let restart = "the sidecar has restarted, or another one has answered";
        Ok(self.doubt().or(after.doubt()).or(has_restarted.then_some(restart)))
    }
}

/// Notes when each page is read. A key's `ttl` counts from then, however long its line then waits
/// for a slow reader of the output.
struct TimedReader<'a> {
    client: &'a ApiClient<'a>,
    clock: ExpiryClock,
    last_read_at: Cell<Timestamp>,
}

impl Reader for TimedReader<'_> {
    fn read(&self, target: &str) -> CommandResult<ClientResponse> {
        self.last_read_at.set(self.clock.now());
        self.client.read(target)
    }
}
