//! What a scenario is, and what it can do while it runs.

use crate::cluster::Cluster;
use crate::history::{Absence, Departure, Outcome};
use crate::http;
use crate::load::{Clients, Followers, Load};
use crate::setup::Setup;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a fault lasts that has no duration of its own.
pub const FAULT_TIME: Duration = Duration::from_secs(2);

/// A node calls a peer that has failed again within this time.
const REJOIN_TIME: Duration = Duration::from_secs(5);

/// One fault, or several that belong together.
#[derive(Clone, Copy)]
pub struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// A description in one line.
    pub about: &'static str,
    pub setup: Setup,
    pub cause_fault: CauseFault,
}

pub type CauseFault = fn(&mut Run) -> Result<Proof, Unfinished>;

/// A text for the report, which shows that a fault really happened.
pub type Proof = String;

/// Why a scenario did not complete.
pub enum Unfinished {
    Failed(String),
    /// This machine cannot cause the fault.
    Impossible(String),
}

impl From<String> for Unfinished {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

/// A scenario with the usual setup.
pub const fn scenario(
    name: &'static str,
    about: &'static str,
    cause_fault: CauseFault,
) -> Scenario {
    Scenario { name, about, setup: Setup::Usual, cause_fault }
}

impl Scenario {
    pub const fn with(self, setup: Setup) -> Self {
        Self { setup, ..self }
    }
}

/// `Ok` if the condition holds.
pub fn ensure(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise()) }
}

/// A running scenario.
pub struct Run<'a> {
    pub cluster: &'a mut Cluster,
    pub load: Load,
    /// Clients of the nodes' feeds. A scenario ends them if feeds are not to be checked.
    pub followers: Option<Followers>,
    /// The source of all the scenario's randomness.
    pub random: fastrand::Rng,
}

impl Run<'_> {
    pub fn clients(&self) -> Arc<Clients> {
        self.load.clients.clone()
    }

    /// Lets the fault last for [`FAULT_TIME`].
    pub fn endure(&self) -> Result<(), String> {
        self.cluster.endure(FAULT_TIME)
    }

    /// Lets things go on for a random number of milliseconds in this range.
    pub fn pause_ms(&mut self, range: impl std::ops::RangeBounds<u64>) -> Result<(), String> {
        self.cluster.endure(Duration::from_millis(self.random.u64(range)))
    }

    /// Runs `act`, and tells the checker that writes may have spread slowly or not at all
    /// meanwhile.
    pub fn disturbed<T>(&mut self, act: impl FnOnce(&mut Self) -> T) -> T {
        let began = Instant::now();
        let result = act(self);
        self.record_disturbance_since(began);
        result
    }

    pub fn record_disturbance_since(&self, began: Instant) {
        self.load.clients.recorder.record_disturbance_since(began);
    }

    /// Records that these nodes could reach one another, but no other node, from `left` until now.
    pub fn record_absence(&self, nodes: &[usize], departure: Departure, left: Instant) {
        let recorder = &self.load.clients.recorder;
        recorder.record_absence(Absence {
            nodes: nodes.to_vec(),
            departure,
            left: recorder.at(left),
            returned: recorder.now(),
            rejoined: recorder.at(Instant::now() + REJOIN_TIME),
        });
    }

    /// Writes at one node, waits until another has the value, and returns how long that took.
    pub fn time_to_spread(
        &mut self,
        from: usize,
        to: usize,
        limit: Duration,
    ) -> Result<Duration, String> {
        let clients = self.clients();
        let key = clients.unique_key("spread");
        let written = clients.put(&self.cluster.nodes[from].target, &key, "s");
        ensure(written == Outcome::Acknowledged, || {
            format!("node {from} did not take a write: {written:?}")
        })?;

        self.cluster.wait(&format!("a write at node {from} reaches node {to}"), limit, |cluster| {
            ensure(http::has_key(cluster.nodes[to].target.http, &key), || "it is not there".into())
        })
    }
}
