//! Takes the keys that a reader finds, sorts out those that nobody wants, and passes the others on
//! in batches.

use super::item::{Batch, Item, Position};
use super::options::{Purpose, ReadOptions};
use super::report::Report;
use crate::api::MAX_TTL_MS;
use crate::cli::client::ApiClient;
use crate::cli::commands::map_state::{ExpiryClock, MapState};
use crate::cli::error::CommandResult;
use crate::core::store::Timestamp;
use std::time::Duration;

/// Where the keys go.
pub trait Destination {
    /// Takes items whose keys are distinct.
    fn take(&mut self, items: Vec<Item>, report: &mut Report) -> CommandResult;

    /// The input is a snapshot, in which a later record replaces an earlier one.
    fn begin_snapshot(&mut self) {}

    /// A snapshot has another record for this key, which must not count twice. Returns whether the
    /// key was taken.
    fn withdraw(&mut self, key: &str, report: &mut Report) -> bool;

    /// That record has no value, and the key was taken or on its way.
    fn delete(&mut self, _key: &str) -> CommandResult {
        Ok(())
    }

    /// The input has a line for this key that is not taken, perhaps after others for the same key.
    fn skip(&mut self, _key: &str) {}
}

pub struct BatchWriter<'a> {
    pub options: &'a ReadOptions<'a>,
    pub report: &'a mut Report,
    destination: &'a mut dyn Destination,
    /// `None` in a dry run without a sidecar.
    client: Option<&'a ApiClient<'a>>,
    /// Asked only once a key needs it.
    map_state: Option<MapState>,
    /// The items not yet passed on, sorted by key.
    batch: Batch,
    last_position: Position,
}

impl<'a> BatchWriter<'a> {
    pub fn new(
        options: &'a ReadOptions<'a>,
        client: Option<&'a ApiClient<'a>>,
        destination: &'a mut dyn Destination,
        report: &'a mut Report,
    ) -> Self {
        Self {
            options,
            report,
            destination,
            client,
            map_state: None,
            batch: Batch::default(),
            last_position: Position::default(),
        }
    }

    pub fn client(&self) -> Option<&'a ApiClient<'a>> {
        self.client
    }

    pub fn next_position(&mut self) -> Position {
        self.last_position = Position(self.last_position.0.wrapping_add(1));
        self.last_position
    }

    /// The key in the sidecar for a key of the input; `None` if the key is not selected.
    pub fn key_in_map(&mut self, key: &str, line_number: usize) -> CommandResult<Option<String>> {
        if self.options.selected_prefix.is_some_and(|prefix| !key.starts_with(prefix)) {
            self.report.has_other_keys = true;
            return Ok(None);
        }
        self.options.added_prefix.join(key, line_number, self.report).map(Some)
    }

    /// The time that a key has left. If the sidecar's clock is behind the one that has set the
    /// expiry, that may be more than a sidecar accepts.
    pub fn time_until(&mut self, expiry: Timestamp) -> CommandResult<Duration> {
        let clock = self.map_state()?.map_or_else(ExpiryClock::of_this_machine, |map| map.clock);
        Ok(Duration::from_millis(expiry.ms_since(clock.now()).min(MAX_TTL_MS)))
    }

    fn map_state(&mut self) -> CommandResult<Option<&MapState>> {
        if self.map_state.is_none() {
            self.map_state = self.client.map(MapState::ask).transpose()?;
        }
        Ok(self.map_state.as_ref())
    }

    /// Adds an item to the batch. The batch is sent first if it is full, or has the key already.
    pub fn add(&mut self, mut item: Item) -> CommandResult {
        self.report.has_keys = true;
        self.report.has_content |= !item.value.is_empty();
        if item.has_expired() {
            self.report.expired += 1;
            return self.skip(&item.key);
        }

        if let Some(warning) = self.options.flag_check.warning(&item.key, &item.value) {
            self.report.note(item.line_number, &warning);
        }

        item.ttl = item.ttl.into_iter().chain(self.options.max_ttl).min();
        match self.search(&item.key) {
            Err(index) if self.batch.has_room_for(&item) => self.batch.insert(index, item),
            _ => {
                self.flush()?;
                self.batch.push(item);
            }
        }
        Ok(())
    }

    fn skip(&mut self, key: &str) -> CommandResult {
        if self.search(key).is_ok() {
            self.flush()?;
        }

        self.destination.skip(key);
        Ok(())
    }

    /// Takes an item that was a default (from `DEFAULTS_DIR`) where it was exported. A written
    /// value would hide the group's own default for good. But a group without defaults could get
    /// the key in no other way.
    pub fn add_default(&mut self, item: Item) -> CommandResult {
        let becomes_value = self.options.purpose == Purpose::Import
            && self.map_state()?.is_some_and(|map| map.has_no_defaults);
        if !becomes_value {
            self.report.has_keys = true;
            self.report.defaults += 1;
            return self.skip(&item.key);
        }

        self.report.former_defaults += 1;
        let change = "was a default in the export; this sidecar has no DEFAULTS_DIR, so it gets a \
                      written value, which hides any later default until the key is deleted";
        self.report.note(item.line_number, &format!("{:?} {change}", item.key));
        self.add(item)
    }

    pub fn begin_snapshot(&mut self) {
        self.destination.begin_snapshot();
    }

    /// Takes back the item that was added for this key, and returns whether there was one. An item
    /// that is written already stays in the sidecar.
    pub fn withdraw(&mut self, key: &str) -> bool {
        let Ok(index) = self.search(key) else {
            return self.destination.withdraw(key, self.report);
        };

        self.batch.remove(index);
        true
    }

    /// Deletes a key that was withdrawn, since the sidecar may have an earlier value from the input.
    pub fn delete(&mut self, key: &str) -> CommandResult {
        self.destination.delete(key)
    }

    pub fn flush(&mut self) -> CommandResult {
        self.destination.take(self.batch.take(), self.report)
    }

    /// The index of the key in the batch, or else the index at which it belongs.
    fn search(&self, key: &str) -> Result<usize, usize> {
        self.batch.items().binary_search_by(|item| item.key.as_str().cmp(key))
    }
}
