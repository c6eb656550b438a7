//! `watch`: reports a key, or all keys with a prefix, now and after each change.

use super::list::scan;
use super::long_poll::{follow_key, long_poll};
use super::report::report_key;
use crate::cli::client::{ApiClient, with_parameter};
use crate::cli::command_line::CommandLine;
use crate::cli::error::{CommandResult, failed};
use crate::cli::ndjson::{JsonLine, visit_lines};
use crate::sys::threads::supervise;
use rustix::event::{PollFd, PollFlags, poll};
use std::collections::{BinaryHeap, HashMap};
use std::io;
use std::ops::ControlFlow;
use std::time::Duration;

pub fn watch_key(client: &ApiClient<'_>, key: &str) -> CommandResult {
    exit_when_stdout_closes(client.command_line)?;
    let awaited_value = client.command_line.option("until").map(str::as_bytes);
    let reports_rewrites = !client.command_line.has("changed");

    let mut is_first = true;
    let mut previous: Option<Vec<u8>> = None;
    follow_key(client, key, &mut |value| {
        let is_new = is_first || value != previous.as_deref();
        // The same value again means another write. The same absence does not: an absent key has no
        // ETag, so every long poll for it ends with another 404.
        let is_rewrite = !is_new && value.is_some();
        if is_new || (is_rewrite && reports_rewrites) {
            report_key(client.command_line, key, value)?;
        }
        is_first = false;
        previous = value.map(<[u8]>::to_vec);

        let is_awaited = value.is_some() && value == awaited_value;
        Ok(if is_awaited { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })
}

pub fn watch_prefix(client: &ApiClient<'_>, prefix: &str) -> CommandResult {
    exit_when_stdout_closes(client.command_line)?;
    let route = if client.command_line.has("changed") { "/map?changed=true" } else { "/map" };
    let target = with_parameter(route, "prefix", prefix);
    let mut watcher = PrefixWatcher { client, prefix, reported: HashMap::new() };

    // Only the ETag of this response is used. Taking it before reading all keys ensures that no
    // change in between is missed.
    let mut response = client.get(&format!("{target}&limit=1"))?.require_success()?;
    let mut etag = None;
    loop {
        match response.status {
            200 if response.is_delta => watcher.report_changes(&response.body)?,
            // This is the first response, or the sidecar no longer knows what has changed.
            200 => watcher.rescan()?,
            304 => {}
            _ => return Err(failed(response.reason())),
        }

        etag = response.etag.or(etag);
        response = long_poll(client, &target, etag.as_deref(), Duration::MAX)?;
    }
}

/// What tells a key's states apart: its version or, with `--changed`, its value.
type Fingerprint = Vec<u8>;

/// Remembers what was last reported of each key, so that no state is reported twice.
struct PrefixWatcher<'a> {
    client: &'a ApiClient<'a>,
    prefix: &'a str,
    /// The keys that are present.
    reported: HashMap<String, Fingerprint>,
}

impl PrefixWatcher<'_> {
    fn report_changes(&mut self, ndjson: &[u8]) -> CommandResult {
        visit_lines(ndjson, &mut |_, line| {
            let previous = self.reported.remove(&line.key);
            self.report_if_new(line, previous)
        })
    }

    /// Reads all keys, and reports those that differ from what was reported or that are gone.
    fn rescan(&mut self) -> CommandResult {
        let mut not_seen_again = std::mem::take(&mut self.reported);
        scan(self.client, self.prefix, &mut |_, line| {
            let previous = not_seen_again.remove(&line.key);
            self.report_if_new(line, previous)
        })?;

        // Sorting with a heap takes less code in the binary than `sort` does.
        let gone = BinaryHeap::from_iter(not_seen_again.into_keys()).into_sorted_vec();
        for key in gone {
            report_key(self.client.command_line, &key, None)?;
        }
        Ok(())
    }

    fn report_if_new(&mut self, line: JsonLine, previous: Option<Fingerprint>) -> CommandResult {
        let current = match &line.value {
            Some(value) if self.client.command_line.has("changed") => Some(value.clone()),
            Some(_) => Some(line.version.into_bytes()),
            None => None,
        };
        if current != previous {
            report_key(self.client.command_line, &line.key, line.value.as_deref())?;
        }

        if let Some(fingerprint) = current {
            self.reported.insert(line.key, fingerprint);
        }
        Ok(())
    }
}

/// Starts a thread that ends the process when the reader of stdout leaves. Without it,
/// `watch | head -1` would not notice the closed pipe until the next change.
fn exit_when_stdout_closes(line: &CommandLine) -> CommandResult {
    // With `--exec` nothing is printed, so the watch does not depend on a reader.
    if line.has("exec") {
        return Ok(());
    }

    let wait_and_exit = || {
        let stdout = io::stdout();
        // With no events requested, `poll` reports only errors and hang-ups.
        let mut descriptors = [PollFd::new(&stdout, PollFlags::empty())];
        if rustix::io::retry_on_intr(|| poll(&mut descriptors, None)).is_ok() {
            std::process::exit(0);
        }
    };
    supervise("stdout", wait_and_exit).map_err(failed)
}
