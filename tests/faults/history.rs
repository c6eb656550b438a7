//! Everything that happened in a scenario, as data for the checker: what clients requested and got,
//! when processes started and ended, and when the network was out of order.

use std::collections::BTreeMap;
use std::fmt;
use std::time::SystemTime;

/// Microseconds: a duration, or a moment counted from the beginning of the history.
pub type Micros = u64;

#[derive(Clone, Default)]
pub struct History {
    /// The time of day at its beginning, to compare it with logs.
    pub began: Option<SystemTime>,
    /// In no particular order.
    pub operations: Vec<Operation>,
    /// A process that is not listed lived from before the beginning until after the end.
    pub processes: Vec<Process>,
    pub pinned_keys: Vec<PinnedKey>,
    /// When the network or a process was out of order, so that writes spread slowly or not at all.
    pub disturbances: Vec<Span>,
    /// When nodes may have missed deletions.
    pub absences: Vec<Absence>,
    /// How long a tombstone is kept, if that is less than the scenario takes.
    pub tombstone_ttl: Option<Micros>,
    /// Whether clocks jump. What a node writes right after a jump, before it has learned of other
    /// clocks, expires too early or too late.
    pub clocks_jump: bool,
    /// How long it takes at most until a write is saved, if processes restore what was saved.
    pub saved_after: Option<Micros>,
    /// How long DNS may take to list a new process, if that is longer than `READY_TIMEOUT`.
    pub dns_wait: Micros,
}

/// One request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Operation {
    /// The index of the node.
    pub node: usize,
    /// The number of the node's process, counted from 1.
    pub incarnation: u32,
    pub kind: Kind,
    pub key: String,
    /// The version that the client sent as a condition.
    pub known_version: Option<String>,
    /// The value that was written or read.
    pub value: Option<String>,
    /// The version that the node reported. Versions compare as strings.
    pub version: Option<String>,
    pub began: Micros,
    pub ended: Micros,
    pub outcome: Outcome,
}

impl Operation {
    /// The process that answered it.
    pub fn process(&self) -> ProcessId {
        ProcessId { node: self.node, incarnation: self.incarnation }
    }

    pub fn is_acknowledged(&self) -> bool {
        self.outcome == Outcome::Acknowledged
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, incarnation, kind, key, outcome, .. } = self;
        let value = self.value.as_deref().unwrap_or("nothing");
        let version = self.version.as_deref().unwrap_or("no version");

        write!(f, "{:.6}..{:.6} s: ", seconds(self.began), seconds(self.ended))?;
        write!(f, "node {node} (process {incarnation}): ")?;
        write!(f, "{kind:?} {key}: {value:.80} ({version}): {outcome:?}")?;
        if let Some(known_version) = &self.known_version {
            write!(f, ", known was {known_version}")?;
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Put,
    /// A write that is acknowledged once this many other pods have it.
    PutHeld(usize),
    /// A write that is acknowledged once all ready pods have it.
    PutReady,
    /// A write with a TTL in milliseconds.
    PutFor(u64),
    /// A write on condition that the key still has the known version.
    PutIf,
    Delete,
    /// A deletion that found no value. It has read that the key is absent, and may have left a
    /// tombstone.
    DeleteAbsent,
    Get,
    /// A blocking query: a read that waits for another version than the known one.
    Watch,
}

impl Kind {
    pub fn is_read(self) -> bool {
        matches!(self, Self::Get | Self::Watch | Self::DeleteAbsent)
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The request was executed.
    Acknowledged,
    /// The request was not executed, and never will be.
    Refused(String),
    /// The request may have been executed, or may still be.
    Unknown(String),
    /// A conditional write found another version than the known one.
    Changed,
    /// A blocking query timed out with the key still at the known version.
    Unchanged,
}

/// The life of a process.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    pub id: ProcessId,
    /// 0 if it is older than the history.
    pub started: Micros,
    /// When it was first seen to be ready.
    pub ready: Option<Micros>,
    pub exit: Option<Exit>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ProcessId {
    pub node: usize,
    pub incarnation: u32,
}

#[derive(Clone, Copy, Debug)]
pub struct Exit {
    /// When the process was asked to leave; the same as `ended` if it was not.
    pub began: Micros,
    pub ended: Micros,
    pub fate: Fate,
}

/// What became of the map of a process that has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// The process was killed, or left with a warning that something is not handed over.
    Lost,
    /// The process left and said that at least this many others have everything.
    HandedOver(usize),
}

/// A key that is written once and never deleted.
#[derive(Clone)]
pub struct PinnedKey {
    pub key: String,
    /// When every running node had it.
    pub everywhere_since: Micros,
}

#[derive(Clone, Copy)]
pub struct Span {
    pub from: Micros,
    pub until: Micros,
}

/// A time in which nodes kept their maps but could not reach the others.
#[derive(Clone, Debug)]
pub struct Absence {
    /// One node, or several that stayed in touch with one another.
    pub nodes: Vec<usize>,
    pub departure: Departure,
    /// From then on nothing reached them.
    pub left: Micros,
    /// From then on they could reach the others again.
    pub returned: Micros,
    /// By then they had reached the others.
    pub rejoined: Micros,
}

impl Absence {
    /// Whether one of the nodes answered this request while it was absent.
    pub fn has_served(&self, operation: &Operation) -> bool {
        self.nodes.contains(&operation.node)
            && (self.left..=self.rejoined).contains(&operation.began)
    }
}

impl fmt::Display for Absence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, departure, .. } = self;
        write!(f, "{:.3}..{:.3} s: ", seconds(self.left), seconds(self.returned))?;
        write!(f, "{nodes:?} {departure:?}, rejoined by {:.3} s", seconds(self.rejoined))
    }
}

/// How nodes lost touch with the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Departure {
    /// Their links were cut, and they went on serving.
    CutOff,
    /// By SIGSTOP.
    Frozen,
    /// By SIGKILL.
    Killed,
    /// By SIGTERM, and they said that peers have everything.
    Drained,
}

/// What a node has at the end.
#[derive(Clone, Default)]
pub struct Contents {
    /// The index of the node.
    pub node: usize,
    pub read_at: Micros,
    /// The keys that have a value.
    pub values: BTreeMap<String, String>,
}

fn seconds(time: Micros) -> f64 {
    time as f64 / 1e6
}
