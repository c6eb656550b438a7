//! The keys of a backup that a restore is to write: finds them while the input is read, and writes
//! them afterwards.

use super::differences::Differences;
use super::stack::ItemStack;
use crate::api::backfill::Found;
use crate::cli::client::ApiClient;
use crate::cli::commands::import::census::Census;
use crate::cli::commands::import::item::{Batch, Item};
use crate::cli::commands::import::report::Report;
use crate::cli::commands::import::requests::{
    Findings, Request, check_value_length, is_in_map, send,
};
use crate::cli::commands::import::writer::Destination;
use crate::cli::commands::input::MAX_HELD_BYTES;
use crate::cli::commands::write::list_key;
use crate::cli::error::{CommandResult, failed};
use crate::core::store::{ENTRY_OVERHEAD_BYTES, Timestamp};

/// How the keys are written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dating {
    /// With the times of their first writes, where the sidecar finds that safe.
    AsInBackup,
    /// Before any write.
    In1970,
    /// As new writes, which replace whatever the map has.
    Now,
}

pub struct Plan<'a> {
    client: &'a ApiClient<'a>,
    /// `--with-ttl`.
    takes_expiring: bool,
    /// `--overwrite`.
    overwrites: bool,
    max_value_bytes: usize,
    /// The map's free room, and that of the entries which are to be replaced.
    room_bytes: u64,

    /// The keys to write, each counted once.
    census: Census,
    /// Their items in the order of the input. Of a repeated key, the last item counts.
    held: ItemStack,
    /// What the items that are held would take in the map.
    held_cost: u64,
    /// Whether some item could not be held.
    has_overflowed: bool,

    pub differences: Differences,
}

impl<'a> Plan<'a> {
    pub fn new(client: &'a ApiClient<'a>, free_bytes: u64) -> CommandResult<Self> {
        let line = client.command_line();
        Ok(Self {
            client,
            takes_expiring: line.has("with-ttl"),
            overwrites: line.has("overwrite"),
            max_value_bytes: client.max_value_bytes()?,
            room_bytes: free_bytes,
            census: Census::new(0),
            held: ItemStack::default(),
            held_cost: 0,
            has_overflowed: false,
            differences: Differences::default(),
        })
    }

    pub fn keys(&self) -> usize {
        self.census.keys()
    }

    fn add(&mut self, item: &Item) {
        let max_held_cost = self.room_bytes.max(MAX_HELD_BYTES as u64);
        let max_held_keys = max_held_cost / ENTRY_OVERHEAD_BYTES;
        self.census.know_up_to(max_held_keys.try_into().unwrap_or(usize::MAX));

        // Beyond the limit the keys are still counted, so that the refusal can say what is needed.
        self.census.put(item);
        self.has_overflowed |= self.held_cost + item.cost() > max_held_cost;
        if !self.has_overflowed {
            self.held_cost += item.cost();
            self.held.push(item);
        }
    }

    /// An earlier line for the key is out of date. Returns whether that one was to be written.
    fn forget(&mut self, key: &str) -> bool {
        self.differences.remove(key);
        self.census.remove(key)
    }

    /// Counts a key that stays as the map has it.
    fn leave_alone(&mut self, item: &Item, found: Found, report: &mut Report) {
        if matches!(found, Found::Tombstone | Found::BlindTombstone) {
            report.deleted += 1;
            return;
        }

        report.kept += 1;
        if item.ttl.is_none() && !is_in_map(item, found) {
            self.differences.add(&item.key);
        }
    }

    /// Fails unless all keys can be written.
    pub fn check_room(&self, report: &Report) -> CommandResult {
        let needed_bytes = self.census.bytes();
        let reason = if report.rejected > 0 {
            "the input has keys that the sidecar cannot take: raise its limit, or remove their lines"
                .to_owned()
        } else if needed_bytes > self.room_bytes {
            format!(
                "the keys to restore need {needed_bytes} bytes, and the map has room for {}: raise \
                 MAX_STORE_BYTES and the memory limit",
                self.room_bytes
            )
        } else if self.has_overflowed {
            "the input repeats more keys than can be held in memory: restore one file at a time, \
             the newest first"
                .to_owned()
        } else {
            return Ok(());
        };
        Err(failed(reason))
    }

    /// Prints the keys that would be written.
    pub fn list(&mut self) -> CommandResult {
        self.held.keys().filter(|key| self.census.remove(key)).try_for_each(list_key)
    }

    pub fn carry_out(&mut self, dating: Dating, report: &mut Report) -> CommandResult {
        let mut batch = Batch::default();
        while let Some(mut item) = self.held.pop() {
            let is_last_for_its_key = self.census.remove(&item.key);
            if !is_last_for_its_key {
                continue;
            }
            if item.has_expired() {
                report.expired += 1;
                continue;
            }

            if dating == Dating::In1970 {
                item.written_at = Timestamp::BEGINNING;
            }
            if !batch.has_room_for(&item) {
                self.write(&batch.take(), dating, report)?;
            }
            batch.push(item);
        }
        self.write(&batch.take(), dating, report)
    }

    fn write(&mut self, items: &[Item], dating: Dating, report: &mut Report) -> CommandResult {
        let request = if dating == Dating::Now { Request::Overwrite } else { Request::Backfill };
        let items = items.iter().collect();

        send(self.client, request, items, report, &mut |items, response, report| {
            if request == Request::Overwrite {
                response.require_success()?;
                report.written += items.len();
                return Ok(());
            }

            // The application may have written or deleted a key since it was found lacking.
            for (item, found) in items.iter().zip(Findings::parse(response, items.len())?.of_keys) {
                match found {
                    Found::Nothing => report.written += 1,
                    _ => self.leave_alone(item, found, report),
                }
            }
            Ok(())
        })?;

        report.show_written("restored");
        Ok(())
    }

    fn sort_out(&mut self, items: &[&Item], findings: Findings, report: &mut Report) {
        if self.overwrites {
            let unchanged = items.iter().zip(&findings.of_keys);
            let unchanged = unchanged.filter(|(item, found)| is_in_map(item, **found));
            let unchanged_bytes = unchanged.map(|(item, _)| item.cost()).sum();
            self.room_bytes += findings.bytes.saturating_sub(unchanged_bytes);
        }

        for (item, found) in items.iter().zip(findings.of_keys) {
            let is_replaced = self.overwrites && !is_in_map(item, found);
            if found == Found::Nothing || is_replaced {
                self.add(item);
            } else {
                self.forget(&item.key);
                self.leave_alone(item, found, report);
            }
        }
    }
}

impl Destination for Plan<'_> {
    fn take(&mut self, items: &[Item], report: &mut Report) -> CommandResult {
        let mut wanted = Vec::new();
        for item in items {
            if item.ttl.is_some() && !self.takes_expiring {
                self.forget(&item.key);
                report.expiring += 1;
            } else if check_value_length(item, self.max_value_bytes, report) {
                wanted.push(item);
            }
        }

        // After a loss the map lacks nearly all keys, so their values need not travel twice.
        let mut known = Vec::new();
        send(self.client, Request::Ask, wanted, report, &mut |items, response, _| {
            for (item, found) in items.iter().zip(Findings::parse(response, items.len())?.of_keys) {
                if found == Found::Nothing { self.add(item) } else { known.push(*item) }
            }
            Ok(())
        })?;

        send(self.client, Request::Compare, known, report, &mut |items, response, report| {
            self.sort_out(items, Findings::parse(response, items.len())?, report);
            Ok(())
        })
    }

    fn withdraw(&mut self, key: &str, _report: &mut Report) -> bool {
        self.forget(key)
    }

    fn skip(&mut self, key: &str) {
        self.forget(key);
    }
}
