//! The part of a node that the client threads share with the thread that runs the scenario.
//!
//! A node runs one process after another. The number of a process, counted from 1, is the node's
//! *incarnation*.

use crate::history::{Exit, Fate, Process, ProcessId};
use crate::http;
use crate::recorder::Recorder;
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
    incarnation: AtomicU32,
    serves: AtomicBool,
    /// One for each incarnation.
    lives: Mutex<Vec<Life>>,
}

/// What happened to one process, and when.
#[derive(Clone, Copy)]
struct Life {
    started: Instant,
    first_seen_ready: Option<Instant>,
    asked_to_leave: Option<Instant>,
    end: Option<(Instant, Fate)>,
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

    pub fn incarnation(&self) -> u32 {
        self.incarnation.load(Relaxed)
    }

    /// Whether the node is expected to serve. Clients seldom ask one that is not.
    pub fn serves(&self) -> bool {
        self.serves.load(Relaxed)
    }

    pub fn set_serves(&self, serves: bool) {
        self.serves.store(serves, Relaxed);
    }

    /// Asks `/readyz`, and records when a process first says yes.
    pub fn probe_ready(&self) -> bool {
        let incarnation = self.incarnation();
        let response = http::client(self.http).get("/readyz");
        let is_ready = response.is_ok_and(|response| response.status == 200);

        let is_same_process = incarnation == self.incarnation();
        if is_ready
            && is_same_process
            && let Some(life) = self.lives().last_mut()
        {
            life.first_seen_ready.get_or_insert_with(Instant::now);
        }
        is_ready
    }

    /// Whether a process runs that has said at some time that it is ready.
    pub fn was_ready(&self) -> bool {
        let lives = self.lives();
        lives.last().is_some_and(|life| life.first_seen_ready.is_some() && life.end.is_none())
    }

    /// What became of the map of the latest process; `None` while it runs.
    pub fn fate(&self) -> Option<Fate> {
        let (_, fate) = self.lives().last()?.end?;
        Some(fate)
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

    /// Only the first call for a process counts, since one that is frozen for good has ended then.
    pub fn record_end(&self, fate: Fate) {
        if let Some(life) = self.lives().last_mut() {
            life.end.get_or_insert((Instant::now(), fate));
        }
    }

    /// The lives of all its processes, in the time of this history.
    pub fn processes(&self, recorder: &Recorder) -> Vec<Process> {
        let process = |(life, incarnation): (&Life, u32)| Process {
            id: ProcessId { node: self.index, incarnation },
            started: recorder.at(life.started),
            ready: life.first_seen_ready.map(|ready| recorder.at(ready)),
            exit: life.end.map(|(ended, fate)| Exit {
                began: recorder.at(life.asked_to_leave.unwrap_or(ended)),
                ended: recorder.at(ended),
                fate,
            }),
        };
        self.lives().iter().zip(1..).map(process).collect()
    }

    fn lives(&self) -> MutexGuard<'_, Vec<Life>> {
        self.lives.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
