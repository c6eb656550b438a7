//! `mirror`: keeps a folder in sync with the keys under a prefix, for programs that only read
//! files.
//!
//! The mirror stages each change in a hidden subfolder as the change arrives. Once no key has
//! changed for `--settle` (a debounce), the mirror checks the staged changes, publishes them
//! together as one *batch*, and tells the program to reload. Keys that another pod wrote with one
//! request normally arrive within that time, and so share a batch.
//!
//! As process 1 of a container, the mirror waits for the processes that its commands leave behind.
//! It passes no signals on to them.

mod files;
mod folder;
mod generations;
mod visible;
mod tree;
mod stamp;
mod sources_file;
mod suspects;
mod inodes;
mod hooks;
mod signal;
mod url;
mod watchdog;

use self::files::{Files, unusable};
use self::folder::MirrorFolder;
use self::hooks::Hooks;
use self::sources_file::SourcesFile;
use self::tree::FileMode;
use self::visible::Layout;
use super::follow::{LongPoller, RetryPolicy};
use super::follow_prefix::{FollowerState, PrefixFollower};
use super::scan::read_key;
use super::wildcards::{Selection, warn_of_patterns};
use crate::cli::client::ApiClient;
use crate::cli::command_line::CommandLine;
use crate::cli::error::{CommandResult, failed, usage};
use crate::cli::output::note;
use crate::sys::children::reap_orphans;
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

/// How often the mirror looks for files that somebody has removed.
const INSPECT_EVERY: Duration = Duration::from_secs(10);

pub fn run(client: &ApiClient<'_>, prefix: &str, path: &Path) -> CommandResult {
    let line = client.command_line();
    let is_once = line.has("once");
    let layout = if line.has("plain-files") { Layout::PlainFiles } else { Layout::Links };
    let mode = mode_option(line)?;
    let settle = settle_option(line)?;
    let mut hooks = Hooks::of(line)?;

    // No file is ever torn, so nothing has to be finished before an exit.
    exit_on_signal(if is_once { 1 } else { 0 }).map_err(failed)?;
    reap_orphans().map_err(failed)?;

    let policy = if is_once { RetryPolicy::AlsoWhileStarting } else { RetryPolicy::Unlimited };
    let poller = LongPoller::new(client, policy);
    loop {
        let folder =
            MirrorFolder::open(path, layout, mode).map_err(|error| unusable(path, error))?;
        let files = Files::new(folder, prefix);
        let (sources_file, sources) =
            SourcesFile::open(path, mode).map_err(|error| unusable(path, error))?;
        let mut follower = PrefixFollower::new(&poller, prefix);
        follower.resume(files.keys(), files.folder.origin(), sources);

        let mut mirror =
            Mirror { poller: &poller, follower, files, sources_file, hooks: &mut hooks, settle };
        let started = mirror.start();
        // No earlier, since the mirror may have had to wait for its sidecar.
        warn_of_patterns(client, Selection::Prefix(prefix));
        started?;
        if is_once {
            return Ok(());
        }

        mirror.follow_while_whole()?;
        note(&format!("something has removed files from {path:?}; writing them again"));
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

fn mode_option(line: &CommandLine) -> CommandResult<FileMode> {
    let Some(text) = line.option("file-mode") else { return Ok(FileMode(None)) };

    // The mirror reads its files when it starts.
    match u32::from_str_radix(text, 8) {
        Ok(mode @ 0o400..=0o777) => Ok(FileMode(Some(mode))),
        _ => Err(usage("--file-mode is invalid: expected 0400 to 0777, such as 0644")),
    }
}

struct Mirror<'a, 'b> {
    poller: &'a LongPoller<'a>,
    follower: PrefixFollower<'a>,
    files: Files<'a>,
    sources_file: SourcesFile,
    hooks: &'a mut Hooks<'b>,
    settle: Duration,
}

impl Mirror<'_, '_> {
    /// Brings the folder up to date.
    fn start(&mut self) -> CommandResult {
        while !self.stage_batch(Duration::MAX)? {}
        self.publish()?;

        // The refused batch may have files that the folder has lost, or has never had.
        if self.files.folder.has_changes() {
            self.hooks.cancel_reload();
            return Ok(());
        }

        // An earlier process may have been killed between publishing and reloading.
        self.hooks.request_reload(self.files.folder.changed_at());
        self.hooks.reload_if_due()
    }

    /// Returns once something is missing from the folder.
    fn follow_while_whole(&mut self) -> CommandResult {
        let mut inspect_at = Instant::now() + INSPECT_EVERY;
        loop {
            let wake_at = self.hooks.retry_at().map_or(inspect_at, |at| at.min(inspect_at));
            let stepped = self.step(wake_at.saturating_duration_since(Instant::now()));

            // A program must not reload a folder that lacks files.
            let is_due = Instant::now() >= inspect_at || self.hooks.is_reload_due();
            if is_due || stepped.is_err() {
                if !self.files.folder.is_whole() {
                    stepped.err().and_then(|error| error.message).inspect(|why| note(why));
                    return Ok(());
                }
                inspect_at = Instant::now() + INSPECT_EVERY;
            }

            stepped?;
            self.hooks.reload_if_due()?;
        }
    }

    fn step(&mut self, wait: Duration) -> CommandResult {
        let has_batch = self.stage_batch(wait)?;
        if has_batch || self.hooks.is_check_due() { self.publish() } else { Ok(()) }
    }

    /// Waits for a change, and stages it with those that follow without a pause. Returns false if
    /// none has come.
    fn stage_batch(&mut self, wait: Duration) -> CommandResult<bool> {
        let mut standing = self.advance(wait)?;
        if matches!(standing, FollowerState::Quiet | FollowerState::Unanswered) {
            return Ok(false);
        }

        let began_at = Instant::now();
        let longest = self.settle * MAX_SETTLES_IN_A_BATCH;
        loop {
            let has_ended = match standing {
                FollowerState::Quiet => true,
                FollowerState::CaughtUp => began_at.elapsed() >= longest,
                FollowerState::Behind | FollowerState::Unanswered => {
                    began_at.elapsed() >= longest + MAX_CATCH_UP
                }
            };
            if has_ended {
                break;
            }
            standing = self.advance(self.settle)?;
        }

        for key in self.files.unblocked_keys() {
            let value = read_key(self.poller, &key)?.and_then(|state| state.value);
            self.files.stage(&key, value.as_deref())?;
        }
        self.files.warn_of_skipped_keys();
        Ok(true)
    }

    fn advance(&mut self, wait: Duration) -> CommandResult<FollowerState> {
        let Self { follower, files, sources_file, .. } = self;
        let origin_before = follower.origin().clone();
        let standing = follower.advance(wait, files)?;
        sources_file.save(&mut follower.sources);

        if *follower.origin() != origin_before {
            let folder = &files.folder;
            folder.set_origin(follower.origin()).map_err(|error| unusable(&folder.path, error))?;
        }
        Ok(standing)
    }

    /// Publishes the staged files, unless the check refuses them. They then stay staged.
    fn publish(&mut self) -> CommandResult {
        let Self { files: Files { folder, .. }, hooks, .. } = self;

        if !folder.has_changes() {
            hooks.end_check();
        } else if hooks.has_check() {
            let verdict = folder.show_staged(|staged| hooks.check(staged));
            if !verdict.map_err(|error| unusable(&folder.path, error))?? {
                return Ok(());
            }
        }

        let has_changes = folder.has_changes();
        folder.publish().map_err(|error| unusable(&folder.path, error))?;
        if has_changes {
            hooks.request_reload(folder.changed_at());
        }
        Ok(())
    }
}
