//! Remembers incidents: problems that leave no state behind to inspect, such as a refused write.
//!
//! The code that sees an incident notes it here, and `/problems` lists it until it expires.

use crate::api::problems::ProblemKind;
use crate::sys::sync::lock;
use std::sync::Mutex;

/// How long a single event stays a problem: long enough for any scrape to see it.
pub const INCIDENT_LASTS_MS: u64 = 60_000;

/// The latest incident of each kind. All times are the node's uptime.
#[derive(Default)]
pub struct Incidents {
    by_kind: Mutex<[Incident; ProblemKind::ALL.len()]>,
}

#[derive(Default)]
struct Incident {
    description: String,
    until_ms: u64,
}

impl Incidents {
    /// Notes an incident that counts as a problem until `until_ms`, or until it is withdrawn.
    pub fn note(&self, kind: ProblemKind, description: String, until_ms: u64) {
        lock(&self.by_kind)[kind as usize] = Incident { description, until_ms };
    }

    pub fn withdraw(&self, kind: ProblemKind) {
        lock(&self.by_kind)[kind as usize] = Incident::default();
    }

    /// The description of the latest incident of this kind, unless it has expired.
    pub fn current(&self, kind: ProblemKind, uptime_ms: u64) -> Option<String> {
        let incident = &lock(&self.by_kind)[kind as usize];
        (uptime_ms < incident.until_ms).then(|| incident.description.clone())
    }
}
