//! `watch`: reports a key, or all keys with a prefix, now and after each change.

use super::follow_key::follow_key;
use super::follow_prefix::{PrefixFollower, Rewrites};
use super::long_poll::{Poller, RetryPolicy};
use super::report::report_key;
use crate::cli::client::ApiClient;
use crate::cli::command_line::CommandLine;
use crate::cli::error::{CommandResult, failed};
use crate::cli::ndjson::JsonLine;
use crate::sys::threads::supervise;
use rustix::event::{PollFd, PollFlags, poll};
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::ops::ControlFlow;
use std::time::Duration;

pub fn watch_key(client: &ApiClient<'_>, key: &str) -> CommandResult {
    exit_when_stdout_closes(client.command_line)?;
    let awaited_value = client.command_line.option("until").map(str::as_bytes);
    let reports_rewrites = !client.command_line.has("changed");

    // A command that waits for a value also waits for the sidecar.
    let is_waiting = client.command_line.has("wait") || awaited_value.is_some();
    let retry_policy =
        if is_waiting { RetryPolicy::AlsoWhileStarting } else { RetryPolicy::AfterFirstAnswer };

    let mut is_first = true;
    let mut previous: Option<Vec<u8>> = None;
    follow_key(&Poller::new(client, retry_policy), key, &mut |value| {
        let is_new = is_first || value != previous.as_deref();
        // The same value again means another write. The same absence does not: an absent key has no
        // ETag, so every poll for it ends with another 404.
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
    let line = client.command_line;
    exit_when_stdout_closes(line)?;

    let rewrites = if line.has("changed") { Rewrites::Skip } else { Rewrites::Include };
    let poller = Poller::new(client, RetryPolicy::AfterFirstAnswer);
    let mut follower = PrefixFollower::new(&poller, prefix, rewrites, BTreeSet::new());

    // The follower may repeat a state, so what was last reported of each present key is kept.
    let mut reported = HashMap::new();
    loop {
        follower.advance(Duration::MAX, &mut |state| {
            let current = fingerprint(&state, rewrites);
            if current != reported.remove(&state.key) {
                report_key(line, &state.key, state.value.as_deref())?;
            }

            reported.extend(current.map(|current| (state.key, current)));
            Ok(())
        })?;
    }
}

/// What tells the states of a key apart; `None` if the key is absent.
fn fingerprint(state: &JsonLine, rewrites: Rewrites) -> Option<Vec<u8>> {
    let value = state.value.as_ref()?;
    Some(match rewrites {
        Rewrites::Skip => value.clone(),
        Rewrites::Include => state.version.clone().into_bytes(),
    })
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
