//! `mirror`: keeps a folder equal to the keys with a prefix, for programs that only read files.
//!
//! Changes are *staged* as they arrive, where no reader sees them. After a moment of quiet they are
//! *published* together, as one *batch*.

mod names;
mod tree;
mod folder;
mod files;

use self::files::Files;
use super::follow_prefix::{PrefixFollower, Progress, Rewrites};
use super::long_poll::{Poller, RetryPolicy};
use super::scan::read_key;
use crate::cli::client::ApiClient;
use crate::cli::command_line::CommandLine;
use crate::cli::error::{CommandResult, failed, usage};
use crate::sys::signals::exit_on_signal;
use std::path::Path;
use std::time::{Duration, Instant};

const DEFAULT_SETTLE: Duration = Duration::from_millis(50);
const MAX_SETTLE: Duration = Duration::from_secs(30);

/// If the changes never pause, a batch ends after this many times `--settle`.
const MAX_SETTLES_IN_A_BATCH: u32 = 20;

/// How much longer a batch may take while the sidecar is ahead. To end it then could separate keys
/// that were written together.
const MAX_CATCH_UP: Duration = Duration::from_secs(5);

pub fn mirror(client: &ApiClient<'_>, prefix: &str, path: &Path) -> CommandResult {
    let line = client.command_line;
    let settle = settle_option(line)?;
    let is_once = line.has("once");

    // The folder is whole at every instant, so nothing has to be finished before an exit.
    exit_on_signal(if is_once { 1 } else { 0 }).map_err(failed)?;

    let (mut files, found_keys) = Files::open(path, prefix)?;
    let poller = Poller::new(
        client,
        if is_once { RetryPolicy::AlsoWhileStarting } else { RetryPolicy::Unlimited },
    );
    let mut follower = PrefixFollower::new(&poller, prefix, Rewrites::Skip, found_keys);

    let mut is_first = true;
    loop {
        stage_batch(&mut follower, &mut files, settle)?;
        for key in files.unblocked_keys() {
            let value = read_key(&poller, &key)?.and_then(|state| state.value);
            files.stage(&key, value.as_deref())?;
        }

        // An earlier process may have been killed between publishing and running the command.
        let has_changed = files.publish()?;
        if has_changed || is_first {
            run_command(line)?;
        }

        if is_once {
            return Ok(());
        }
        is_first = false;
    }
}

fn settle_option(line: &CommandLine) -> CommandResult<Duration> {
    match line.duration("settle")? {
        Some(settle) if settle > MAX_SETTLE => {
            Err(usage(format!("--settle is invalid: at most {}s", MAX_SETTLE.as_secs())))
        }
        settle => Ok(settle.unwrap_or(DEFAULT_SETTLE)),
    }
}

/// Waits for a change, and stages it with those that follow without a pause.
fn stage_batch(
    follower: &mut PrefixFollower<'_>,
    files: &mut Files<'_>,
    settle: Duration,
) -> CommandResult {
    let mut advance =
        |wait| follower.advance(wait, &mut |state| files.stage(&state.key, state.value.as_deref()));
    let longest = settle * MAX_SETTLES_IN_A_BATCH;

    let mut progress = Progress::Quiet;
    while matches!(progress, Progress::Quiet | Progress::Unanswered) {
        progress = advance(Duration::MAX)?;
    }

    let began_at = Instant::now();
    loop {
        let has_ended = match progress {
            Progress::Quiet => true,
            Progress::CaughtUp => began_at.elapsed() >= longest,
            Progress::Behind | Progress::Unanswered => began_at.elapsed() >= longest + MAX_CATCH_UP,
        };
        if has_ended {
            return Ok(());
        }

        progress = advance(settle)?;
    }
}

/// Runs the command of `--exec`, if there is one. Its failure ends only a mirror with `--once`.
#[cfg(feature = "processes")]
fn run_command(line: &CommandLine) -> CommandResult {
    let Some(command) = line.option("exec") else { return Ok(()) };

    let status = super::exec::run(command, &[], &[])?;
    if status.success() {
        return Ok(());
    }

    let message = format!("{command:?}: {status}");
    if line.has("once") {
        return Err(failed(message));
    }
    crate::cli::output::note(&message);
    Ok(())
}

#[cfg(not(feature = "processes"))]
fn run_command(_: &CommandLine) -> CommandResult {
    Ok(())
}
