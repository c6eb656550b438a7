//! A queue that carries events from any thread to one consumer.
//!
//! `std::sync::mpsc` would spin and yield under contention.

use super::mutex::lock;
use std::sync::{Mutex, OnceLock};
use std::thread::Thread;
use std::time::Duration;

pub struct EventQueue<T> {
    events: Mutex<Vec<T>>,
    /// The thread to wake for an event. Unknown until it first asks for events.
    consumer: OnceLock<Thread>,
}

impl<T> EventQueue<T> {
    pub const fn new() -> Self {
        Self { events: Mutex::new(Vec::new()), consumer: OnceLock::new() }
    }

    /// Adds an event, and wakes the consumer.
    pub fn push(&self, event: T) {
        self.push_without_waking(event);

        // Unlike a condition variable, unparking needs no system call while the consumer is awake.
        if let Some(consumer) = self.consumer.get() {
            consumer.unpark();
        }
    }

    /// Adds an event that can wait until the consumer wakes for another reason.
    pub fn push_without_waking(&self, event: T) {
        lock(&self.events).push(event);
    }

    /// Moves all events to `batch`, waiting up to `timeout` for the first. May return early with
    /// none.
    pub fn receive_into(&self, batch: &mut Vec<T>, timeout: Duration) {
        self.consumer.get_or_init(std::thread::current);
        if lock(&self.events).is_empty() {
            std::thread::park_timeout(timeout);
        }

        batch.append(&mut lock(&self.events));
    }
}
