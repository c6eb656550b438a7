//! What a restore would change. Making a plan reads the whole input, asks the sidecar about each key,
//! and writes nothing.

use super::differences::Differences;
use super::options::{Lifetimes, Mode, Options};
use super::writes::{Contents, Writes};
use crate::api::backfill::Found;
use crate::cli::client::ApiClient;
use crate::cli::commands::map_state::MapState;
use crate::cli::commands::records::item::Item;
use crate::cli::commands::records::report::Report;
use crate::cli::commands::records::requests::{
    Findings, Request, check_value_length, is_in_map, send,
};
use crate::cli::commands::records::source::Source;
use crate::cli::commands::records::writer::Destination;
use crate::cli::error::{CommandResult, ErrorCause, failed};

pub struct Plan {
    pub writes: Writes,
    /// What becomes of the other keys.
    pub report: Report,
    pub differences: Differences,
}

impl Plan {
    /// Fails unless all keys can be written.
    pub fn make(
        client: &ApiClient<'_>,
        options: &Options<'_>,
        source: &Source<'_>,
        map: &MapState,
    ) -> CommandResult<Self> {
        let free_bytes = match options.lifetimes {
            Lifetimes::Lasting => map.free_lasting_bytes,
            Lifetimes::Any | Lifetimes::Expiring => map.free_bytes,
        };

        let mut planner = Planner::new(client, options, free_bytes)?;
        let mut report = Report::default();
        source.read(Some(client), &mut planner, &mut report)?;

        let Planner { writes, differences, room_bytes, .. } = planner;
        if report.rejected > 0 {
            return Err(failed(
                "the input has keys that the sidecar cannot take: raise its limit, or remove their \
                 lines",
            ));
        }
        if writes.bytes() > room_bytes {
            return Err(failed(format!(
                "the keys to restore need {} bytes, and the map has room for {room_bytes}: raise \
                 the pods' memory limit, and MAX_STORE_BYTES if it is set",
                writes.bytes()
            )));
        }

        writes.require_all_within_reach(source)?;
        Ok(Self { writes, report, differences })
    }
}

/// Whether a restore would take any key from this file. A damaged one counts as far as it can be read.
pub fn has_keys_that_the_map_lacks(client: &ApiClient<'_>, path: &str) -> CommandResult<bool> {
    let options = Options::for_look_at_file(client.command_line())?;
    let source = Source::open(&options.input, Some(path))?;

    let no_room = 0;
    let mut planner = Planner::new(client, &options, no_room)?;
    match source.read(Some(client), &mut planner, &mut Report::default()) {
        Err(error) if error.cause != ErrorCause::Usage => Err(error),
        _ => Ok(planner.writes.count() > 0),
    }
}

/// Counts a key that stays as the map has it.
pub fn leave_alone(item: &Item, found: Found, report: &mut Report, differences: &mut Differences) {
    if matches!(found, Found::Tombstone | Found::BlindTombstone) {
        report.deleted += 1;
        return;
    }

    report.kept += 1;
    if item.ttl.is_none() && !is_in_map(item, found) {
        differences.add(&item.key);
    }
}

/// A plan while the input is being read.
struct Planner<'a> {
    client: &'a ApiClient<'a>,
    options: &'a Options<'a>,
    max_value_bytes: usize,
    /// The map's free room, and that of the entries which are to be replaced.
    room_bytes: u64,
    writes: Writes,
    differences: Differences,
}

impl<'a> Planner<'a> {
    fn new(
        client: &'a ApiClient<'a>,
        options: &'a Options<'a>,
        free_bytes: u64,
    ) -> CommandResult<Self> {
        let contents = if options.is_dry_run { Contents::Key } else { Contents::KeyAndValue };
        Ok(Self {
            client,
            options,
            max_value_bytes: client.max_value_bytes()?,
            room_bytes: free_bytes,
            writes: Writes::new(contents),
            differences: Differences::default(),
        })
    }

    fn add(&mut self, item: &Item, found: Found) -> CommandResult {
        // A tombstone is an entry already.
        if self.options.mode == Mode::Undo && found == Found::Nothing {
            self.writes.reserve_for_new_entry();
        }
        self.writes.add(item, self.room_bytes)
    }

    /// An earlier line for the key is out of date. Returns whether that one was to be written.
    fn forget(&mut self, key: &str) -> bool {
        self.differences.remove(key);
        self.writes.remove(key)
    }

    fn sort_out(
        &mut self,
        items: &[&Item],
        findings: Findings,
        report: &mut Report,
    ) -> CommandResult {
        let is_undo = self.options.mode == Mode::Undo;
        if is_undo {
            let unchanged = items.iter().zip(&findings.of_keys);
            let unchanged = unchanged.filter(|(item, found)| is_in_map(item, **found));
            let unchanged_bytes = unchanged.map(|(item, _)| item.cost()).sum();
            self.room_bytes += findings.bytes.saturating_sub(unchanged_bytes);
        }

        for (item, found) in items.iter().zip(findings.of_keys) {
            let is_replaced = is_undo && !is_in_map(item, found);
            if found == Found::Nothing || is_replaced {
                self.add(item, found)?;
            } else {
                self.forget(&item.key);
                leave_alone(item, found, report, &mut self.differences);
            }
        }
        Ok(())
    }
}

impl Destination for Planner<'_> {
    fn take(&mut self, items: Vec<Item>, report: &mut Report) -> CommandResult {
        let mut wanted = Vec::new();
        for item in &items {
            match (item.ttl, self.options.lifetimes) {
                (Some(_), Lifetimes::Lasting) => {
                    self.forget(&item.key);
                    report.expiring += 1;
                }
                (None, Lifetimes::Expiring) => self.skip(&item.key),
                _ if check_value_length(item, self.max_value_bytes, report) => wanted.push(item),
                _ => {}
            }
        }

        // After a loss the map lacks nearly all keys, so their values need not travel twice.
        let mut known = Vec::new();
        send(self.client, Request::Ask, wanted, report, &mut |items, response, _| {
            for (item, found) in items.iter().zip(Findings::parse(response, items.len())?.of_keys) {
                if found == Found::Nothing {
                    self.add(item, found)?;
                } else {
                    known.push(*item);
                }
            }
            Ok(())
        })?;

        send(self.client, Request::Compare, known, report, &mut |items, response, report| {
            self.sort_out(items, Findings::parse(response, items.len())?, report)
        })
    }

    fn withdraw(&mut self, key: &str, _report: &mut Report) -> bool {
        self.forget(key)
    }

    fn skip(&mut self, key: &str) {
        self.forget(key);
    }
}
