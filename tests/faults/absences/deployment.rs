//! The pods of an episode with absences: who runs, who is away, and what DNS and the wire make of it.

use crate::ageing::Pace;
use crate::checker::{JOURNAL_DELAY, SEEN_AFTER};
use crate::cluster::{FLEETING_MEMORY, LOOK_UP_LIMIT};
use crate::dns::Answer;
use crate::history::{Absence, Departure, Kind, Outcome};
use crate::load::Common;
use crate::processes::LEAVE_LIMIT;
use crate::scenarios::{Proof, Run, ensure};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// After this time, what a pod has stored is confirmed and on its disk, so that no excuse applies.
const SETTLED_AFTER: Duration = Duration::from_micros(SEEN_AFTER + JOURNAL_DELAY + 200_000);
/// A tombstone that has run out is purged within this time.
const PURGE_DELAY: Duration = Duration::from_millis(1500);
/// Pods that return together, or after a power cut, start at most this far apart.
const MAX_STAGGER_MS: u64 = 200;

/// The nodes of a cluster, of which only some are pods at a time.
pub struct Deployment<'a, 'b> {
    pub run: &'a mut Run<'b>,
    common: Arc<Common>,
    /// By the index of the node.
    roles: Vec<Role>,
    /// What has happened, for the report.
    events: Vec<String>,
    /// When the latest pod departed.
    departed: Instant,
    /// When [`Self::delete`] was last done.
    deleted: Instant,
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
    /// The first of the pods that are in touch with one another.
    part: usize,
    departure: Departure,
    listing: Listing,
    left: u64,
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
            common: run.loads[0].common.clone(),
            events: Vec::new(),
            departed: Instant::now(),
            deleted: Instant::now(),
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

    /// Makes DNS and the wire follow the roles.
    fn publish(&self) {
        let cluster = &self.run.cluster;

        let listed = self.listed();
        let addresses: Vec<_> = listed.iter().map(|&at| cluster.nodes[at].namespace.data).collect();
        let answer = Answer::listing(&addresses);
        cluster.dns_says(move |asker, _| {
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
        self.common.pool.set_pace(pace);
    }

    /// Writes keys that the clients read but never change.
    pub fn write(&mut self, pod: usize, count: usize) -> Result<Vec<String>, String> {
        let prefix = format!("{}-marked-{}", self.common.prefix, self.common.recorder.now());
        let keys: Vec<String> = (0..count).map(|number| format!("{prefix}-{number}")).collect();

        for key in &keys {
            self.ask(pod, Kind::Put, key)?;
            self.common.new_key(key.clone());
        }
        Ok(keys)
    }

    /// Deletes keys, each of which the pod must have or soon get.
    pub fn delete(&mut self, pod: usize, keys: &[String]) -> Result<(), String> {
        let target = self.run.cluster.nodes[pod].target.clone();

        for key in keys {
            self.run.cluster.wait(&format!("node {pod} deletes {key}"), LOOK_UP_LIMIT, |_| {
                let answer = self.common.ask_knowing(&target, Kind::Delete, key, None, None);
                let has_deleted = answer.kind == Kind::Delete && answer.is_acknowledged();
                ensure(has_deleted, || answer.to_string())
            })?;
        }

        self.deleted = Instant::now();
        Ok(())
    }

    /// Deletes whatever a pod has.
    pub fn delete_all(&mut self, pod: usize) -> Result<(), String> {
        let map = self.run.cluster.map(pod, &self.common.prefix)?;
        map.keys().try_for_each(|key| self.ask(pod, Kind::Delete, key))
    }

    /// Makes a pod call all others that are present, by a write that waits for them.
    pub fn call_all(&mut self, pod: usize) -> Result<(), String> {
        let key = format!("{}-calls-{pod}", self.common.prefix);
        let kind = Kind::PutHeld(self.present().len() - 1);
        let target = self.run.cluster.nodes[pod].target.clone();

        let called = self.run.cluster.wait("a write reaches all pods", LOOK_UP_LIMIT, |_| {
            let outcome = self.common.ask(&target, kind, &key, Some(self.common.value()));
            ensure(outcome == Outcome::Acknowledged, || format!("node {pod}: {outcome:?}"))
        });
        called.map(drop)
    }

    fn ask(&self, pod: usize, kind: Kind, key: &str) -> Result<(), String> {
        let value = (kind == Kind::Put).then(|| self.common.value());
        let outcome = self.common.ask(&self.run.cluster.nodes[pod].target, kind, key, value);
        ensure(outcome == Outcome::Acknowledged, || {
            format!("node {pod}: {kind:?} {key}: {outcome:?}")
        })
    }

    // --- time -----------------------------------------------------------------------------------

    /// Lets what was written so far grow too old for any excuse.
    pub fn settle(&mut self) -> Result<(), String> {
        self.run.cluster.endure(SETTLED_AFTER)
    }

    /// Lets the pods that stay pass on, and save, what they know of those that have departed.
    pub fn settle_departures(&mut self) -> Result<(), String> {
        self.run.cluster.endure(SETTLED_AFTER.saturating_sub(self.departed.elapsed()))
    }

    /// Waits until the tombstones of [`Self::delete`] have run out. No metric shows that: clients
    /// go on deleting, and an isolated pod keeps its tombstones.
    pub fn outlast_tombstones(&mut self) -> Result<(), String> {
        let time =
            FLEETING_MEMORY + PURGE_DELAY + Duration::from_millis(self.run.random.u64(..500));
        self.run.cluster.endure(time.saturating_sub(self.deleted.elapsed()))
    }

    // --- pods that come and go for good ---------------------------------------------------------

    /// Starts new pods, and returns them once they are ready.
    pub fn add(&mut self, count: usize) -> Result<Vec<usize>, String> {
        let mut pods = self.with_role(|role| role == Role::Spare);
        self.run.random.shuffle(&mut pods);
        pods.truncate(count);

        pods.iter().for_each(|&pod| self.roles[pod] = Role::Present);
        self.publish();

        pods.iter().try_for_each(|&pod| self.run.cluster.start(pod))?;
        self.wait_until_ready(&pods)?;
        Ok(pods)
    }

    /// Adds pods until there are so many, and all know each other.
    pub fn scale_up(&mut self, size: usize) -> Result<(), String> {
        self.add(size - self.present().len())?;

        let knows_all = |_: &_, node: &crate::node::Node| node.count("peers") as usize + 1 == size;
        self.run.cluster.wait_for_each("lists all others", knows_all)?;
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
        pods.iter().try_for_each(|&pod| self.run.cluster.nodes[pod].ask_to_leave())?;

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
        let waited = self.run.cluster.wait("pods are ready", LOOK_UP_LIMIT, |cluster| {
            let unready = pods.iter().find(|&&pod| !cluster.nodes[pod].is_ready());
            unready.map_or(Ok(()), |pod| Err(format!("node {pod} is not")))
        });
        waited.map(drop)
    }

    // --- pods that are away ---------------------------------------------------------------------

    /// Takes pods away. Those that keep running stay in touch with one another.
    pub fn depart(
        &mut self,
        pods: &[usize],
        departure: Departure,
        listing: Listing,
    ) -> Result<(), String> {
        pods.iter().try_for_each(|&pod| self.stop(pod, departure))?;

        // Nothing may get through after the time that is recorded, so the links are cut first.
        let mut away = Away { part: pods[0], departure, listing, left: 0 };
        pods.iter().for_each(|&pod| self.roles[pod] = Role::Away(away));
        self.publish();
        away.left = self.common.recorder.now();
        pods.iter().for_each(|&pod| self.roles[pod] = Role::Away(away));
        self.departed = Instant::now();

        if departure == Departure::CutOff {
            let before = self.run.cluster.wire.counts().blocked;
            self.run.cluster.wait("packets are dropped", LOOK_UP_LIMIT, |cluster| {
                ensure(cluster.wire.counts().blocked > before, || "none was".into())
            })?;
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
                node.leave(LEAVE_LIMIT)?;
                ensure(node.handed_over_to() == 2, || {
                    format!("node {pod} left, and peers lack something")
                })
            }
            Departure::Halted => {
                node.target.serves.store(false, Relaxed);
                node.signal("STOP")?;
                let halted = self.run.cluster.wait("a pod is halted", LOOK_UP_LIMIT, |cluster| {
                    ensure(cluster.nodes[pod].is_stopped(), || format!("node {pod} is not"))
                });
                halted.map(drop)
            }
        }
    }

    /// Lets pods that are away return together, and waits until each has met one that stayed.
    pub fn bring_back(&mut self, pods: &[usize]) -> Result<(), String> {
        self.bring_back_while(pods, |deployment| deployment.switch_on(pods))
    }

    /// The same, where `resume` gets them running once they can reach the others.
    pub fn bring_back_while(
        &mut self,
        pods: &[usize],
        resume: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        let stayed = self.present();
        let before = self.roles.clone();

        let returned = Instant::now();
        pods.iter().for_each(|&pod| self.roles[pod] = Role::Present);
        self.publish();
        resume(self)?;

        self.wait_until_ready(pods)?;
        for &pod in pods {
            self.wait_for_exchange(pod, &stayed, returned)?;
        }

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
        let recorder = &self.common.recorder;
        recorder.absent(Absence {
            nodes,
            departure: away.departure,
            left: away.left,
            returned: recorder.at(returned),
            rejoined: recorder.now(),
        });

        self.run.cluster.tally.fault(match away.departure {
            Departure::CutOff => "return after a cut",
            Departure::Halted => "return after SIGSTOP",
            Departure::Killed => "return after kill -9",
            Departure::Drained => "return after a drain",
        });
    }

    /// Starts or resumes those of the pods that do not run.
    pub fn switch_on(&mut self, pods: &[usize]) -> Result<(), String> {
        for (number, &pod) in pods.iter().enumerate() {
            if number > 0 {
                let stagger = Duration::from_millis(self.run.random.u64(..MAX_STAGGER_MS));
                self.run.cluster.endure(stagger)?;
            }

            let node = &self.run.cluster.nodes[pod];
            if !node.is_started() {
                self.run.cluster.start(pod)?;
            } else if node.is_stopped() {
                node.signal("CONT")?;
                node.target.serves.store(true, Relaxed);
            }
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
        let waited = self.run.cluster.wait(&what, LOOK_UP_LIMIT, |cluster| {
            let elapsed = since.elapsed();
            let nodes = &cluster.nodes;
            let ages = peers.iter().filter_map(|&peer| nodes[pod].last_exchange_with(&nodes[peer]));
            ensure(ages.min().is_some_and(|age| age < elapsed), || "it has not".into())
        });
        waited.map(drop)
    }
}
