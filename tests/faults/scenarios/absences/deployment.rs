//! The pods of an episode with absences: which run, which are away, and what DNS and the wire make
//! of that.

use crate::checker::{JOURNAL_DELAY, SEEN_AFTER};
use crate::cluster::LOOK_UP_LIMIT;
use crate::dns::Answer;
use crate::history::{Absence, Departure, Kind, Micros, Outcome};
use crate::load::{Clients, Pace};
use crate::node::LEAVE_LIMIT;
use crate::scenario::{Proof, Run, ensure};
use crate::setup::ABSENCES_TOMBSTONE_TTL;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// After this time, what a pod has stored is confirmed by a peer and is on its disk.
const SETTLED_AFTER: Duration = Duration::from_micros(SEEN_AFTER + JOURNAL_DELAY + 200_000);
/// A tombstone that has run out is purged within this time.
const PURGE_DELAY: Duration = Duration::from_millis(1500);
/// A pod takes itself for alone once DNS has listed no other pod for so long.
const ALONE_AFTER: Duration = Duration::from_secs(60);
/// Pods that return together, or after a power cut, start at most this far apart.
const MAX_STAGGER_MS: u64 = 200;

/// The nodes of a cluster, of which only some are pods at a time.
pub struct Deployment<'a, 'b> {
    pub run: &'a mut Run<'b>,
    clients: Arc<Clients>,
    /// By the index of the node.
    roles: Vec<Role>,
    /// What has happened, for the report.
    events: Vec<String>,

    last_departure: Instant,
    /// When [`Self::delete`] was last done.
    last_deletion: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// It does not run, and has no volume.
    Spare,
    Present,
    Away(Away),
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Away {
    /// Pods that left together stay in touch and form a *part*, named after its first pod.
    part: usize,
    departure: Departure,
    listing: Listing,
    left: Micros,
}

/// Whether DNS goes on listing a pod that is away.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Listing {
    Listed,
    Unlisted,
}

impl<'a, 'b> Deployment<'a, 'b> {
    /// Takes over the pods that run.
    pub fn new(run: &'a mut Run<'b>) -> Self {
        let role = |is_started| if is_started { Role::Present } else { Role::Spare };
        Self {
            roles: run.cluster.nodes.iter().map(|node| role(node.is_started())).collect(),
            clients: run.clients(),
            events: Vec::new(),
            last_departure: Instant::now(),
            last_deletion: Instant::now(),
            run,
        }
    }

    /// Counts something that was seen to happen.
    pub fn happened(&mut self, what: &'static str) {
        self.run.cluster.tally.fault(what);
        self.events.push(what.to_owned());
    }

    /// Lets clients see the outcome for a moment, and tells what has happened.
    pub fn finish(self) -> Result<Proof, String> {
        self.set_pace(Pace::Writing);
        self.run.cluster.endure(Duration::from_secs(1))?;
        Ok(self.events.join(", "))
    }

    // --- who is where ---------------------------------------------------------------------------

    fn with_role(&self, is_meant: impl Fn(Role) -> bool) -> Vec<usize> {
        (0..self.roles.len()).filter(|&index| is_meant(self.roles[index])).collect()
    }

    pub fn present(&self) -> Vec<usize> {
        self.with_role(|role| role == Role::Present)
    }

    pub fn away(&self) -> Vec<usize> {
        self.with_role(|role| matches!(role, Role::Away(_)))
    }

    pub fn any_present(&mut self) -> usize {
        let present = self.present();
        self.run.random.choice(present).expect("no situation takes all pods away")
    }

    fn listed(&self) -> Vec<usize> {
        self.with_role(|role| match role {
            Role::Spare => false,
            Role::Present => true,
            Role::Away(away) => away.listing == Listing::Listed,
        })
    }

    fn assign(&mut self, pods: &[usize], role: Role) {
        for &pod in pods {
            self.roles[pod] = role;
        }
    }

    /// Makes DNS and the wire follow the roles.
    fn publish(&self) {
        let cluster = &self.run.cluster;

        let listed = self.listed();
        let addresses: Vec<_> =
            listed.iter().map(|&pod| cluster.nodes[pod].namespace.data).collect();
        let answer = Answer::listing(&addresses);
        cluster.override_dns(move |asker, _| {
            // A pod that the cluster has given up on does not reach the cluster's DNS either.
            Some(if listed.contains(&asker) { answer.clone() } else { Answer::ServerFailure })
        });

        let part = |index: usize| match self.roles[index] {
            Role::Away(away) => Some(away.part),
            Role::Spare | Role::Present => None,
        };
        cluster.connect_only(|from, to| part(from) == part(to));
    }

    // --- keys -----------------------------------------------------------------------------------

    pub fn set_pace(&self, pace: Pace) {
        self.clients.pool.set_pace(pace);
    }

    /// Writes keys that the clients read but never change.
    pub fn write(&mut self, pod: usize, count: usize) -> Result<Vec<String>, String> {
        let writer = &self.run.cluster.nodes[pod].target;
        let prefix = self.clients.unique_key("marked");
        let keys: Vec<String> = (0..count).map(|number| format!("{prefix}-{number}")).collect();

        for key in &keys {
            let outcome = self.clients.put(writer, key, &self.clients.unique_value());
            ensure(outcome == Outcome::Acknowledged, || {
                format!("node {pod}: Put {key}: {outcome:?}")
            })?;
            self.clients.register_key(key);
        }
        Ok(keys)
    }

    /// Deletes keys, each of which the pod must have or soon get.
    pub fn delete(&mut self, pod: usize, keys: &[String]) -> Result<(), String> {
        let target = self.run.cluster.nodes[pod].target.clone();

        for key in keys {
            self.run.cluster.wait(&format!("node {pod} deletes {key}"), LOOK_UP_LIMIT, |_| {
                // A deletion that finds no value is recorded as a read.
                let operation = self.clients.delete(&target, key);
                let has_deleted = operation.kind == Kind::Delete && operation.is_acknowledged();
                ensure(has_deleted, || operation.to_string())
            })?;
        }

        self.last_deletion = Instant::now();
        Ok(())
    }

    /// Deletes whatever a pod has.
    pub fn delete_all(&mut self, pod: usize) -> Result<(), String> {
        for key in self.run.cluster.map(pod, &self.clients.prefix)?.keys() {
            let deletion = self.clients.delete(&self.run.cluster.nodes[pod].target, key);
            ensure(deletion.is_acknowledged(), || deletion.to_string())?;
        }
        Ok(())
    }

    /// Makes a pod call all others that are present, by a write that waits for them.
    pub fn call_all(&mut self, pod: usize) -> Result<(), String> {
        let key = format!("{}-calls-{pod}", self.clients.prefix);
        let kind = Kind::PutHeld(self.present().len() - 1);
        let target = self.run.cluster.nodes[pod].target.clone();

        self.run.cluster.wait("a write reaches all pods", LOOK_UP_LIMIT, |_| {
            let outcome = self.clients.write(&target, kind, &key, &self.clients.unique_value());
            ensure(outcome == Outcome::Acknowledged, || format!("node {pod}: {outcome:?}"))
        })?;
        Ok(())
    }

    // --- time -----------------------------------------------------------------------------------

    /// Waits until what was written so far is so old that the checker excuses no return of it.
    pub fn settle(&mut self) -> Result<(), String> {
        self.run.cluster.endure(SETTLED_AFTER)
    }

    /// Lets the pods that stay pass on, and save, what they know of those that have departed.
    pub fn settle_departures(&mut self) -> Result<(), String> {
        self.run.cluster.endure(SETTLED_AFTER.saturating_sub(self.last_departure.elapsed()))
    }

    /// Waits until the tombstones of [`Self::delete`] have run out. No metric shows that: clients
    /// go on deleting, and an isolated pod keeps its tombstones.
    pub fn outlast_tombstones(&mut self) -> Result<(), String> {
        let time = ABSENCES_TOMBSTONE_TTL
            + PURGE_DELAY
            + Duration::from_millis(self.run.random.u64(..500));
        self.run.cluster.endure(time.saturating_sub(self.last_deletion.elapsed()))
    }

    /// Waits until a pod without peers, which has started from its files, has forgotten that it
    /// deleted this key.
    pub fn wait_until_purged_alone(&mut self, pod: usize, key: &str) -> Result<(), String> {
        let client = crate::http::client(self.run.cluster.nodes[pod].target.http);

        self.run.cluster.wait("a lone pod purges", ALONE_AFTER + 2 * LOOK_UP_LIMIT, |_| {
            let response = client.get(&format!("/map/{key}")).map_err(|_| "no response")?;
            ensure(response.header("Deleted-At").is_none(), || format!("{key} has a tombstone"))
        })?;
        Ok(())
    }

    // --- pods that come and go for good ---------------------------------------------------------

    /// Starts new pods, and returns them once they are ready.
    pub fn add(&mut self, count: usize) -> Result<Vec<usize>, String> {
        let mut pods = self.with_role(|role| role == Role::Spare);
        self.run.random.shuffle(&mut pods);
        pods.truncate(count);

        self.assign(&pods, Role::Present);
        self.publish();

        for &pod in &pods {
            self.run.cluster.start(pod)?;
        }
        self.wait_until_ready(&pods)?;
        Ok(pods)
    }

    /// Adds pods until there are so many, and all know each other.
    pub fn scale_up(&mut self, size: usize) -> Result<(), String> {
        self.add(size - self.present().len())?;

        self.run.cluster.wait_for_each("lists all others", |node| node.known_nodes() == size)?;
        self.events.push(format!("{size} pods"));
        Ok(())
    }

    /// Drains pods, and deletes their volumes.
    pub fn remove(&mut self, pods: &[usize]) -> Result<(), String> {
        self.drain(pods)?;
        self.discard(pods)
    }

    /// Replaces pods by new ones at the same addresses, which DNS goes on listing.
    pub fn renew(&mut self, pods: &[usize]) -> Result<(), String> {
        self.drain(pods)?;

        for &pod in pods {
            self.run.cluster.delete_volume(pod)?;
            self.run.cluster.start(pod)?;
        }
        self.wait_until_ready(pods)
    }

    fn drain(&mut self, pods: &[usize]) -> Result<(), String> {
        for &pod in pods {
            self.run.cluster.nodes[pod].ask_to_leave()?;
        }

        for &pod in pods {
            let node = &mut self.run.cluster.nodes[pod];
            node.wait_for_end(LEAVE_LIMIT)?;
            ensure(node.handed_over_to() > 0, || format!("node {pod} has handed over to nobody"))?;
        }
        Ok(())
    }

    /// Deletes the volumes of pods that have ended.
    pub fn discard(&mut self, pods: &[usize]) -> Result<(), String> {
        for &pod in pods {
            self.run.cluster.delete_volume(pod)?;
            self.roles[pod] = Role::Spare;
        }
        self.publish();
        Ok(())
    }

    pub fn wait_until_ready(&mut self, pods: &[usize]) -> Result<(), String> {
        self.run.cluster.wait("pods are ready", LOOK_UP_LIMIT, |cluster| {
            pods.iter().try_for_each(|&pod| cluster.nodes[pod].check_ready())
        })?;
        Ok(())
    }

    // --- pods that are away ---------------------------------------------------------------------

    /// Takes pods away. Those that keep running stay in touch with one another.
    pub fn depart(
        &mut self,
        pods: &[usize],
        departure: Departure,
        listing: Listing,
    ) -> Result<(), String> {
        for &pod in pods {
            self.stop(pod, departure)?;
        }

        // Nothing may get through after the time that is recorded, so the links are cut first.
        let mut away = Away { part: pods[0], departure, listing, left: 0 };
        self.assign(pods, Role::Away(away));
        self.publish();
        away.left = self.clients.recorder.now();
        self.assign(pods, Role::Away(away));
        self.last_departure = Instant::now();

        if departure == Departure::CutOff {
            let before = self.run.cluster.wire.counts().blocked;
            self.run.cluster.wait_for_blocked_packets(before, LOOK_UP_LIMIT)?;
        }

        self.events.push(format!("{pods:?} {departure:?} and {listing:?}"));
        Ok(())
    }

    fn stop(&mut self, pod: usize, departure: Departure) -> Result<(), String> {
        let node = &mut self.run.cluster.nodes[pod];
        match departure {
            Departure::CutOff => Ok(()),
            Departure::Killed => node.kill(),
            Departure::Drained => {
                node.leave()?;
                ensure(node.handed_over_to() == 2, || {
                    format!("node {pod} left, and peers lack something")
                })
            }
            Departure::Frozen => {
                node.freeze()?;
                self.run.cluster.wait("a pod is frozen", LOOK_UP_LIMIT, |cluster| {
                    cluster.nodes[pod].check_frozen()
                })?;
                Ok(())
            }
        }
    }

    /// Lets pods that are away return together, and waits until each has met one that stayed.
    pub fn bring_back(&mut self, pods: &[usize]) -> Result<(), String> {
        self.bring_back_while(pods, |deployment| deployment.switch_on(pods))
    }

    /// Like [`Self::bring_back`], but `resume` gets the pods running once they can reach the
    /// others.
    pub fn bring_back_while(
        &mut self,
        pods: &[usize],
        resume: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        let stayed = self.present();
        let before = self.roles.clone();

        let returned = Instant::now();
        self.assign(pods, Role::Present);
        self.publish();
        resume(self)?;

        self.wait_until_ready(pods)?;
        for &pod in pods {
            self.wait_for_exchange(pod, &stayed, returned)?;
        }

        // One absence is recorded for each part.
        for &pod in pods {
            let Role::Away(away) = before[pod] else { continue };
            if away.part == pod {
                let nodes = pods.iter().copied().filter(|&other| before[other] == before[pod]);
                self.record(nodes.collect(), away, returned);
            }
        }
        Ok(())
    }

    fn record(&mut self, nodes: Vec<usize>, away: Away, returned: Instant) {
        let recorder = &self.clients.recorder;
        recorder.record_absence(Absence {
            nodes,
            departure: away.departure,
            left: away.left,
            returned: recorder.at(returned),
            rejoined: recorder.now(),
        });

        self.run.cluster.tally.fault(match away.departure {
            Departure::CutOff => "return after a cut",
            Departure::Frozen => "return after SIGSTOP",
            Departure::Killed => "return after kill -9",
            Departure::Drained => "return after a drain",
        });
    }

    /// Starts or resumes those of the pods that do not run.
    pub fn switch_on(&mut self, pods: &[usize]) -> Result<(), String> {
        for (number, &pod) in pods.iter().enumerate() {
            if number > 0 {
                self.run.pause_ms(..MAX_STAGGER_MS)?;
            }
            self.run.cluster.start_or_resume(pod)?;
        }
        Ok(())
    }

    /// Kills those of the pods that run.
    pub fn switch_off(&mut self, pods: &[usize]) -> Result<(), String> {
        let nodes = &mut self.run.cluster.nodes;
        for &pod in pods {
            if nodes[pod].is_started() {
                nodes[pod].kill()?;
            }
        }
        Ok(())
    }

    /// Waits until a pod has had an exchange with one of `peers`, later than `since`.
    fn wait_for_exchange(
        &mut self,
        pod: usize,
        peers: &[usize],
        since: Instant,
    ) -> Result<(), String> {
        let what = format!("node {pod} meets a pod that stayed");
        self.run.cluster.wait(&what, LOOK_UP_LIMIT, |cluster| {
            let elapsed = since.elapsed();
            let nodes = &cluster.nodes;
            let times_ago =
                peers.iter().filter_map(|&peer| nodes[pod].last_exchange_with(&nodes[peer]));
            ensure(times_ago.min().is_some_and(|ago| ago < elapsed), || "it has not".into())
        })?;
        Ok(())
    }
}
