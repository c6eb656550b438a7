//! Writes the keys of an import to the sidecar in batches, counts how many were written, skipped or
//! rejected, and prints progress and warnings on stderr. A dry run only counts.

use super::census::Census;
use crate::api::pairs::MAX_FORM_KEYS;
use crate::cli::client::{ApiClient, ClientResponse, map_target};
use crate::cli::command_line::CommandLine;
use crate::cli::commands::write::FlagCheck;
use crate::cli::error::CommandResult;
use crate::cli::output::note;
use crate::core::wire::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use crate::text::encoding::{format_key_count, percent_encode};
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

/// The most bytes of keys and values in a batch. Even percent-encoded, that is a request that a
/// sidecar with default settings accepts.
pub const BATCH_BYTES: usize = 256 * 1024;

/// A request that the sidecar refuses is split into this many parts, which are sent again. Two such
/// splits turn even [`MAX_FORM_KEYS`] keys into single ones.
const RETRY_PARTS: usize = 32;

/// Further notes are dropped, since a large input could cause one for each line.
const MAX_NOTES: usize = 20;

/// Warnings are counted apart from notes, so that neither can crowd out the other.
const MAX_WARNINGS: usize = 20;

/// Moves the cursor to the start of the line, and erases the line.
const ERASE_LINE: &str = "\r\x1b[K";

/// A key to write.
pub struct BatchItem {
    /// Its line in the input, for messages. In a snapshot, the number of its record.
    pub line_number: usize,
    pub key: String,
    pub value: Vec<u8>,
    pub ttl: Option<Duration>,
}

/// What has become of the keys so far.
#[derive(Clone, Copy, Default)]
pub struct Tally {
    pub written: usize,
    /// Exported defaults that were skipped, because the sidecar has the same default.
    pub same_defaults: usize,
    /// Exported defaults that have become ordinary values.
    pub former_defaults: usize,
    /// Keys that were too large, or for which the map had no room.
    pub rejected: usize,
    /// Whether any value was not empty.
    pub has_content: bool,
    /// In a dry run, the room that the keys would take.
    pub dry_run_bytes: Option<u64>,
}

impl Tally {
    pub fn is_empty(self) -> bool {
        self.written + self.same_defaults + self.rejected == 0
    }
}

pub struct BatchWriter<'a> {
    /// The `--ttl`: no key lives longer.
    max_ttl: Option<Duration>,
    tally: Tally,
    notes_printed: usize,
    warnings_given: Vec<String>,
    /// The `--prefix`.
    prefix: &'a str,
    /// `None` in a dry run, whose keys go to the `census` instead.
    client: Option<&'a ApiClient<'a>>,
    census: Census,
    flag_check: FlagCheck,
    /// The items not yet sent, sorted by key. No key occurs twice.
    batch: Vec<BatchItem>,
    batch_bytes: usize,
}

impl<'a> BatchWriter<'a> {
    pub fn new(line: &'a CommandLine, client: Option<&'a ApiClient<'a>>) -> CommandResult<Self> {
        Ok(Self {
            max_ttl: line.duration("ttl")?,
            tally: Tally::default(),
            notes_printed: 0,
            warnings_given: Vec::new(),
            prefix: line.option("prefix").unwrap_or_default(),
            client,
            census: Census::default(),
            flag_check: FlagCheck::new(line),
            batch: Vec::new(),
            batch_bytes: 0,
        })
    }

    pub fn client(&self) -> Option<&'a ApiClient<'a>> {
        self.client
    }

    /// The key in the sidecar for a key of the input.
    pub fn with_prefix(&self, key: &str) -> String {
        [self.prefix, key].concat()
    }

    /// Adds an item to the batch. The batch is sent first if it is full, or has the key already.
    pub fn add(&mut self, mut item: BatchItem) -> CommandResult {
        if let Some(warning) = self.flag_check.warning(&item.key, &item.value) {
            self.note(item.line_number, &warning);
        }

        self.tally.has_content |= !item.value.is_empty();
        item.ttl = item.ttl.into_iter().chain(self.max_ttl).min();
        if self.client.is_none() {
            self.count(&item);
            return Ok(());
        }

        // An item above `BATCH_BYTES` ends up alone in its batch, and so is sent by a plain PUT.
        let bytes = item.key.len() + item.value.len();
        let is_full = self.batch_bytes + bytes > BATCH_BYTES || self.batch.len() == MAX_FORM_KEYS;
        match self.search(&item.key) {
            Err(index) if !is_full => self.batch.insert(index, item),
            _ => {
                self.flush()?;
                self.batch.push(item);
            }
        }
        self.batch_bytes += bytes;
        Ok(())
    }

    /// Counts the item of a dry run, unless it is too long for a sidecar with any settings.
    fn count(&mut self, item: &BatchItem) {
        if item.key.len() > MAX_KEY_BYTES || item.value.len() > MAX_VALUE_BYTES {
            return self.reject(item.line_number, "the key or value is too long for any sidecar");
        }
        self.census.put(&item.key, &item.value, item.ttl.is_some());
    }

    /// Adds an item that was a default (from `DEFAULTS_DIR`) where it was exported, unless the
    /// sidecar has the same default.
    pub fn add_default(&mut self, item: BatchItem) -> CommandResult {
        let Some(client) = self.client else { return self.add(item) };

        // An unsent item for the same key will replace the sidecar's default. It is sent now, so
        // that the comparison below sees its effect.
        if self.search(&item.key).is_ok() {
            self.flush()?;
        }

        let current = client.get(&map_target([item.key.as_str()]))?;
        if current.is_default() && current.value_of(&item.key) == item.value {
            self.tally.same_defaults += 1;
            return Ok(());
        }

        self.tally.former_defaults += 1;
        let change = "was a default in the export, and is now a written value that hides any \
                      default until the key is deleted";
        self.note(item.line_number, &format!("{:?} {change}", item.key));
        self.add(item)
    }

    /// Takes back the item that was added for this key. An item that is sent already stays in the
    /// sidecar, and is only subtracted from the tally.
    pub fn withdraw(&mut self, key: &str) {
        if let Ok(index) = self.search(key) {
            self.batch.remove(index);
        } else {
            self.tally.written = self.tally.written.saturating_sub(1);
        }
    }

    /// Deletes the key in the sidecar, if it is there.
    pub fn delete(&mut self, key: &str) -> CommandResult {
        let Some(client) = self.client else {
            self.census.remove(key);
            return Ok(());
        };

        let response = client.delete(map_target([key]))?;
        if response.status != 404 {
            response.require_success()?;
        }
        Ok(())
    }

    /// Counts a key that cannot be imported, and tells the user why.
    pub fn reject(&mut self, line_number: usize, message: &str) {
        self.tally.rejected += 1;
        self.note(line_number, message);
    }

    /// Tells the user something about a line.
    pub fn note(&mut self, line_number: usize, text: &str) {
        if self.notes_printed < MAX_NOTES {
            self.notes_printed += 1;
            print_note(line_number, text);
        }
    }

    /// Prints a warning only for the first line that causes it.
    pub fn warn_once(&mut self, line_number: usize, warning: &str) {
        let count = self.warnings_given.len();
        if count > MAX_WARNINGS || self.warnings_given.iter().any(|given| given == warning) {
            return;
        }

        let text = if count < MAX_WARNINGS { warning } else { "further warnings are left out" };
        print_note(line_number, text);
        self.warnings_given.push(warning.to_owned());
    }

    /// Ends the import, and returns what has become of the keys that were sent.
    pub fn finish(self) -> Tally {
        clear_progress();
        if self.client.is_some() {
            return self.tally;
        }
        Tally {
            written: self.census.keys(),
            dry_run_bytes: Some(self.census.bytes()),
            ..self.tally
        }
    }

    /// Sends the batch. A request has a single TTL, so each group of similar TTLs takes a request.
    pub fn flush(&mut self) -> CommandResult {
        let Some(client) = self.client else { return Ok(()) };

        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;

        // `None` is less than any `Some`, so the items without a TTL form the last group.
        let mut unsent: Vec<&BatchItem> = batch.iter().collect();
        while let Some(longest_ttl) = unsent.iter().map(|item| item.ttl).max() {
            let shortest_ttl = longest_ttl.map(shortest_ttl_extensible_to);
            let (group, others): (Vec<_>, Vec<_>) =
                unsent.into_iter().partition(|item| item.ttl >= shortest_ttl);

            let ttl = longest_ttl.map(|ttl| format!("{}ms", ttl.as_millis() as u64));
            self.write_group(client, &group, ttl.as_deref())?;
            unsent = others;
        }

        show_progress(&format!("imported {}…", format_key_count(self.tally.written)));
        Ok(())
    }

    fn write_group(
        &mut self,
        client: &ApiClient<'_>,
        items: &[&BatchItem],
        ttl: Option<&str>,
    ) -> CommandResult {
        let response = send(client, items, ttl)?;
        match response.status {
            // A key or a value is too long, or the map is full. Other items may still fit.
            400 | 413 | 414 | 507 => return self.write_in_parts(client, items, ttl, &response),
            // After a 504 the keys are written, but too few replicas have confirmed them.
            201 | 204 | 504 => self.tally.written += items.len(),
            _ => {}
        }

        response.require_success()?;
        Ok(())
    }

    /// Narrows a refusal down to the items that cause it.
    fn write_in_parts(
        &mut self,
        client: &ApiClient<'_>,
        items: &[&BatchItem],
        ttl: Option<&str>,
        refusal: &ClientResponse,
    ) -> CommandResult {
        if let [BatchItem { line_number, key, .. }] = items {
            self.reject(*line_number, &format!("{key:?} was not imported: {}", refusal.reason()));
            return Ok(());
        }

        for part in items.chunks(items.len().div_ceil(RETRY_PARTS)) {
            self.write_group(client, part, ttl)?;
        }
        Ok(())
    }

    /// The index of the key in the batch, or else the index at which it belongs.
    fn search(&self, key: &str) -> Result<usize, usize> {
        self.batch.binary_search_by(|item| item.key.as_str().cmp(key))
    }
}

fn send(
    client: &ApiClient<'_>,
    items: &[&BatchItem],
    ttl: Option<&str>,
) -> CommandResult<ClientResponse> {
    if let [item] = items {
        return client.write("PUT", map_target([item.key.as_str()]), ttl, &item.value);
    }

    let mut form = String::new();
    for item in items {
        percent_encode(&mut form, &item.key);
        form.push('=');
        percent_encode(&mut form, &item.value);
        form.push('&');
    }
    client.write("POST", "/map".to_owned(), ttl, form.as_bytes())
}

/// The shortest TTL that may be rounded up to `ttl`, so that its key can share a request with
/// others. A TTL is extended by at most 1 % and at most 1 s.
fn shortest_ttl_extensible_to(ttl: Duration) -> Duration {
    // `ttl` is 101 % of the shortest.
    let one_percent_of_shortest = ttl / 101;
    ttl - one_percent_of_shortest.min(Duration::from_secs(1))
}

fn print_note(line_number: usize, text: &str) {
    clear_progress();
    note(&format!("line {line_number}: {text}"));
}

/// Replaces the status line, if stderr is a terminal.
fn show_progress(text: &str) {
    if io::stderr().is_terminal() {
        let _ = write!(io::stderr(), "{ERASE_LINE}{text}");
    }
}

fn clear_progress() {
    show_progress("");
}
