//! The thread that reads and writes `SNAPSHOT_FILE`. No other thread touches the volume, so a disk that
//! hangs cannot stall requests, gossip or the exit.

use super::folder::{Folder, Lock};
use super::metrics::Counter;
use super::state::{Node, empty_store, wall_ms};
use crate::api::problems::ProblemKind;
use crate::core::disk::{CURRENT, Host, Occasion, Rejection, Saver, Sources, restore};
use crate::core::gossip::Recovery;
use crate::core::store::Store;
use crate::sys::limiter::Limiter;
use crate::sys::sync::lock;
use crate::sys::threads::supervise;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// How long a save works and sleeps in turns, and when it stops sleeping.
const SLIVER: Duration = Duration::from_micros(50);
const MAX_PACING: Duration = Duration::from_millis(150);

/// A handle to the snapshot thread.
pub struct Snapshots {
    node: Arc<Node>,
    requests: Mutex<Requests>,
}

/// What has become of the last [`Snapshots::save_now`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Saving {
    Unfinished,
    Done,
    Failed,
    /// Another pod holds the lock, and saves the same map.
    LeftToAnother,
}

struct Requests {
    /// One that the thread has yet to begin with.
    pending: Option<Occasion>,
    /// How the latest save has ended, asked for or not.
    latest: Saving,
}

impl Snapshots {
    /// Starts the thread, if `SNAPSHOT_FILE` is set. The node is loading until the files have been read.
    pub fn start(node: &Arc<Node>) -> io::Result<Option<Arc<Self>>> {
        let Some(path) = node.config.snapshot_file.clone() else { return Ok(None) };
        node.lifecycle().begin_loading();

        let requests = Mutex::new(Requests { pending: None, latest: Saving::Done });
        let snapshots = Arc::new(Self { node: node.clone(), requests });
        let shared = snapshots.clone();
        supervise("snapshot", move || Keeper::start(&shared, &path).keep_saving())?;
        Ok(Some(snapshots))
    }

    /// Asks for unsaved changes to be written without waiting for their time.
    pub fn save_now(&self, occasion: Occasion) {
        lock(&self.requests).pending = Some(occasion);
        self.node.shared_store.wake_disk_thread();
    }

    pub fn saving(&self) -> Saving {
        let requests = lock(&self.requests);
        let is_queued = requests.pending.is_some() && requests.latest != Saving::LeftToAnother;
        if is_queued { Saving::Unfinished } else { requests.latest }
    }
}

/// The state of the thread.
struct Keeper<'a> {
    node: &'a Node,
    requests: &'a Mutex<Requests>,
    folder: Folder,
    /// `None` while not even the lock file can be made.
    lock: Option<Lock>,
    saver: Saver,
    warnings: Limiter,
}

impl<'a> Keeper<'a> {
    /// Reads the files, and tries the disk while somebody is still looking at the log.
    fn start(Snapshots { node, requests }: &'a Snapshots, path: &Path) -> Self {
        node.shared_store.register_disk_thread();
        let mut folder = Folder::of(path);
        // Before reading, so that the last holder has finished.
        let lock = folder.lock(false);

        // False when the thread restarts after a panic.
        let is_loading = node.lifecycle().is_loading();
        let sources = if is_loading { load(node, &mut folder) } else { Sources::default() };
        let is_restored = sources.names().next().is_some();

        let config = &node.config;
        let interval_ms = config.snapshot_interval.as_millis() as u64;
        let saver = Saver::new(
            &config.cluster,
            interval_ms,
            config.has_snapshot_interval,
            &node.store(),
            sources,
        );
        let mut keeper =
            Self { node, requests, folder, lock: None, saver, warnings: Limiter::new(1) };
        if let Err(error) = lock.and_then(|lock| keeper.begin_with(lock)) {
            keeper.saver.failed(node.uptime_ms());
            keeper.report_failure(&error, false);
        }

        if let Some(rejection) = keeper.saver.in_the_way() {
            log::warn!("{}", cannot_use(&keeper.folder, CURRENT, rejection));
        }

        if is_loading {
            node.lifecycle().end_loading(is_restored, node.uptime_ms());
        }
        keeper
    }

    fn begin_with(&mut self, lock: Lock) -> io::Result<()> {
        if let Lock::HeldByAnother = self.lock.insert(lock) {
            let path = self.folder.path(CURRENT);
            log::info!(
                "another pod writes {}; this one takes over when that one goes",
                path.display()
            );
            return Ok(());
        }

        self.folder.remove_leftovers();
        self.folder.probe()?;
        self.clear_the_way()?;
        self.node.lifecycle().save_before_ready();
        Ok(())
    }

    fn keep_saving(&mut self) {
        loop {
            if !matches!(self.lock, Some(Lock::HeldByAnother)) {
                self.wait_until_due();
            }
            let locked = self.wait_for_lock();

            let is_awaited = self.node.lifecycle().awaits_save();
            let request = {
                let mut requests = lock(self.requests);
                requests.latest = Saving::Unfinished;
                requests.pending.take()
            };
            let outcome = self.save(locked, request);
            lock(self.requests).latest = outcome;
            if is_awaited {
                self.node.lifecycle().saved();
            }
        }
    }

    fn wait_until_due(&self) {
        while lock(self.requests).pending.is_none() && !self.node.lifecycle().awaits_save() {
            let due_ms = self.saver.due_ms(self.node.store().urgency());
            match due_ms.map(|due_ms| due_ms.saturating_sub(self.node.uptime_ms())) {
                Some(0) => return,
                Some(ms) => std::thread::park_timeout(Duration::from_millis(ms)),
                None => std::thread::park(),
            }
        }
    }

    fn wait_for_lock(&mut self) -> io::Result<()> {
        if let Some(Lock::Held { .. }) = self.lock {
            return Ok(());
        }

        self.lock = None;
        let mut taken = self.folder.lock(false)?;
        if let Lock::HeldByAnother = taken {
            // Whatever was wrong with the volume, it is now the holder's to report.
            self.node.incidents.withdraw(ProblemKind::SnapshotFailing);
            lock(self.requests).latest = Saving::LeftToAnother;
            taken = self.folder.lock(true)?;
        }

        self.lock = Some(taken);
        log::info!("this pod writes {} from now on", self.folder.path(CURRENT).display());
        self.folder.remove_leftovers();
        self.saver.take_over(&mut self.folder, self.node.members().has_met_anybody());
        Ok(())
    }

    fn save(&mut self, locked: io::Result<()>, request: Option<Occasion>) -> Saving {
        let prepared = locked.and_then(|()| self.clear_the_way());
        let occasion = request.unwrap_or(Occasion::Running);
        let saved = prepared
            .inspect_err(|_| self.saver.failed(self.node.uptime_ms()))
            .and_then(|()| self.saver.save(&mut self.folder, &mut Pacer::new(self.node), occasion));

        match saved {
            Ok(false) => {}
            Ok(true) => {
                self.node.metrics.count(Counter::SnapshotsWritten);
                self.node.incidents.withdraw(ProblemKind::SnapshotFailing);
                let level = if request.is_some() { log::Level::Info } else { log::Level::Debug };
                log::log!(level, "wrote the snapshot {}", self.folder.path(CURRENT).display());
            }
            Err(error) => {
                self.report_failure(&error, occasion == Occasion::Exit);
                return Saving::Failed;
            }
        }
        Saving::Done
    }

    fn clear_the_way(&mut self) -> io::Result<()> {
        let Some((name, rejection)) = self.saver.clear_the_way(&mut self.folder)? else {
            return Ok(());
        };
        let outlook = if rejection.may_pass() { ", where each start tries it again" } else { "" };
        let seen = format!(
            "{}; moved it to {}{outlook}",
            cannot_use(&self.folder, CURRENT, &rejection),
            self.folder.path(name).display()
        );
        log::warn!("{seen}");
        self.node.incidents.note(ProblemKind::SnapshotSetAside, seen, u64::MAX);
        Ok(())
    }

    fn report_failure(&self, error: &io::Error, is_last_chance: bool) {
        let path = self.folder.path(CURRENT);
        let seen = format!(
            "cannot write the snapshot {}: {error}; {}",
            path.display(),
            self.folder.cure(error)
        );
        if let Some(more) = self.warnings.pass().or(is_last_chance.then(String::new)) {
            log::warn!("{seen}{more}");
        }
        self.node.metrics.count(Counter::SnapshotsFailed);
        self.node.incidents.note(ProblemKind::SnapshotFailing, seen, u64::MAX);
    }
}

/// Reads the files into the node's store, and marks changes from then on.
fn load(node: &Node, folder: &mut Folder) -> Sources {
    let now_ms = wall_ms();
    let new_store = || {
        let mut store = empty_store(&node.config, node.store().node());
        store.note_time(now_ms, node.uptime_ms());
        store
    };
    let (restored, sources) = restore(folder, &node.config.cluster, &new_store, now_ms);

    for (name, rejection) in &sources.rejected {
        if *name == CURRENT {
            node.metrics.count(Counter::SnapshotsRejected);
        } else {
            log::warn!("{}", cannot_use(folder, name, rejection));
        }
    }
    if let Some(restored) = restored {
        let paths: Vec<String> =
            sources.names().map(|it| folder.path(it).display().to_string()).collect();
        log::info!(
            "restored {} keys from the snapshot {}",
            restored.store.live(),
            paths.join(" and ")
        );
        node.store().adopt(restored.store);
        *lock(&node.recovery) = restored.recovery;
    } else if sources.rejected.is_empty() {
        log::info!("no snapshot at {} yet", folder.path(CURRENT).display());
    }

    node.store().unsaved.track();
    sources
}

fn cannot_use(folder: &Folder, name: &str, rejection: &Rejection) -> String {
    format!("cannot use the snapshot {}: {rejection}", folder.path(name).display())
}

/// The node as one save sees it.
///
/// With few cores, a request waits for as long as this thread runs. So it works in slivers, as far as the
/// second allows within which a write is to be on disk.
struct Pacer<'a> {
    node: &'a Node,
    /// The start of the save, or the end of its latest long pause.
    began: Instant,
    awake_since: Instant,
}

impl<'a> Pacer<'a> {
    fn new(node: &'a Node) -> Self {
        Self { node, began: Instant::now(), awake_since: Instant::now() }
    }
}

impl Host for Pacer<'_> {
    fn with_store(&mut self, step: &mut dyn FnMut(&mut Store, u64)) {
        let now = Instant::now();
        if now - self.awake_since > SLIVER && now - self.began < MAX_PACING {
            std::thread::sleep(SLIVER);
            self.awake_since = Instant::now();
        }

        // Steps are as short as requests. If each gave way, a busy node would never finish.
        step(&mut self.node.store(), wall_ms());
    }

    fn recovery(&self) -> Recovery {
        lock(&self.node.recovery).clone()
    }

    fn age_ms(&self) -> u64 {
        self.node.uptime_ms()
    }

    fn pause(&mut self, ms: u64) {
        std::thread::sleep(Duration::from_millis(ms));
        *self = Self::new(self.node);
    }
}
