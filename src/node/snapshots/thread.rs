//! The snapshot thread: loads the files once, and then saves whenever a save is due or requested.

use super::folder::{FileLock, SnapshotFolder};
use super::load::{Loading, save_interval, wait_for_another_try};
use super::report::Reporter;
use crate::api::problems::ProblemKind;
use crate::core::disk::{
    CURRENT, FoundFiles, LacksMemoryFor, SaveOutcome, SaveReason, Saver, SaverHost, SnapshotStatus,
    UnreadyMarker, Volume, VolumeLock,
};
use crate::core::store::{NodeRevision, Store, WallTime};
use crate::node::state::{Node, wall_time};
use crate::sys::sync::lock;
use std::io;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// How long a save works before it sleeps, and how long it then sleeps.
const SLICE: Duration = Duration::from_micros(50);

/// After this time a save stops sleeping, since a write is to be on disk within a second.
const MAX_PACING: Duration = Duration::from_millis(150);

pub struct SnapshotThread<'a> {
    node: &'a Node,
    requests: &'a Mutex<Requests>,
    folder: SnapshotFolder,
    /// `None` while the lock file cannot even be opened.
    file_lock: Option<FileLock>,
    saver: Saver,
    unready_marker: UnreadyMarker,
    /// Whether the node was degraded when the last save began.
    was_degraded: bool,
    reporter: Reporter<'a>,
}

impl<'a> SnapshotThread<'a> {
    /// Loads the files into the node's store, and prepares for saving.
    pub fn start(
        node: &'a Node,
        requests: &'a Mutex<Requests>,
        loading: &Loading,
        path: &Path,
    ) -> Self {
        node.shared_store.register_snapshot_thread();

        // When the thread restarts after a panic, the store has been loaded already.
        let is_loading = node.state().lifecycle.is_loading();
        let mut folder = SnapshotFolder::of(path);
        let mut reporter = Reporter::new(node, folder.clone());

        let ((file_lock, tested), found) = if is_loading {
            lock_and_load(node, loading, &mut folder, &reporter)
        } else {
            (request_lock(&mut folder), None)
        };

        let has_lock = file_lock.as_ref().is_some_and(FileLock::is_ours);
        reporter.report_working();
        found.iter().for_each(|found| reporter.report_found(found));
        let found = found.unwrap_or_default();
        let (unready_marker, loaded) =
            UnreadyMarker::find(&mut folder, found.names().count() > 0, wall_time());

        let interval = save_interval(&node.config);
        let host = &mut Pacer::new(node);
        let lock = if has_lock { VolumeLock::Ours } else { VolumeLock::Theirs };
        let mut saver = Saver::new(&node.config.cluster, interval, found, lock, host);
        reporter.report_files(&mut saver);
        match tested {
            Ok(()) if has_lock => node.state().lifecycle.require_save_before_ready(),
            Ok(()) => log::info!(
                "another pod writes {}; this pod takes over when that pod stops",
                reporter.path(CURRENT)
            ),
            Err(error) => {
                saver.record_failure(node.uptime_ms());
                reporter.report_failure(&error, SaveReason::Running);
            }
        }

        if is_loading {
            node.state().lifecycle.end_loading(loaded, node.uptime_ms());
            node.main_thread.wake();
        }
        Self {
            node,
            requests,
            folder,
            file_lock,
            saver,
            unready_marker,
            was_degraded: false,
            reporter,
        }
    }

    /// Returns after the save at the exit, so that the process does not end in the middle of
    /// another.
    pub fn keep_saving(&mut self) {
        loop {
            self.wait_until_due();

            let readiness_awaits_save = self.node.state().lifecycle.awaits_save();
            let request = lock(self.requests).take_up();
            let status = self.save_and_mark(request);

            if readiness_awaits_save {
                self.node.state().lifecycle.end_first_save();
            }
            if request.is_some() {
                lock(self.requests).answer(status);
                self.node.main_thread.wake();
            }
            if request == Some(SaveReason::Exit) && status != SaveStatus::Unfinished {
                return;
            }
        }
    }

    /// Returns when a save is requested, is needed for readiness or for the unready marker, or is
    /// due by the saver's schedule. Surveys the volume meanwhile.
    fn wait_until_due(&mut self) {
        loop {
            let is_requested = lock(self.requests).is_new;
            let has_degraded_changed =
                self.node.state().lifecycle.degraded_cause().is_some() != self.was_degraded;
            let readiness_awaits_save = self.node.state().lifecycle.awaits_save();
            if is_requested || has_degraded_changed || readiness_awaits_save || self.has_new_lock()
            {
                return;
            }

            if self.saver.survey_due_ms() <= self.node.uptime_ms() {
                self.saver.survey(&mut self.folder, &mut Pacer::new(self.node));
                self.reporter.report_files(&mut self.saver);
            }

            let save_due_ms = self.saver.due_ms(&self.node.store()).unwrap_or(u64::MAX);
            let now_ms = self.node.uptime_ms();
            if save_due_ms <= now_ms {
                return;
            }

            let wake_ms = save_due_ms.min(self.saver.survey_due_ms());
            std::thread::park_timeout(Duration::from_millis(wake_ms.saturating_sub(now_ms)));
        }
    }

    fn has_new_lock(&self) -> bool {
        !self.saver.has_lock() && self.file_lock.as_ref().is_some_and(FileLock::is_ours)
    }

    /// Saves, and keeps the unready marker beside files that do not hold the map.
    fn save_and_mark(&mut self, request: Option<SaveReason>) -> SaveStatus {
        let state = self.node.state();
        let snapshot_status =
            SnapshotStatus::of(&state.lifecycle, self.node.uptime_ms(), wall_time());
        self.was_degraded = state.lifecycle.degraded_cause().is_some();
        drop(state);

        self.unready_marker.before_save(&mut self.folder, snapshot_status);
        let status = self.save(request);
        if status != SaveStatus::Failed {
            self.unready_marker.after_save(&mut self.folder, snapshot_status);
        }
        status
    }

    /// Saves and reports the outcome. A failure to open the lock file counts as a failed save.
    fn save(&mut self, request: Option<SaveReason>) -> SaveStatus {
        let reason = request.unwrap_or(SaveReason::Running);
        let host = &mut Pacer::new(self.node);

        let outcome = match self.follow_lock(host) {
            Ok(()) => self.saver.save(&mut self.folder, host, reason),
            Err(error) => {
                self.saver.record_failure(self.node.uptime_ms());
                Err(error)
            }
        };

        self.reporter.report_files(&mut self.saver);

        match outcome {
            Ok(SaveOutcome::NothingToWrite) => SaveStatus::InSnapshot,
            Ok(SaveOutcome::Written) => {
                self.reporter.report_written(request.is_some());
                SaveStatus::InSnapshot
            }
            // The problem stays until a snapshot succeeds, since the journal only ever grows.
            Ok(SaveOutcome::AppendedInstead(error)) => {
                self.reporter.report_failure(&error, reason);
                SaveStatus::InJournal
            }
            Ok(SaveOutcome::AppendedMeanwhile) => SaveStatus::InJournal,
            Ok(SaveOutcome::LeftToAnother) => {
                self.reporter.report_working();
                SaveStatus::LeftToAnother
            }
            Ok(SaveOutcome::Awaited) => SaveStatus::Unfinished,
            Err(error) => {
                self.reporter.report_failure(&error, reason);
                SaveStatus::Failed
            }
        }
    }

    /// Tells the saver if the lock has passed to this pod.
    fn follow_lock(&mut self, host: &mut Pacer<'_>) -> io::Result<()> {
        if self.file_lock.is_none() {
            self.file_lock = Some(FileLock::request(&self.folder)?);
        }
        if !self.has_new_lock() {
            return Ok(());
        }

        log::info!("this pod writes {} from now on", self.reporter.path(CURRENT));
        self.saver.take_over(host);
        self.folder.remove_unfinished(0);
        Ok(())
    }
}

/// The volume's lock, unless its file cannot be opened, and whether the volume works.
type Access = (Option<FileLock>, io::Result<()>);

/// Returns only once the memory holds the files.
fn lock_and_load(
    node: &Node,
    loading: &Loading,
    folder: &mut SnapshotFolder,
    reporter: &Reporter<'_>,
) -> (Access, Option<FoundFiles>) {
    loop {
        let limit_bytes = node.memory.limit_bytes();
        loading.begin(node);

        // The lock comes before reading: once we hold it, the previous holder has finished writing.
        let access = request_lock(folder);
        let name = match loading.finish(node, folder) {
            Ok(found) => {
                node.incidents.withdraw(ProblemKind::MemoryLimit);
                return (access, found);
            }
            Err(LacksMemoryFor(name)) => name,
        };

        // On a shared volume, another pod may have to save meanwhile.
        drop(access);
        node.state().lifecycle.note_too_large_file();
        reporter.report_lack_of_memory(name);
        wait_for_another_try(node, folder, name, limit_bytes);
    }
}

/// The lock's holder tests the volume now, so that a broken one is reported while somebody is still
/// reading the log.
fn request_lock(folder: &mut SnapshotFolder) -> Access {
    match FileLock::request(folder) {
        Ok(file_lock) if file_lock.is_ours() => {
            folder.remove_unfinished(0);
            (Some(file_lock), folder.test_writing())
        }
        Ok(file_lock) => (Some(file_lock), Ok(())),
        Err(error) => (None, Err(error)),
    }
}

/// The status of a requested save.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SaveStatus {
    Unfinished,
    /// The snapshot has everything.
    InSnapshot,
    /// There was no room for a snapshot, so the latest changes are in the journal.
    InJournal,
    /// This pod's writes are in the files of another pod.
    LeftToAnother,
    Failed,
}

/// The latest request of the main thread for a save.
pub struct Requests {
    reason: SaveReason,
    /// Whether the snapshot thread has yet to see the request. The request stays unfinished after
    /// that for as long as the thread waits for another pod.
    is_new: bool,
    status: SaveStatus,
}

impl Default for Requests {
    fn default() -> Self {
        Self { reason: SaveReason::Running, is_new: false, status: SaveStatus::InSnapshot }
    }
}

impl Requests {
    pub fn request(&mut self, reason: SaveReason) {
        *self = Self { reason, is_new: true, status: SaveStatus::Unfinished };
    }

    pub fn status(&self) -> SaveStatus {
        self.status
    }

    /// Call this as a save begins. Returns the request that the save answers, if there is one.
    fn take_up(&mut self) -> Option<SaveReason> {
        self.is_new = false;
        (self.status == SaveStatus::Unfinished).then_some(self.reason)
    }

    /// Notes how that save has ended, unless another request has come meanwhile.
    fn answer(&mut self, status: SaveStatus) {
        if !self.is_new {
            self.status = status;
        }
    }
}

/// Gives a save access to the node, and slows the save down so that requests are not delayed.
///
/// With few cores, a request waits for as long as the snapshot thread runs. So a save alternates
/// between short slices of work and of sleep.
struct Pacer<'a> {
    node: &'a Node,
    /// [`MAX_PACING`] counts from here: the start of the save, or the end of its latest
    /// [`SaverHost::pause`].
    pacing_since: Instant,
    awake_since: Instant,
}

impl<'a> Pacer<'a> {
    fn new(node: &'a Node) -> Self {
        Self { node, pacing_since: Instant::now(), awake_since: Instant::now() }
    }
}

impl SaverHost for Pacer<'_> {
    fn with_store(&mut self, step: &mut dyn FnMut(&mut Store, WallTime)) {
        let now = Instant::now();
        let is_slice_over = now - self.awake_since > SLICE;
        let may_sleep = now - self.pacing_since < MAX_PACING;
        if is_slice_over && may_sleep {
            std::thread::sleep(SLICE);
            self.awake_since = Instant::now();
        }

        // Not `lock_store_fairly`: a step is as short as a request, and if each one let the
        // waiting threads go first, a busy node would never finish its save.
        step(&mut self.node.store(), wall_time());
    }

    fn former_ids(&self) -> Vec<NodeRevision> {
        self.node.state().rejoin.ids_to_save()
    }

    fn uptime_ms(&self) -> u64 {
        self.node.uptime_ms()
    }

    fn pause(&mut self, ms: u64) {
        std::thread::sleep(Duration::from_millis(ms));
        *self = Self::new(self.node);
    }
}
