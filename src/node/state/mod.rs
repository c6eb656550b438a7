//! The state that all threads share.
//!
//! Each part of a [`Node`] has a lock of its own. Locks nest in this order: the store, the members,
//! the lifecycle, the recovery, the pods' names. The files of this folder connect the parts with the
//! core.

mod exchanges;
mod life;
mod replicas;

use super::deletion_log::DeletionLog;
use super::flag_warnings::FlagWarnings;
use super::incidents::{INCIDENT_LASTS_MS, Incidents};
use super::memory::Memory;
use super::metrics::Metrics;
use super::secrets::Secrets;
use super::shared_store::{LockedStore, SharedStore};
use crate::api::PodNames;
use crate::api::problems::ProblemKind;
use crate::config::{Config, Host};
use crate::core::gossip::{
    Discovery, Environment, Event, Lifecycle, Members, NameKind, ReadyTimeout, Recovery,
};
use crate::core::store::{Halts, LastComplete, Limits, MAX_PURGED_AT_ONCE, Store, WallTime};
use crate::node::transfers::Transfers;
use crate::node::workers::Workers;
use crate::sys::clock;
use crate::sys::signals::Waker;
use crate::sys::sync::{EventQueue, lock};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// A peer whose clock is off by this much is counted and logged.
pub(super) const CLOCK_WARNING_MS: u64 = 60_000;

/// How long a client may stay away and still resume from its position in the change log.
const KEEP_CHANGES_FOR_MS: u64 = 60_000;

/// One node: its settings, its store, and its view of the cluster.
pub struct Node {
    pub config: Config,
    pub secrets: Secrets,

    // The map.
    pub shared_store: SharedStore,
    pub memory: Memory,
    /// The uptime at which a client was last given a position in the change log; 0 for never.
    position_given_at_ms: AtomicU64,
    /// How many writes wait for replicas.
    pub blocked_writes: Arc<AtomicUsize>,
    /// The latest revision that such a write has waited for.
    pub awaited_revision: AtomicU64,

    // The life of the process.
    started: Instant,
    /// When the process started, by the wall clock.
    pub started_at: SystemTime,
    lifecycle: Mutex<Lifecycle>,
    /// Whether the node is still looking for the map. A copy of [`Lifecycle::is_searching`], so
    /// that requests need not take the lock.
    is_searching: AtomicBool,
    /// The state of a return from isolation.
    pub recovery: Mutex<Recovery>,
    dropped_keys: Mutex<DroppedKeys>,
    /// When the last complete exchange began, which tells whether the node is isolated.
    last_complete: Mutex<LastComplete>,
    /// Notices when the whole process was frozen for a while.
    halts: Mutex<Halts>,
    /// Wakes the thread that waits for the snapshot to be read, and later for the drain.
    pub main_thread: Waker,

    // The peers.
    members: Mutex<Members<SocketAddr>>,
    /// Wakes the resolver threads, which wait on `members`.
    pub look_up_rescheduled: Condvar,
    /// The address at which others reach us, once it is known.
    pub advertise_address: OnceLock<SocketAddr>,
    pod_names: RwLock<PodNames>,
    pub transfers: Transfers,

    // The gossip thread.
    pub events: EventQueue<Event<SocketAddr>>,
    /// Whether the scheduler has yet to deal with the last [`Event::News`]. Until it has, further
    /// changes send no event, since waking a thread costs more than a write.
    pub has_sent_news_event: AtomicBool,
    /// Whether the scheduler has spaced its rounds further apart, because the map is idle.
    pub is_resting: AtomicBool,

    // What the node reports about itself.
    pub metrics: Metrics,
    pub incidents: Incidents,
    pub deletion_log: Mutex<DeletionLog>,
    pub flag_warnings: FlagWarnings,
    /// Whether the last attempt to read `DEFAULTS_DIR` failed.
    pub defaults_unreadable: AtomicBool,
    /// Whether changes were waiting too long for the disk at the main thread's last heartbeat.
    pub is_save_overdue: AtomicBool,
    /// Idle connections that we have opened, kept for news and the next exchange.
    pub kept_connections: AtomicUsize,
    /// Connections that peers have opened.
    pub accepted_connections: AtomicUsize,
}

/// The keys that a return from isolation has dropped so far, and the peers that gave the proof.
#[derive(Default)]
struct DroppedKeys {
    count: u64,
    peers: Vec<SocketAddr>,
}

impl Node {
    pub fn new(config: Config, secrets: Secrets, main_thread: Waker) -> Self {
        let store = empty_store(&config, fastrand::u32(..));
        let pod_names = PodNames::new(store.node(), config.pod_name.as_deref());
        let advertise_address = match config.own_addresses().first() {
            Some(&own) => OnceLock::from(own),
            None => OnceLock::new(),
        };

        Self {
            shared_store: SharedStore::new(store),
            memory: Memory::new(&config),
            position_given_at_ms: AtomicU64::new(0),
            blocked_writes: Arc::default(),
            awaited_revision: AtomicU64::new(0),

            started: Instant::now(),
            started_at: clock::now(),
            lifecycle: Mutex::new(Lifecycle::new(ready_timeout(&config))),
            is_searching: AtomicBool::new(true),
            recovery: Mutex::default(),
            dropped_keys: Mutex::default(),
            last_complete: Mutex::default(),
            halts: Mutex::default(),
            main_thread,

            members: Mutex::new(members(&config)),
            look_up_rescheduled: Condvar::new(),
            advertise_address,
            pod_names: RwLock::new(pod_names),
            transfers: Transfers::default(),

            events: EventQueue::new(),
            has_sent_news_event: AtomicBool::new(false),
            is_resting: AtomicBool::new(false),

            metrics: Metrics::default(),
            incidents: Incidents::default(),
            deletion_log: Mutex::default(),
            flag_warnings: FlagWarnings::default(),
            defaults_unreadable: AtomicBool::new(false),
            is_save_overdue: AtomicBool::new(false),
            kept_connections: AtomicUsize::new(0),
            accepted_connections: AtomicUsize::new(0),

            config,
            secrets,
        }
    }

    /// The store, locked: see [`SharedStore::lock`].
    pub fn store(&self) -> LockedStore<'_> {
        self.with_time(self.shared_store.lock())
    }

    /// The store, locked for one of many steps: see [`SharedStore::lock_after_others`].
    pub fn store_after_others(&self) -> LockedStore<'_> {
        self.with_time(self.shared_store.lock_after_others())
    }

    fn with_time<'a>(&self, mut store: LockedStore<'a>) -> LockedStore<'a> {
        store.note_time(wall_ms(), self.uptime_ms());
        store
    }

    /// Purges everything that is due, and releases the lock between batches. Returns the locked
    /// store.
    pub fn purge_expired(&self) -> LockedStore<'_> {
        let mut store = self.store();
        self.members().release_tombstones(&mut store);

        while store.purge_expired(wall_ms()) >= MAX_PURGED_AT_ONCE {
            drop(store);
            store = self.store_after_others();
        }
        store
    }

    /// The store, locked, with its expired entries purged. Getting there may take many calls, each
    /// of which is one short step and returns `None`.
    pub fn try_purged_store(&self) -> Option<LockedStore<'_>> {
        let mut store = self.store_after_others();
        let has_purged_all = store.purge_expired(wall_ms()) < MAX_PURGED_AT_ONCE;
        has_purged_all.then_some(store)
    }

    /// Like [`Self::try_purged_store`], and with its keys sorted.
    pub fn try_store_in_order(&self) -> Option<LockedStore<'_>> {
        let mut store = self.try_purged_store()?;
        store.extend_order().then_some(store)
    }

    pub fn workers(&self) -> &Arc<Workers> {
        &self.shared_store.workers
    }

    /// Call this every second. It frees idle buffers, and notices that the pod was resized.
    pub fn tend_memory(&self) {
        self.memory.responses.free_idle();

        let has_changed = self.memory.follow_limit(&self.config);
        if has_changed {
            self.workers().wake_all();
        }
    }

    /// Keeps the change log for another [`KEEP_CHANGES_FOR_MS`], since a client may resume from it.
    pub fn keep_changes(&self, store: &mut Store) {
        let _ = store.changes.watch();
        self.position_given_at_ms.store(self.uptime_ms(), Relaxed);
    }

    /// Drops the change log, unless a client may still need it.
    pub fn drop_unwanted_changes(&self, store: &mut Store) {
        let given_at_ms = self.position_given_at_ms.load(Relaxed);
        let is_recent = self.uptime_ms() < given_at_ms.saturating_add(KEEP_CHANGES_FOR_MS);
        let may_be_resumed = is_recent && given_at_ms > 0;

        // A watcher that is registering right now notices that the log is gone, and reads again.
        if !may_be_resumed && self.memory.feed_count() == 0 && !self.workers().have_watchers() {
            store.changes.unwatch();
        }
    }

    pub fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// The node's monotonic clock.
    pub fn uptime_ms(&self) -> u64 {
        self.uptime().as_millis() as u64
    }

    /// Notes that the process is running. Returns the uptime at which it last resumed after being
    /// frozen, or 0 if it never was.
    pub fn observe_halt(&self) -> u64 {
        lock(&self.halts).observe(self.uptime_ms())
    }

    pub fn lifecycle(&self) -> MutexGuard<'_, Lifecycle> {
        lock(&self.lifecycle)
    }

    pub fn members(&self) -> MutexGuard<'_, Members<SocketAddr>> {
        lock(&self.members)
    }

    /// Readers do not wait for each other. Take no lock while you hold this one, not even itself.
    pub fn pod_names(&self) -> RwLockReadGuard<'_, PodNames> {
        self.pod_names.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn learn_pod_name(&self, node: u32, name: &str) {
        self.pod_names.write().unwrap_or_else(PoisonError::into_inner).insert(node, name);
    }

    /// Whether a member has this IP address. Loopback counts too, since nodes on one machine all
    /// connect from there.
    pub fn is_member(&self, ip: IpAddr) -> bool {
        ip.is_loopback()
            || self.members().all().binary_search_by_key(&ip, |member| member.address.ip()).is_ok()
    }

    /// See [`Transfers::is_link_slow`].
    pub fn is_link_slow(&self) -> bool {
        self.transfers.is_link_slow(self.uptime_ms())
    }

    /// Puts something that has just happened on the list of problems for a while.
    pub fn note_incident(&self, kind: ProblemKind, seen: &str) {
        self.incidents.note(kind, seen.to_owned(), self.uptime_ms() + INCIDENT_LASTS_MS);
    }

    /// Sends an event to the gossip thread, and wakes the thread.
    pub fn send_event(&self, event: Event<SocketAddr>) {
        self.events.push(event);
    }

    /// Tells the gossip thread that the map is changing.
    pub fn note_news(&self) {
        // This load spares most writes the more expensive swap.
        if self.has_sent_news_event.load(Relaxed) {
            return;
        }
        let was_sent_meanwhile = self.has_sent_news_event.swap(true, Relaxed);
        if was_sent_meanwhile {
            return;
        }

        if self.is_resting.load(Relaxed) {
            self.send_event(Event::News);
        } else {
            // The next round is soon enough, so the thread need not be woken.
            self.events.push_without_waking(Event::News);
        }
    }
}

/// A store with the configured limits, for the process with this id.
pub fn empty_store(config: &Config, id: u32) -> Store {
    let limits = Limits {
        max_store_bytes: config.max_store_bytes,
        tombstone_ttl_ms: config.tombstone_ttl.as_millis() as u64,
    };
    Store::new(id, fastrand::u64(..), limits)
}

fn ready_timeout(config: &Config) -> ReadyTimeout {
    let timeout_ms = config.ready_timeout.as_millis() as u64;
    if config.is_ready_timeout_set {
        ReadyTimeout::Fixed(timeout_ms)
    } else {
        ReadyTimeout::Extensible(timeout_ms)
    }
}

fn members(config: &Config) -> Members<SocketAddr> {
    let mut members = Members::new(discovery(config));
    let uptime_ms = 0;
    for own in config.own_addresses() {
        members.add_own_address(own, uptime_ms);
    }
    members
}

fn discovery(config: &Config) -> Discovery<SocketAddr> {
    let kind_of = |host: &Host| match host.name.parse::<IpAddr>() {
        Ok(_) => NameKind::Literal,
        Err(_) => NameKind::Dns,
    };
    let names: Vec<NameKind> = config.service.iter().map(kind_of).collect();
    let ready_names: Vec<NameKind> = config.ready_service.iter().map(kind_of).collect();

    let environment = match config.pod_ip {
        Some(_) => Environment::Pod,
        None => Environment::Standalone,
    };
    let interval_ms = config.sync_interval.as_millis() as u64;
    let cache_ms = config.dns_cache_time.map(|time| time.as_millis() as u64);
    Discovery::new(&names, interval_ms, environment)
        .with_cache_time(cache_ms)
        .with_ready_names(&ready_names)
}

/// The wall clock. A time before 1970 counts as 1970.
pub fn wall_time() -> WallTime {
    clock::now().duration_since(UNIX_EPOCH).unwrap_or_default().into()
}

pub fn wall_ms() -> u64 {
    wall_time().ms
}
