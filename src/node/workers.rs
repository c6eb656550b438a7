//! How any thread wakes the workers, the threads that serve HTTP.
//!
//! A wake-up carries no message. The worker looks at all its waiting requests again.

use crate::config::MAX_HTTP_THREADS;
use crate::sys::poller::Poller;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

#[derive(Default)]
pub struct Workers {
    pollers: OnceLock<Vec<Arc<Poller>>>,
    /// For each worker, whether one of its requests waits for a change of the map or for replicas.
    /// A worker looks at the store once more after setting this, so it misses nothing.
    has_watchers: [AtomicBool; MAX_HTTP_THREADS],
}

impl Workers {
    pub fn register(&self, pollers: Vec<Arc<Poller>>) {
        let _ = self.pollers.set(pollers);
    }

    pub fn set_has_watchers(&self, worker: usize, has_watchers: bool) {
        self.has_watchers[worker].store(has_watchers, SeqCst);
    }

    pub fn have_watchers(&self) -> bool {
        self.has_watchers.iter().any(|has_watchers| has_watchers.load(SeqCst))
    }

    pub fn wake_watchers(&self) {
        for (poller, has_watchers) in self.pollers().zip(&self.has_watchers) {
            if has_watchers.load(SeqCst) {
                poller.wake();
            }
        }
    }

    pub fn wake_all(&self) {
        self.pollers().for_each(|poller| poller.wake());
    }

    fn pollers(&self) -> impl Iterator<Item = &Arc<Poller>> {
        self.pollers.get().into_iter().flatten()
    }
}
