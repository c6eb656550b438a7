//! What all clients of one cluster share: the nodes, the keys, and a way to send a request so that
//! it enters the history. Scenarios send their own requests through it too.

use super::ageing::Pool;
use crate::harness::http::{RequestError, Response};
use crate::history::{Kind, Operation, Outcome};
use crate::http;
use crate::recorder::Recorder;
use crate::target::Target;
use fastrand::Rng;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// How long a blocking query may take.
pub const WATCH_FOR: Duration = Duration::from_millis(1500);

/// The longest pause of a usual client between two requests.
pub(super) const MAX_PAUSE_MS: u64 = 12;

/// Clients favour this many of the latest keys when they read.
pub(super) const LATEST_KEYS: usize = 40;

/// How often a client draws another node because the drawn one is not expected to serve.
const MAX_REDRAWS: usize = 20;

/// Whether several nodes take writes to the same key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sharing {
    SomeSharedKeys,
    OneWriterAKey,
}

pub struct Clients {
    pub targets: Vec<Arc<Target>>,
    pub recorder: Recorder,
    /// The prefix of all keys.
    pub prefix: String,
    pub sharing: Sharing,
    /// The keys of the [`super::ageing`] clients.
    pub pool: Pool,
    /// The keys that clients read, the oldest first.
    keys: Mutex<Vec<String>>,
    values_made: AtomicU64,
    should_stop: AtomicBool,
}

impl Clients {
    pub(super) fn new(targets: Vec<Arc<Target>>, prefix: &str, sharing: Sharing) -> Self {
        Self {
            targets,
            recorder: Recorder::new(),
            prefix: prefix.into(),
            sharing,
            pool: Pool::default(),
            keys: Mutex::default(),
            values_made: AtomicU64::new(0),
            should_stop: AtomicBool::new(false),
        }
    }

    pub fn get(&self, target: &Target, key: &str) -> Operation {
        self.send(target, Kind::Get, key, None, None)
    }

    pub fn put(&self, target: &Target, key: &str, value: &str) -> Outcome {
        self.write(target, Kind::Put, key, value)
    }

    /// Sends one of the kinds of PUT that have no precondition.
    pub fn write(&self, target: &Target, kind: Kind, key: &str, value: &str) -> Outcome {
        self.send(target, kind, key, Some(value.to_owned()), None).outcome
    }

    pub fn delete(&self, target: &Target, key: &str) -> Operation {
        self.send(target, Kind::Delete, key, None, None)
    }

    /// Sends a request and records it. `known_version` makes it conditional.
    pub(super) fn send(
        &self,
        target: &Target,
        kind: Kind,
        key: &str,
        value: Option<String>,
        known_version: Option<String>,
    ) -> Operation {
        let incarnation = target.incarnation();
        let began = self.recorder.now();
        let result = request(target, kind, key, value.as_deref(), known_version.as_deref());
        let ended = self.recorder.now();

        let mut operation = Operation {
            node: target.index,
            incarnation,
            kind,
            key: key.to_owned(),
            known_version,
            value,
            version: None,
            began,
            ended,
            outcome: outcome_of(kind, &result),
        };
        if let Ok(response) = &result {
            add_findings(&mut operation, response);
        }

        // After a restart it is unknown which of the two processes has responded.
        let was_answered = !matches!(operation.outcome, Outcome::Refused(_) | Outcome::Unknown(_));
        if was_answered && target.incarnation() != incarnation {
            operation.kind = kind;
            operation.outcome = Outcome::Unknown("the node was started meanwhile".into());
        }

        self.recorder.record(operation.clone());
        operation
    }

    /// A value that was never written before.
    pub fn unique_value(&self) -> String {
        format!("v{}", self.values_made.fetch_add(1, Relaxed))
    }

    /// A key that was never used before, with a label for people who read the history.
    pub fn unique_key(&self, label: &str) -> String {
        format!("{}-{label}-{}", self.prefix, self.recorder.now())
    }

    /// The keys that clients read, the oldest first.
    pub fn keys(&self) -> Vec<String> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Adds a key to those that clients read.
    pub fn register_key(&self, key: &str) {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner).push(key.to_owned());
    }

    /// A random node, rarely one that is not expected to serve.
    pub(super) fn any_target(&self, random: &mut Rng) -> &Target {
        let mut redraws = 0;
        loop {
            let target = &self.targets[random.usize(..self.targets.len())];
            if target.serves() || redraws == MAX_REDRAWS || rarely(random) {
                return target;
            }
            redraws += 1;
        }
    }

    pub(super) fn should_stop(&self) -> bool {
        self.should_stop.load(Relaxed)
    }

    pub(super) fn ask_to_stop(&self) {
        self.should_stop.store(true, Relaxed);
    }
}

/// True about one time in fifty.
fn rarely(random: &mut Rng) -> bool {
    random.u8(..) < 5
}

fn request(
    target: &Target,
    kind: Kind,
    key: &str,
    value: Option<&str>,
    known_version: Option<&str>,
) -> Result<Response, RequestError> {
    let (method, query) = match kind {
        Kind::Get => ("GET", String::new()),
        Kind::Watch => ("GET", format!("?wait={}ms", WATCH_FOR.as_millis())),
        Kind::Delete | Kind::DeleteAbsent => ("DELETE", String::new()),
        Kind::Put | Kind::PutIf => ("PUT", String::new()),
        Kind::PutHeld(pods) => ("PUT", format!("?replicas={pods}&wait=1s")),
        Kind::PutReady => ("PUT", "?replicas=ready".into()),
        Kind::PutFor(ms) => ("PUT", format!("?ttl={ms}ms")),
    };

    let header = if kind == Kind::PutIf { "If-Match" } else { "If-None-Match" };
    let etag = known_version.map(|version| format!("\"{version}\""));
    let condition = etag.as_deref().map(|etag| (header, etag));

    let path = format!("/map/{key}{query}");
    let body = value.unwrap_or_default().as_bytes();
    http::client(target.http).request(method, &path, condition.as_slice(), body)
}

fn outcome_of(kind: Kind, result: &Result<Response, RequestError>) -> Outcome {
    let status = match result {
        Ok(response) => response.status,
        Err(RequestError::Unsent(error)) => return Outcome::Refused(error.to_string()),
        Err(RequestError::Unanswered(error)) => return Outcome::Unknown(error.to_string()),
    };

    if kind.is_read() {
        return match status {
            200 | 404 => Outcome::Acknowledged,
            304 => Outcome::Unchanged,
            _ => Outcome::Refused(status.to_string()),
        };
    }
    match status {
        200..300 => Outcome::Acknowledged,
        404 if kind == Kind::Delete => Outcome::Acknowledged,
        412 => Outcome::Changed,
        // The value is written, but too few other nodes have confirmed it.
        504 => Outcome::Unknown(status.to_string()),
        _ => Outcome::Refused(status.to_string()),
    }
}

/// Adds what a response says about the key.
fn add_findings(operation: &mut Operation, response: &Response) {
    operation.version = response.header("ETag").map(|etag| etag.trim_matches('"').to_owned());

    if operation.kind.is_read() && response.status == 200 {
        operation.value = Some(String::from_utf8_lossy(&response.body).into_owned());
    }
    if operation.kind == Kind::Delete && response.status == 404 {
        operation.kind = Kind::DeleteAbsent;
    }
}
