//! `mirror`: keeps a folder equal to the keys with a prefix, for programs that only read files.
//!
//! Changes are staged as they arrive, where no reader sees them. After a moment of quiet they are
//! published together, as one batch.

mod folder;
mod tree;

use self::folder::MirrorFolder;
use self::tree::{fault, parents};
use super::client::ApiClient;
use super::command_line::CommandLine;
use super::error::{CommandError, CommandResult, failed, usage};
use super::follow::{FollowerState, LongPoller, PrefixFollower, RetryPolicy, Rewrites};
use super::output::note;
use super::scan::read_key;
use crate::sys::signals::exit_on_signal;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

const DEFAULT_SETTLE: Duration = Duration::from_millis(50);
const MAX_SETTLE: Duration = Duration::from_secs(30);

/// If the changes never pause, a batch ends after this many times `--settle`.
const MAX_SETTLES_IN_A_BATCH: u32 = 20;

/// How much longer a batch may take while the sidecar is ahead. To end it then could separate keys
/// that were written together.
const MAX_CATCH_UP: Duration = Duration::from_secs(5);

pub fn run(client: &ApiClient<'_>, prefix: &str, path: &Path) -> CommandResult {
    let line = client.command_line();
    let settle = settle_option(line)?;
    let is_once = line.has("once");

    // The folder is whole at every instant, so nothing has to be finished before an exit.
    exit_on_signal(if is_once { 1 } else { 0 }).map_err(failed)?;

    let (mut files, found_keys) = Files::open(path, prefix)?;
    let poller = LongPoller::new(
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

    let mut standing = FollowerState::Quiet;
    while matches!(standing, FollowerState::Quiet | FollowerState::Unanswered) {
        standing = advance(Duration::MAX)?;
    }

    let began_at = Instant::now();
    loop {
        let has_ended = match standing {
            FollowerState::Quiet => true,
            FollowerState::CaughtUp => began_at.elapsed() >= longest,
            FollowerState::Behind | FollowerState::Unanswered => {
                began_at.elapsed() >= longest + MAX_CATCH_UP
            }
        };
        if has_ended {
            return Ok(());
        }

        standing = advance(settle)?;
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
    note(&message);
    Ok(())
}

#[cfg(not(feature = "processes"))]
fn run_command(_: &CommandLine) -> CommandResult {
    Ok(())
}

/// Turns keys into the files of a folder, and warns of those that cannot be one.
///
/// The keys `a` and `a/b` cannot both be files. The folder wins, whichever came first: otherwise
/// one key could hide any number of others.
struct Files<'a> {
    folder: MirrorFolder,
    path: &'a Path,
    prefix: &'a str,
    /// The names of present keys that have no file.
    skipped: BTreeSet<String>,
    /// Those of them of which the user has been warned.
    warned_of: BTreeSet<String>,
}

impl<'a> Files<'a> {
    /// Also returns the keys for which the folder has files already.
    fn open(path: &'a Path, prefix: &'a str) -> CommandResult<(Self, BTreeSet<String>)> {
        let (folder, names) = MirrorFolder::open(path).map_err(|error| unusable(path, error))?;
        let files =
            Self { folder, path, prefix, skipped: BTreeSet::new(), warned_of: BTreeSet::new() };

        let keys = names.iter().map(|name| files.key_of(name)).collect();
        Ok((files, keys))
    }

    /// Stages the key's value, or with `None` its absence.
    fn stage(&mut self, key: &str, value: Option<&[u8]>) -> CommandResult {
        let Some(name) = key.strip_prefix(self.prefix) else {
            return Err(failed(format!("the sidecar has sent {key:?}, which lacks the prefix")));
        };

        let staged = match value {
            Some(value) => self.stage_value(name, value),
            None => self.stage_absence(name),
        };
        staged.map_err(|error| unusable(&self.path.join(name), error))
    }

    /// The keys that a folder no longer keeps from being files. The caller has to stage them again.
    fn unblocked_keys(&self) -> Vec<String> {
        let names = self.skipped.iter().filter(|name| self.obstacle(name).is_none());
        names.map(|name| self.key_of(name)).collect()
    }

    /// Returns whether a file has changed.
    fn publish(&mut self) -> CommandResult<bool> {
        // Only now, since a later change in the batch may have made room for a key.
        for name in self.skipped.difference(&self.warned_of) {
            let why = self.obstacle(name).unwrap_or_default();
            note(&format!("{:?} gets no file: {why}", self.key_of(name)));
        }
        self.warned_of.clone_from(&self.skipped);

        self.folder.publish().map_err(|error| unusable(self.path, error))
    }

    fn stage_value(&mut self, name: &str, value: &[u8]) -> io::Result<()> {
        if self.obstacle(name).is_some() {
            self.skipped.insert(name.to_owned());
            return Ok(());
        }

        if let Some(file) = parents(name).find(|parent| self.folder.staged().has_file(parent)) {
            self.folder.stage(file, None)?;
            self.skipped.insert(file.to_owned());
        }

        self.skipped.remove(name);
        self.folder.stage(name, Some(value))
    }

    fn stage_absence(&mut self, name: &str) -> io::Result<()> {
        self.skipped.remove(name);
        if fault(name).is_some() { Ok(()) } else { self.folder.stage(name, None) }
    }

    fn obstacle(&self, name: &str) -> Option<&'static str> {
        let is_folder = || self.folder.staged().has_folder(name);
        fault(name).or_else(|| is_folder().then_some("other keys need its name for their folder"))
    }

    fn key_of(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

fn unusable(path: &Path, error: io::Error) -> CommandError {
    failed(format!("cannot mirror to {path:?}: {error}"))
}
