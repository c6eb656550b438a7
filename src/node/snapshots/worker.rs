//! The snapshot thread: loads the files once, and then saves whenever a save is due or requested.
//!
//! Several pods may share a volume. The *writer* is the pod that holds the file lock; the others
//! wait to take over. An existing snapshot that cannot be used is *set aside* under another name,
//! so that it is not overwritten.

use super::folder::{FileLock, Folder};
use super::load::{describe_rejection, load_into_store};
use super::pacer::Pacer;
use super::requests::{Requests, SaveStatus};
use crate::api::problems::ProblemKind;
use crate::core::disk::{CURRENT, Occasion, SaveInterval, SaveOutcome, Saver, Sources};
use crate::core::gossip::Loaded;
use crate::node::metrics::Counter;
use crate::node::state::Node;
use crate::sys::limiter::Limiter;
use crate::sys::sync::lock;
use std::io;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

const WARNINGS_A_MINUTE: u32 = 1;

/// The expiry of an incident that stays a problem unless it is withdrawn.
const NEVER_MS: u64 = u64::MAX;

pub struct Worker<'a> {
    node: &'a Node,
    requests: &'a Mutex<Requests>,
    folder: Folder,
    /// `None` while the lock file cannot even be opened.
    file_lock: Option<FileLock>,
    saver: Saver,
    warnings: Limiter,
}

impl<'a> Worker<'a> {
    /// Loads the files into the node's store, and prepares for saving.
    pub fn start(node: &'a Node, requests: &'a Mutex<Requests>, path: &Path) -> Self {
        node.shared_store.register_snapshot_thread();
        let mut folder = Folder::of(path);
        // The lock comes before reading: once we hold it, the previous holder has finished writing.
        let lock_attempt = folder.try_lock();

        // When the thread restarts after a panic, the store has been loaded already.
        let is_loading = node.lifecycle().is_loading();
        let sources =
            if is_loading { load_into_store(node, &mut folder) } else { Sources::default() };
        let has_read_files = sources.names().next().is_some();
        let loaded = if has_read_files { Loaded::Snapshot } else { Loaded::Nothing };

        let mut worker = Self {
            node,
            requests,
            folder,
            file_lock: None,
            saver: new_saver(node, sources),
            warnings: Limiter::new(WARNINGS_A_MINUTE),
        };
        if let Err(error) = lock_attempt.and_then(|file_lock| worker.prepare_volume(file_lock)) {
            worker.saver.record_failure(node.uptime_ms());
            worker.report_failure(&error, Occasion::Running);
        }

        // Setting a rejected snapshot aside logs the rejection. If it is still in place, log here.
        if let Some(rejection) = worker.saver.reason_to_set_aside() {
            log::warn!("{}", describe_rejection(&worker.folder, CURRENT, rejection));
        }

        if is_loading {
            node.lifecycle().end_loading(loaded, node.uptime_ms());
            node.main_thread.wake();
        }
        worker
    }

    /// Notes who holds the lock. If it is this pod, tidies the volume and tests that it is
    /// writable, so that a broken volume is reported while somebody is still reading the log.
    fn prepare_volume(&mut self, file_lock: FileLock) -> io::Result<()> {
        self.file_lock = Some(file_lock);
        if self.is_locked_by_another() {
            let path = self.folder.path(CURRENT);
            log::info!(
                "another pod writes {}; this one takes over when that one goes",
                path.display()
            );
            return Ok(());
        }

        self.folder.remove_leftovers();
        self.folder.test_writing()?;
        self.set_aside_rejected_snapshot()?;
        self.node.lifecycle().require_save_before_ready();
        Ok(())
    }

    fn is_locked_by_another(&self) -> bool {
        matches!(self.file_lock, Some(FileLock::HeldByAnother))
    }

    pub fn keep_saving(&mut self) {
        loop {
            // A pod that is not the writer goes straight on to wait for the lock.
            if !self.is_locked_by_another() {
                self.wait_until_due();
            }
            let lock_result = self.wait_for_file_lock();

            let readiness_awaits_save = self.node.lifecycle().awaits_save();
            let request = self.begin_save();
            let status = self.save(lock_result, request);
            lock(self.requests).latest_save = status;
            if request.is_some() {
                self.node.main_thread.wake();
            }

            if readiness_awaits_save {
                self.node.lifecycle().end_first_save();
            }
        }
    }

    /// Parks until a save is requested, is needed for readiness, or is due by the saver's schedule.
    fn wait_until_due(&self) {
        while lock(self.requests).pending.is_none() && !self.node.lifecycle().awaits_save() {
            let due_ms = self.saver.due_ms(self.node.store().urgency());
            let Some(due_ms) = due_ms else {
                std::thread::park();
                continue;
            };

            let left_ms = due_ms.saturating_sub(self.node.uptime_ms());
            if left_ms == 0 {
                return;
            }
            std::thread::park_timeout(Duration::from_millis(left_ms));
        }
    }

    /// Blocks until this pod is the writer.
    fn wait_for_file_lock(&mut self) -> io::Result<()> {
        if let Some(FileLock::Held { .. }) = self.file_lock {
            return Ok(());
        }

        self.file_lock = None;
        let mut file_lock = self.folder.try_lock()?;
        if let FileLock::HeldByAnother = file_lock {
            // Whatever was wrong with the volume is now for the holder to report.
            self.node.incidents.withdraw(ProblemKind::SnapshotFailing);
            lock(self.requests).latest_save = SaveStatus::LeftToAnother;
            self.node.main_thread.wake();
            file_lock = self.folder.wait_for_lock()?;
        }
        self.file_lock = Some(file_lock);

        log::info!("this pod writes {} from now on", self.folder.path(CURRENT).display());
        self.folder.remove_leftovers();

        // `members()` locks a mutex, which must not stay locked while `take_over` reads the volume.
        let has_met_peers = self.node.members().has_met_anybody();
        self.saver.take_over(&mut self.folder, has_met_peers);
        Ok(())
    }

    /// Marks a save as under way, and takes the request that it answers, if there is one.
    fn begin_save(&self) -> Option<Occasion> {
        let mut requests = lock(self.requests);
        requests.latest_save = SaveStatus::Unfinished;
        requests.pending.take()
    }

    /// Saves and reports the outcome. A failure to get the file lock counts as a failed save.
    fn save(&mut self, lock_result: io::Result<()>, request: Option<Occasion>) -> SaveStatus {
        let occasion = request.unwrap_or(Occasion::Running);

        if let Err(error) = lock_result.and_then(|()| self.set_aside_rejected_snapshot()) {
            self.saver.record_failure(self.node.uptime_ms());
            self.report_failure(&error, occasion);
            return SaveStatus::Failed;
        }

        match self.saver.save(&mut self.folder, &mut Pacer::new(self.node), occasion) {
            Ok(SaveOutcome::NothingToWrite) => SaveStatus::Done,
            Ok(SaveOutcome::Written) => {
                self.report_success(request);
                SaveStatus::Done
            }
            // The problem stays until a snapshot succeeds, since the journal only ever grows.
            Ok(SaveOutcome::AppendedInstead(error)) => {
                self.report_failure(&error, occasion);
                SaveStatus::Done
            }
            Ok(SaveOutcome::AppendedMeanwhile) => SaveStatus::Done,
            Err(error) => {
                self.report_failure(&error, occasion);
                SaveStatus::Failed
            }
        }
    }

    fn set_aside_rejected_snapshot(&mut self) -> io::Result<()> {
        let Some((new_name, rejection)) = self.saver.set_aside_if_needed(&mut self.folder)? else {
            return Ok(());
        };

        let outlook =
            if rejection.is_worth_retrying() { ", where each start tries it again" } else { "" };
        let message = format!(
            "{}; moved it to {}{outlook}",
            describe_rejection(&self.folder, CURRENT, &rejection),
            self.folder.path(new_name).display()
        );
        log::warn!("{message}");
        self.node.incidents.note(ProblemKind::SnapshotSetAside, message, NEVER_MS);
        Ok(())
    }

    fn report_success(&self, request: Option<Occasion>) {
        self.node.metrics.count(Counter::SnapshotsWritten);
        self.node.incidents.withdraw(ProblemKind::SnapshotFailing);

        let level = if request.is_some() { log::Level::Info } else { log::Level::Debug };
        log::log!(level, "wrote the snapshot {}", self.folder.path(CURRENT).display());
    }

    fn report_failure(&self, error: &io::Error, occasion: Occasion) {
        let message = format!(
            "cannot write the snapshot {}: {error}; {}",
            self.folder.path(CURRENT).display(),
            self.folder.advice(error)
        );

        match self.warnings.admit_line() {
            Some(suppressed_note) => log::warn!("{message}{suppressed_note}"),
            // No save follows the one at the exit, so its failure is never suppressed.
            None if occasion == Occasion::Exit => log::warn!("{message}"),
            None => {}
        }

        self.node.metrics.count(Counter::SnapshotsFailed);
        self.node.incidents.note(ProblemKind::SnapshotFailing, message, NEVER_MS);
    }
}

fn new_saver(node: &Node, sources: Sources) -> Saver {
    let config = &node.config;
    let ms = config.snapshot_interval.as_millis() as u64;
    let interval = if config.is_snapshot_interval_set {
        SaveInterval::Chosen { ms }
    } else {
        SaveInterval::Default { ms }
    };

    Saver::new(&config.cluster, interval, &node.store(), sources)
}
