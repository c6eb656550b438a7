//! The sessions that wait for memory to read a long head or body.
//!
//! While any of them waits, clients that hold such memory but send too slowly lose it.

use crate::api::Response;
use crate::http::parked::Parked;
use crate::http::request_memory::Need;
use crate::http::session::{Session, SessionPool};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The least time between two searches for slow clients.
const EVICTION_INTERVAL: Duration = Duration::from_millis(50);

pub struct MemoryQueue {
    /// Oldest first.
    waiters: VecDeque<Waiter>,
    last_eviction: Instant,
}

struct Waiter {
    session: Box<Session>,
    need: Need,
}

impl MemoryQueue {
    pub fn new() -> Self {
        Self { waiters: VecDeque::new(), last_eviction: Instant::now() }
    }

    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    pub fn push(&mut self, session: Box<Session>, need: Need) {
        self.waiters.push_back(Waiter { session, need });
    }

    /// Runs the sessions whose memory is free now, oldest first. Refuses those whose time is up.
    pub fn grant_memory(&mut self, pool: &SessionPool, parked: &mut Parked) {
        if self.waiters.is_empty() {
            return;
        }

        if self.last_eviction.elapsed() >= EVICTION_INTERVAL {
            self.last_eviction = Instant::now();
            self.evict_slow_clients(pool, parked);
        }

        let now = Instant::now();
        for Waiter { mut session, need } in std::mem::take(&mut self.waiters) {
            if session.reserve(need).is_ok() {
                pool.run(session);
            } else if now > session.connection.input.deadline {
                let reason = "too many long requests are being read: try again later";
                session.refuse(Response::problem(503, reason));
                pool.run(session);
            } else {
                self.push(session, need);
            }
        }
    }

    /// Takes the memory from slow clients until the smallest waiting request has enough, and runs
    /// that request. Among equally small requests the newest is chosen: the older ones are likely
    /// to have come with the slow clients, and to be just as slow.
    fn evict_slow_clients(&mut self, pool: &SessionPool, parked: &mut Parked) {
        let newest_first = self.waiters.iter_mut().enumerate().rev();
        let Some((index, smallest)) = newest_first.min_by_key(|(_, waiter)| waiter.need.in_all)
        else {
            return;
        };

        while smallest.session.reserve(smallest.need).is_err() {
            let Some(mut slowest) = parked.remove_slowest() else { return };
            let reason = "the request came too slowly while others were waiting";
            slowest.refuse(Response::problem(408, reason));
            pool.run(slowest);
        }

        if let Some(waiter) = self.waiters.remove(index) {
            pool.run(waiter.session);
        }
    }
}
