//! A builder for short histories of one key.

use crate::checker::{Broken, check};
use crate::history::{
    Contents, Exit, Fate, History, Kind, Micros, Operation, Outcome, PinnedKey, Process, ProcessId,
    Span,
};

/// The time from one step of a story to the next.
pub const STEP: Micros = 10_000;

/// One step after another, at nodes that were never restarted unless the story says so. Methods
/// such as [`Self::unknown`] and [`Self::version`] modify the latest request.
#[derive(Default)]
pub struct Story {
    pub history: History,
    pub time: Micros,
    pub contents: Vec<Contents>,
}

impl Story {
    pub fn request(mut self, node: usize, kind: Kind, value: Option<&str>) -> Self {
        let incarnation = self.incarnation(node);
        self.time += STEP;
        self.history.operations.push(Operation {
            node,
            incarnation,
            kind,
            key: "key".into(),
            known_version: None,
            value: value.map(str::to_owned),
            version: None,
            began: self.time,
            ended: self.time + 1_000,
            outcome: Outcome::Acknowledged,
        });
        self
    }

    fn incarnation(&self, node: usize) -> u32 {
        let of_node = self.history.processes.iter().filter(|process| process.id.node == node);
        1 + of_node.filter(|process| process.exit.is_some()).count() as u32
    }

    pub fn put(self, node: usize, value: &str) -> Self {
        self.request(node, Kind::Put, Some(value))
    }

    pub fn delete(self, node: usize) -> Self {
        self.request(node, Kind::Delete, None)
    }

    pub fn get(self, node: usize, value: Option<&str>) -> Self {
        self.request(node, Kind::Get, value)
    }

    pub fn last(&mut self) -> &mut Operation {
        self.history.operations.last_mut().expect("there is one")
    }

    pub fn unknown(mut self) -> Self {
        self.last().outcome = Outcome::Unknown("broken".into());
        self
    }

    pub fn refused(mut self) -> Self {
        self.last().outcome = Outcome::Refused("507".into());
        self
    }

    pub fn version(mut self, version: &str) -> Self {
        self.last().version = Some(version.into());
        self
    }

    /// Lets the last two operations overlap.
    pub fn together(mut self) -> Self {
        self.last().began -= STEP;
        self
    }

    pub fn exit(mut self, node: usize, fate: Fate) -> Self {
        self.time += STEP;
        let id = ProcessId { node, incarnation: self.incarnation(node) };
        let exit = Some(Exit { began: self.time, ended: self.time, fate });
        match self.history.processes.iter_mut().find(|process| process.id == id) {
            Some(process) => process.exit = exit,
            None => self.history.processes.push(Process { id, started: 0, ready: None, exit }),
        }
        self
    }

    pub fn kill(self, node: usize) -> Self {
        self.exit(node, Fate::Lost)
    }

    pub fn leave(self, node: usize) -> Self {
        self.exit(node, Fate::HandedOver(2))
    }

    pub fn start(mut self, node: usize) -> Self {
        self.time += STEP;
        let id = ProcessId { node, incarnation: self.incarnation(node) };
        let started = self.time;
        self.history.processes.push(Process { id, started, ready: None, exit: None });
        self
    }

    pub fn ready(mut self, node: usize) -> Self {
        self.time += STEP;
        let id = ProcessId { node, incarnation: self.incarnation(node) };
        let mut processes = self.history.processes.iter_mut();
        processes.find(|process| process.id == id).expect("it was started").ready = Some(self.time);
        self
    }

    pub fn all_have_it(mut self) -> Self {
        self.time += STEP;
        self.history.pinned_keys.push(PinnedKey { key: "key".into(), everywhere_since: self.time });
        self
    }

    pub fn disturbed(mut self, time: Micros) -> Self {
        self.history.disturbances.push(Span { from: self.time, until: self.time + time });
        self
    }

    pub fn knowing(mut self, version: &str) -> Self {
        self.last().known_version = Some(version.into());
        self
    }

    pub fn outcome(mut self, outcome: Outcome) -> Self {
        self.last().outcome = outcome;
        self
    }

    pub fn lasting(mut self, time: Micros) -> Self {
        self.last().ended = self.last().began + time;
        self.time += time;
        self
    }

    pub fn later(mut self, time: Micros) -> Self {
        self.time += time;
        self
    }

    pub fn has_at_end(mut self, node: usize, value: Option<&str>) -> Self {
        let values = value.map(|value| ("key".to_owned(), value.to_owned())).into_iter().collect();
        self.contents.push(Contents { node, read_at: self.time + STEP, values });
        self
    }

    pub fn findings(&self) -> Findings {
        let verdict = check(&self.history, &self.contents);
        Findings {
            violations: verdict.violations.iter().map(|violation| violation.kind).collect(),
            lost_within_promise: verdict.within_promise.len(),
        }
    }
}

pub fn story() -> Story {
    Story::default()
}

/// What the checker says of a story.
#[derive(PartialEq, Debug)]
pub struct Findings {
    pub violations: Vec<Broken>,
    pub lost_within_promise: usize,
}

pub const GOOD: Findings = Findings { violations: Vec::new(), lost_within_promise: 0 };
/// One write is lost, but no promise covered it.
pub const MAY_BE_LOST: Findings = Findings { violations: Vec::new(), lost_within_promise: 1 };

pub fn broken(kind: Broken) -> Findings {
    Findings { violations: vec![kind], lost_within_promise: 0 }
}
