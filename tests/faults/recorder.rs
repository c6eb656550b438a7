//! Collects the history of a scenario from several threads.

use crate::history::{Absence, History, Micros, Operation, PinnedKey, Span};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

pub struct Recorder {
    began: Instant,
    history: Mutex<History>,
}

impl Recorder {
    /// An empty history that begins now.
    pub fn new() -> Self {
        let history = History { began: Some(SystemTime::now()), ..History::default() };
        Self { began: Instant::now(), history: Mutex::new(history) }
    }

    pub fn now(&self) -> Micros {
        self.at(Instant::now())
    }

    /// A moment in the time of the history; 0 if it is before the beginning.
    pub fn at(&self, moment: Instant) -> Micros {
        moment.saturating_duration_since(self.began).as_micros() as Micros
    }

    /// Records a finished request.
    pub fn record(&self, operation: Operation) {
        self.history().operations.push(operation);
    }

    /// Records that every node now has a key that will never change.
    pub fn record_pinned_key(&self, key: &str) {
        let pinned = PinnedKey { key: key.to_owned(), everywhere_since: self.now() };
        self.history().pinned_keys.push(pinned);
    }

    /// Records that something was out of order from then until now.
    pub fn record_disturbance_since(&self, from: Instant) {
        let span = Span { from: self.at(from), until: self.now() };
        self.history().disturbances.push(span);
    }

    /// Records an absence that is over.
    pub fn record_absence(&self, absence: Absence) {
        self.history().absences.push(absence);
    }

    /// Records that DNS may take this long to list a new process.
    pub fn record_dns_wait(&self, time: Duration) {
        self.history().dns_wait = time.as_micros() as Micros;
    }

    pub fn record_that_clocks_jump(&self) {
        self.history().clocks_jump = true;
    }

    pub fn pinned_keys(&self) -> Vec<String> {
        self.history().pinned_keys.iter().map(|pinned| pinned.key.clone()).collect()
    }

    /// The history so far, without the lives of the processes.
    pub fn snapshot(&self) -> History {
        self.history().clone()
    }

    /// The number of operations so far.
    pub fn operations(&self) -> usize {
        self.history().operations.len()
    }

    pub fn acknowledged_writes(&self) -> usize {
        let history = self.history();
        let writes = history.operations.iter().filter(|operation| !operation.kind.is_read());
        writes.filter(|write| write.is_acknowledged()).count()
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
