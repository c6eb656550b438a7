//! What clients requested, and what became of it, as it happened.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Write a value.
    Put,
    /// Write a value, and acknowledge it once this many other pods have it.
    PutHeld(usize),
    /// Write a value with a TTL in milliseconds.
    PutFor(u64),
    /// Write a value if the key still has the known version.
    PutIf,
    /// Delete a value.
    Delete,
    /// Read a value; also a deletion that found none.
    Get,
    /// A blocking query: read a value once it has another version than the known one.
    Watch,
}

impl Kind {
    pub fn is_read(self) -> bool {
        matches!(self, Self::Get | Self::Watch)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It was executed.
    Acknowledged,
    /// It was not executed, and never will be.
    Refused(String),
    /// It may have been executed, or may still be.
    Unknown(String),
    /// A precondition did not hold: the key had another version than the known one.
    Changed,
    /// A blocking query was over before the key had another version than the known one.
    Unchanged,
}

/// One request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Operation {
    /// The index of the node.
    pub node: usize,
    /// The number of its process, counted from 1.
    pub incarnation: u32,
    pub kind: Kind,
    /// The key.
    pub key: String,
    /// The version that the client knew and sent with the request.
    pub known: Option<String>,
    /// The value that was written or read.
    pub value: Option<String>,
    /// The version that the node reported.
    pub version: Option<String>,
    /// Microseconds since the history began.
    pub began: u64,
    /// The same.
    pub ended: u64,
    /// What became of it.
    pub outcome: Outcome,
}

impl Operation {
    /// The process that answered it.
    pub fn process(&self) -> ProcessId {
        (self.node, self.incarnation)
    }

    pub fn is_acknowledged(&self) -> bool {
        self.outcome == Outcome::Acknowledged
    }
}

impl std::fmt::Display for Operation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { node, incarnation, kind, key, .. } = self;
        let value = self.value.as_deref().unwrap_or("nothing");
        let version = self.version.as_deref().unwrap_or("no version");
        let began = self.began as f64 / 1e6;
        let ended = self.ended as f64 / 1e6;
        write!(
            f,
            "{began:.6}..{ended:.6} s: node {node} (process {incarnation}): {kind:?} {key}: {value} ({version}): {:?}",
            self.outcome
        )?;
        self.known.iter().try_for_each(|known| write!(f, ", known was {known}"))
    }
}

/// A node, and the number of its process.
pub type ProcessId = (usize, u32);

/// How a process ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// It was killed, or left with a warning that something is not handed over.
    Lost,
    /// It left and said that this many others have everything, or more.
    HandedOver(usize),
}

/// The life of a process, in microseconds since the history began.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    pub id: ProcessId,
    /// 0 if it is older than the history.
    pub started: u64,
    /// When it was first seen to be ready.
    pub ready: Option<u64>,
    /// When its end began, when it was over, and how it ended.
    pub end: Option<(u64, u64, End)>,
}

/// How nodes lost touch with the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Departure {
    /// Their links were cut, and they went on serving.
    CutOff,
    /// By SIGSTOP.
    Halted,
    /// By SIGKILL.
    Killed,
    /// By SIGTERM, and they said that peers have everything.
    Drained,
}

/// A time in which nodes kept their maps but could not reach the others, in microseconds since the
/// history began.
#[derive(Clone, Debug)]
pub struct Absence {
    /// One node, or several that stayed in touch with one another.
    pub nodes: Vec<usize>,
    pub departure: Departure,
    /// From then on nothing reached them.
    pub left: u64,
    /// From then on they could reach the others again.
    pub returned: u64,
    /// By then they had done so.
    pub rejoined: u64,
}

impl Absence {
    /// Whether one of the nodes answered this request while it was absent.
    pub fn has_served(&self, operation: &Operation) -> bool {
        self.nodes.contains(&operation.node)
            && (self.left..=self.rejoined).contains(&operation.began)
    }
}

impl std::fmt::Display for Absence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { nodes, departure, .. } = self;
        let [left, returned, rejoined] =
            [self.left, self.returned, self.rejoined].map(|time| time as f64 / 1e6);
        write!(
            f,
            "{left:.3}..{returned:.3} s: {nodes:?} {departure:?}, rejoined by {rejoined:.3} s"
        )
    }
}

/// Everything that happened in a scenario.
#[derive(Clone, Default)]
pub struct History {
    /// The time of day at its beginning, to compare it with logs.
    pub began: Option<SystemTime>,
    /// In no particular order.
    pub operations: Vec<Operation>,
    /// The processes that did not live from before the beginning until after the end.
    pub processes: Vec<Process>,
    /// Keys that are written once and never deleted, and when every node had them.
    pub known: Vec<(String, u64)>,
    /// When the network or a process was halted or disturbed, so that writes spread more slowly.
    pub disturbed: Vec<(u64, u64)>,
    /// For how many microseconds a tombstone is kept, if that is less than a scenario takes.
    pub tombstone_ttl: Option<u64>,
    /// When nodes may have missed deletions.
    pub absences: Vec<Absence>,
    /// Whether clocks jump: what a node writes right after such a jump, before it has learned of
    /// other clocks, expires too early or too late.
    pub clocks_jump: bool,
    /// Whether a process restores what its predecessor had saved.
    pub has_snapshots: bool,
    /// For how long a new process has to wait for DNS to list it, if that is longer than `READY_TIMEOUT`.
    pub dns_wait: u64,
}

/// What a node has at the end.
#[derive(Clone, Default)]
pub struct Contents {
    /// The index of the node.
    pub node: usize,
    /// When this was read.
    pub at: u64,
    /// The keys that have a value.
    pub values: BTreeMap<String, String>,
}

/// A history that several threads append to.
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

    /// Microseconds since it began.
    pub fn now(&self) -> u64 {
        self.at(Instant::now())
    }

    /// Microseconds from its beginning to this moment; 0 if it is earlier.
    pub fn at(&self, moment: Instant) -> u64 {
        moment.saturating_duration_since(self.began).as_micros() as u64
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a finished request.
    pub fn add(&self, operation: Operation) {
        self.history().operations.push(operation);
    }

    /// Records that every node has a key.
    pub fn known_by_all(&self, key: &str) {
        let at = self.now();
        self.history().known.push((key.to_owned(), at));
    }

    /// Records that something was out of order from then until now.
    pub fn disturbed_since(&self, from: Instant) {
        let span = (self.at(from), self.now());
        self.history().disturbed.push(span);
    }

    /// Records an absence that is over.
    pub fn absent(&self, absence: Absence) {
        self.history().absences.push(absence);
    }

    /// Records that new processes must outwait a DNS cache.
    pub fn waits_for_dns(&self, time: Duration) {
        self.history().dns_wait = time.as_micros() as u64;
    }

    /// Records that clocks jump.
    pub fn clocks_jump(&self) {
        self.history().clocks_jump = true;
    }

    /// The keys that every node has.
    pub fn known(&self) -> Vec<String> {
        self.history().known.iter().map(|(key, _)| key.clone()).collect()
    }

    /// The history so far, without the lives of the processes.
    pub fn snapshot(&self) -> History {
        self.history().clone()
    }

    /// How many operations there are, and how many of them are acknowledged writes.
    pub fn counts(&self) -> (usize, usize) {
        let history = self.history();
        let writes = history.operations.iter();
        let writes = writes.filter(|one| !one.kind.is_read() && one.is_acknowledged()).count();
        (history.operations.len(), writes)
    }
}
