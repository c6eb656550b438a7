//! Counts client connections, and limits them by `MAX_CONNECTIONS`, memory and file descriptors.
//!
//! A connection is *open* once it has been accepted, and *admitted* once it may be served. The
//! limit applies to admitted connections. A few more may be open, and wait for admission.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// How many connections are accepted beyond the limit, so that a health probe among them can still
/// be answered.
pub const MAX_UNADMITTED: usize = 32;

/// Descriptors that clients never get. They are for peers, probes, DNS look-ups and files.
const RESERVED_DESCRIPTORS: usize = 160;

/// The last sixteenth of the limit counts as near it: see [`Connections::is_near_limit`].
const NEAR_LIMIT_DIVISOR: usize = 16;

/// The counts and their limit.
#[derive(Default)]
pub struct Connections {
    /// `MAX_CONNECTIONS`, or else what memory allows.
    wanted_limit: AtomicUsize,
    /// The descriptors that are taken apart from client connections.
    other_descriptors: AtomicUsize,
    /// `wanted_limit`, or less if descriptors are short.
    limit: AtomicUsize,
    open: Arc<AtomicUsize>,
    admitted: Arc<AtomicUsize>,
}

impl Connections {
    pub fn set_wanted_limit(&self, limit: usize) {
        self.wanted_limit.store(limit, Relaxed);
        self.raise_descriptor_limit();
    }

    pub fn set_other_descriptors(&self, count: usize) {
        self.other_descriptors.store(count, Relaxed);
        self.raise_descriptor_limit();
    }

    pub fn may_open_another(&self) -> bool {
        self.open_count() < self.fit_limit_to_descriptors()
    }

    /// Whether some open connections have no place.
    pub fn is_over_limit(&self) -> bool {
        self.open_count() > self.limit()
    }

    /// Counts a new connection as open.
    pub fn register_open(&self) -> Counted {
        Counted::add_to(&self.open)
    }

    /// Counts a connection as admitted, unless the limit is reached.
    pub fn admit(&self) -> Option<Counted> {
        let add_one = |count: usize| (count < self.limit()).then_some(count + 1);
        self.admitted.fetch_update(Relaxed, Relaxed, add_one).ok()?;
        Some(Counted { count: self.admitted.clone() })
    }

    pub fn open_count(&self) -> usize {
        self.open.load(Relaxed)
    }

    pub fn admitted_count(&self) -> usize {
        self.admitted.load(Relaxed)
    }

    /// How many connections may be admitted at a time.
    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    /// Whether so many connections are open that each has to close after its response, to give new
    /// ones their turn.
    pub fn is_near_limit(&self) -> bool {
        let limit = self.limit();
        self.open_count() > limit - limit.div_ceil(NEAR_LIMIT_DIVISOR)
    }

    pub fn is_limited_by_descriptors(&self) -> bool {
        self.limit() < self.wanted_limit.load(Relaxed)
    }

    /// Raises the process's soft limit on descriptors, often 1024, as far as is needed and allowed.
    fn raise_descriptor_limit(&self) {
        let for_others = self.other_descriptors.load(Relaxed) + RESERVED_DESCRIPTORS;
        let needed = (for_others + self.wanted_limit.load(Relaxed) + MAX_UNADMITTED) as u64;

        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        if current.is_some_and(|current| current < needed) {
            let raised = needed.min(maximum.unwrap_or(u64::MAX));
            let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum });
        }

        self.fit_limit_to_descriptors();
    }

    /// Fits the limit on connections to the limit on descriptors, which may change while the
    /// process runs. Returns how many connections may be open, whether admitted or not.
    fn fit_limit_to_descriptors(&self) -> usize {
        let in_use = self.other_descriptors.load(Relaxed);
        let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let unused = usize::try_from(allowed).unwrap_or(usize::MAX).saturating_sub(in_use);

        // With very few descriptors both reserves shrink, so that some are left for serving.
        let for_clients = unused - RESERVED_DESCRIPTORS.min(unused / 2);
        let unadmitted = MAX_UNADMITTED.min(for_clients / 4);

        let limit = self.wanted_limit.load(Relaxed).min(for_clients - unadmitted).max(1);
        self.limit.store(limit, Relaxed);
        limit + unadmitted
    }
}

/// Keeps one connection or request counted, until it is dropped.
pub struct Counted {
    count: Arc<AtomicUsize>,
}

impl Counted {
    pub fn add_to(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Relaxed);
        Self { count: count.clone() }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Relaxed);
    }
}
