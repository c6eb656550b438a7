//! The part of a node that the client threads share with the thread that runs the scenario.
//!
//! A node runs one process after another. The number of a process, counted from 1, is the node's
//! *incarnation*.

use crate::history::{End, Process, Recorder};
use crate::http;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// Where clients send their requests.
pub struct Target {
    /// The index of the node.
    pub index: usize,
    /// This address stays the same even if the node's address for peers changes.
    pub http: SocketAddr,
    pub incarnation: AtomicU32,
    /// Whether the node is expected to serve. Clients seldom ask one that is not.
    pub serves: AtomicBool,
    /// One for each incarnation.
    lives: Mutex<Vec<Life>>,
}

/// What happened to one process, and when.
#[derive(Clone, Copy)]
struct Life {
    started: Instant,
    first_seen_ready: Option<Instant>,
    asked_to_leave: Option<Instant>,
    end: Option<(Instant, End)>,
}

impl Target {
    pub fn new(index: usize, http: SocketAddr) -> Self {
        Self {
            index,
            http,
            incarnation: AtomicU32::new(0),
            serves: AtomicBool::new(false),
            lives: Mutex::default(),
        }
    }

    /// Asks `/readyz`, and records when a process first says yes.
    pub fn probe_ready(&self) -> bool {
        let incarnation = self.incarnation.load(Relaxed);
        let response = http::client(self.http).get("/readyz");
        let is_ready = response.is_ok_and(|response| response.status == 200);

        let is_same_process = incarnation == self.incarnation.load(Relaxed);
        if is_ready && is_same_process {
            if let Some(life) = self.lives().last_mut() {
                life.first_seen_ready.get_or_insert_with(Instant::now);
            }
        }
        is_ready
    }

    /// Whether a process runs that has said at some time that it is ready.
    pub fn was_ready(&self) -> bool {
        let lives = self.lives();
        lives.last().is_some_and(|life| life.first_seen_ready.is_some() && life.end.is_none())
    }

    /// How the latest process ended; `None` while it runs.
    pub fn end(&self) -> Option<End> {
        let (_, end) = self.lives().last()?.end?;
        Some(end)
    }

    pub fn record_start(&self) {
        let started = Instant::now();
        self.lives().push(Life {
            started,
            first_seen_ready: None,
            asked_to_leave: None,
            end: None,
        });
        self.incarnation.fetch_add(1, Relaxed);
    }

    pub fn record_request_to_leave(&self) {
        if let Some(life) = self.lives().last_mut() {
            life.asked_to_leave = Some(Instant::now());
        }
    }

    pub fn record_end(&self, end: End) {
        if let Some(life) = self.lives().last_mut() {
            life.end = Some((Instant::now(), end));
        }
    }

    /// The lives of all its processes, in the time of this history.
    pub fn processes(&self, recorder: &Recorder) -> Vec<Process> {
        let process = |(life, incarnation): (&Life, u32)| Process {
            id: (self.index, incarnation),
            started: recorder.at(life.started),
            ready: life.first_seen_ready.map(|ready| recorder.at(ready)),
            end: life.end.map(|(ended, end)| {
                (recorder.at(life.asked_to_leave.unwrap_or(ended)), recorder.at(ended), end)
            }),
        };
        self.lives().iter().zip(1..).map(process).collect()
    }

    fn lives(&self) -> MutexGuard<'_, Vec<Life>> {
        self.lives.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
