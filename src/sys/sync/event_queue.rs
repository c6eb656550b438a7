//! A queue of events that any thread may add to or empty, and for which one thread waits.
//!
//! `std::sync::mpsc` would spin and yield under contention.

use super::mutex::lock;
use std::sync::{Mutex, OnceLock};
use std::thread::Thread;
use std::time::Duration;

pub struct EventQueue<T> {
    queue: Mutex<Queue<T>>,
    /// Unknown until it first waits.
    waiter: OnceLock<Thread>,
}

struct Queue<T> {
    events: Vec<T>,
    /// Stays set if another thread takes the event that has woken the waiter.
    is_woken: bool,
}

impl<T> EventQueue<T> {
    pub const fn new() -> Self {
        let queue = Queue { events: Vec::new(), is_woken: false };
        Self { queue: Mutex::new(queue), waiter: OnceLock::new() }
    }

    /// Adds an event, and wakes the waiter.
    pub fn push(&self, event: T) {
        let mut queue = lock(&self.queue);
        queue.events.push(event);
        queue.is_woken = true;
        drop(queue);

        // Unlike a condition variable, unparking needs no system call while the waiter is awake.
        if let Some(waiter) = self.waiter.get() {
            waiter.unpark();
        }
    }

    /// Adds an event that can wait until the queue is emptied for another reason.
    pub fn push_without_waking(&self, event: T) {
        lock(&self.queue).events.push(event);
    }

    pub fn take(&self) -> Vec<T> {
        std::mem::take(&mut lock(&self.queue).events)
    }

    /// Waits up to `timeout` for an event. May return early.
    pub fn wait(&self, timeout: Duration) {
        self.waiter.get_or_init(std::thread::current);

        let queue = lock(&self.queue);
        let is_quiet = queue.events.is_empty() && !queue.is_woken;
        drop(queue);
        if is_quiet {
            std::thread::park_timeout(timeout);
        }
        lock(&self.queue).is_woken = false;
    }
}
