//! The number of client connections, and its limits.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Accepted beyond the limit, so that a probe among them can be answered. The others wait.
pub const MAX_UNADMITTED: usize = 32;

/// Descriptors that clients never get: for peers in both directions, probes, look-ups and files.
const RESERVED_DESCRIPTORS: usize = 160;

/// This part of the limit is never used for kept connections, so that new ones get their turn.
const UNKEPT_PART: usize = 16;

/// Counts connections. Only the thread that accepts them adds to the counts.
pub struct Connections {
    /// `MAX_CONNECTIONS`, or what memory allows.
    configured: usize,
    /// The same, or less if descriptors are short.
    limit: AtomicUsize,
    open: Arc<AtomicUsize>,
    admitted: Arc<AtomicUsize>,
}

/// One connection in a count, until this is dropped.
pub struct Counted(Arc<AtomicUsize>);

impl Connections {
    pub fn new(limit: usize) -> Self {
        Self {
            configured: limit,
            limit: limit.into(),
            open: Arc::default(),
            admitted: Arc::default(),
        }
    }

    /// Raises the soft limit on descriptors, often 1024, as far as is needed and allowed.
    pub fn claim_descriptors(&self, in_use: usize) {
        let needed = (in_use + RESERVED_DESCRIPTORS + self.configured + MAX_UNADMITTED) as u64;
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        if current.is_some_and(|current| current < needed) {
            let current = Some(needed.min(maximum.unwrap_or(needed)));
            let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
        }
        self.follow_descriptors(in_use);
    }

    /// Adapts the limit to that on descriptors, which may change while the process runs. Returns how
    /// many connections may be open, admitted or not.
    pub fn follow_descriptors(&self, in_use: usize) -> usize {
        let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let unused = usize::try_from(allowed).unwrap_or(usize::MAX).saturating_sub(in_use);
        let for_clients = unused - RESERVED_DESCRIPTORS.min(unused / 2);
        let unadmitted = MAX_UNADMITTED.min(for_clients / 4);

        let limit = self.configured.min(for_clients - unadmitted).max(1);
        self.limit.store(limit, Relaxed);
        limit + unadmitted
    }

    /// How many connections are served at a time.
    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    pub fn is_limited_by_descriptors(&self) -> bool {
        self.limit() < self.configured
    }

    pub fn open(&self) -> usize {
        self.open.load(Relaxed)
    }

    pub fn admitted(&self) -> usize {
        self.admitted.load(Relaxed)
    }

    /// Whether there are so many that each has to close after its response.
    pub fn is_near_limit(&self) -> bool {
        let limit = self.limit();
        self.open() > limit - limit.div_ceil(UNKEPT_PART)
    }

    pub fn count_open(&self) -> Counted {
        Counted::in_count(&self.open)
    }

    /// Counts a connection as admitted, unless the limit is reached.
    pub fn admit(&self) -> Option<Counted> {
        (self.admitted() < self.limit()).then(|| Counted::in_count(&self.admitted))
    }
}

impl Counted {
    fn in_count(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Relaxed);
        Self(count.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}
