//! A Deployment whose pods come and go, while clients write to its ready pods.

use crate::scenarios::{SECOND_US, Tally, add_counts};
use crate::simulator::addresses::address_of;
use crate::simulator::{Settings, Simulator};
use fastrand::Rng;
use gossip_sidecar::api::ReplicaCount;
use std::collections::BTreeMap;

pub const CACHE_US: u64 = 30 * SECOND_US;
const DRAIN_US: u64 = 5 * SECOND_US;

/// The default of `wait`.
const WAIT_US: u64 = 2 * SECOND_US;

/// For how long the second Service may list a pod that has died, caches included.
const DEAD_BUT_READY_US: u64 = 45 * SECOND_US + CACHE_US;

/// The README's install, behind a DNS cache.
pub fn usual_settings(seed: u64, nodes: usize) -> Settings {
    Settings {
        seed,
        nodes,
        starts_ready: false,
        has_ready_service: true,
        declares_dns_cache: true,
        dns_cache_us: CACHE_US,
        dns_lag_us: SECOND_US,
        ..Settings::default()
    }
}

pub struct Group {
    pub simulator: Simulator,
    pub draw: Rng,
    pub tally: Tally,
    /// The pods that pass their probe, the oldest first.
    pub ready: Vec<usize>,
    starting: Vec<usize>,
    /// The addresses of the pods that were told to stop, if new pods get them.
    pub to_reuse: Option<Vec<usize>>,

    /// Writes with `replicas=ready` that have no response yet.
    waiting: Vec<Write>,
    confirmed: Vec<Write>,
    written: u64,

    // What the manual's exceptions go by.
    died_us: Option<u64>,
    cut_off: Option<usize>,
    /// When each pod was told to stop.
    terminated_us: Vec<u64>,
    /// When the pods that were not there from the beginning turned ready.
    ready_us: BTreeMap<usize, u64>,
    /// Whether a pod has drained beside one that was silent for no reason that it could know.
    pub may_drain_in_vain: bool,
    pub job_started_us: Option<u64>,
    /// Whether new pods have taken themselves for the whole group. The run stops there.
    pub is_split: bool,
}

#[derive(Clone, Debug)]
struct Write {
    key: String,
    writer: usize,
    began_us: u64,
    /// Whether the writer has been the only ready pod at some time during the wait.
    was_alone: bool,
}

// What Kubernetes does.
impl Group {
    /// A group that has been running for longer than any pod counts as new.
    pub fn new(settings: Settings) -> Self {
        let mut simulator = Simulator::new(settings.clone());
        simulator.run_for(2 * CACHE_US + 5 * SECOND_US);
        simulator.check_ready();

        Self {
            simulator,
            draw: Rng::with_seed(settings.seed),
            tally: Tally::new(),
            ready: (0..settings.nodes).collect(),
            starting: Vec::new(),
            to_reuse: None,
            waiting: Vec::new(),
            confirmed: Vec::new(),
            written: 0,
            died_us: None,
            cut_off: None,
            terminated_us: Vec::new(),
            ready_us: BTreeMap::new(),
            may_drain_in_vain: false,
            job_started_us: None,
            is_split: false,
        }
    }

    /// Starts pods at about the same time, and returns once all are ready.
    pub fn start_pods(&mut self, count: usize) {
        let latency_us = self.simulator.settings.latency_us;
        let spread_us = [1, 4 * latency_us, SECOND_US][self.draw.usize(..3)];
        for _ in 0..count {
            let pod = self.start_pod();
            self.starting.push(pod);

            let pause_us = self.draw.u64(..spread_us);
            self.run_for(pause_us);
        }

        // Writes come fast at first, since a join is over within a few round trips.
        let began_us = self.simulator.now_us();
        while !self.starting.is_empty() && !self.is_split {
            let waited_us = self.simulator.now_us() - began_us;
            assert!(waited_us < 3 * CACHE_US, "{:?} do not become ready", self.starting);
            self.write_and_run_for(latency_us + waited_us / 4);
        }
        self.write_and_run_for(latency_us);
    }

    fn start_pod(&mut self) -> usize {
        let has_ended = |&pod: &usize| !self.simulator.nodes[pod].is_up;
        let freed = self.to_reuse.as_mut().and_then(|stopped| {
            let index = stopped.iter().position(has_ended)?;
            Some(stopped.remove(index))
        });
        self.count("reused addresses", freed.is_some());

        let Some(pod) = freed else { return self.simulator.join() };
        self.simulator.join_at(pod);
        pod
    }

    /// The application ends, and then the sidecar gets SIGTERM.
    pub fn terminate(&mut self, pod: usize) {
        self.end_application(pod);
        self.may_drain_in_vain |= self.died_us.is_some() || self.may_list_unwitnessed_drain();
        self.terminated_us.push(self.simulator.now_us());

        self.simulator.drain(pod, DRAIN_US);
        if let Some(stopped) = &mut self.to_reuse {
            stopped.push(pod);
        }
    }

    /// The pod's node dies. Kubernetes takes a while to notice.
    pub fn kill(&mut self, pod: usize) {
        self.end_application(pod);
        self.simulator.kill(pod);
        self.died_us = Some(self.simulator.now_us());
    }

    /// Whether an older answer, from another DNS server, may list a pod whose drain none of the
    /// ready pods has seen.
    fn may_list_unwitnessed_drain(&self) -> bool {
        let settings = &self.simulator.settings;
        let listed_for_us = settings.dns_cache_us + settings.dns_lag_us + DRAIN_US;
        let oldest_us = *self.ready.first().and_then(|pod| self.ready_us.get(pod)).unwrap_or(&0);

        let mut unwitnessed = self.terminated_us.iter().filter(|&&us| us < oldest_us);
        settings.dns_servers > 1
            && unwitnessed.any(|us| self.simulator.now_us() < us + listed_for_us)
    }

    fn end_application(&mut self, pod: usize) {
        self.ready.retain(|&other| other != pod);
        self.waiting.retain(|write| write.writer != pod);
        self.simulator.give_up_waiting(pod);
    }

    /// Cuts a pod off for a few seconds, and then gives the group time to recover.
    pub fn cut_off(&mut self, pod: usize) {
        self.cut_off = Some(pod);
        self.simulator.partition(&[pod]);
        self.serve_for(3 * SECOND_US);

        self.simulator.heal();
        self.run_for(2 * CACHE_US);
        self.cut_off = None;
    }
}

// What the clients do and see.
impl Group {
    /// Runs with about two writes a second.
    pub fn serve_for(&mut self, us: u64) {
        let end_us = self.simulator.now_us() + us;
        while self.simulator.now_us() < end_us && !self.is_split {
            let pause_us = self.draw.u64(1..SECOND_US).min(end_us - self.simulator.now_us());
            self.write_and_run_for(pause_us);
        }
    }

    fn write_and_run_for(&mut self, us: u64) {
        if self.is_split {
            return;
        }

        let writer = self.ready[self.draw.usize(..self.ready.len())];
        let key = format!("key {}", self.written);
        self.written += 1;

        self.simulator.put(writer, &key, b"value");
        self.simulator.await_replicas(writer, &key, ReplicaCount::Ready);
        self.waiting.push(Write {
            key,
            writer,
            began_us: self.simulator.now_us(),
            was_alone: false,
        });
        self.run_for(us);
    }

    /// Runs, and checks the promise at the very step at which a write is confirmed or a pod turns
    /// ready.
    pub fn run_for(&mut self, us: u64) {
        let end_us = self.simulator.now_us() + us;
        while !self.is_split {
            self.check_responses();
            self.check_new_pods();
            if self.simulator.now_us() == end_us || self.is_split {
                return;
            }

            let confirmed = self.simulator.counters.replicas_confirmed;
            self.simulator.run_while(end_us, |simulator| {
                let has_new_pod = self.starting.iter().any(|&pod| simulator.is_serving(pod));
                simulator.counters.replicas_confirmed == confirmed && !has_new_pod
            });
        }
    }

    fn check_responses(&mut self) {
        for mut write in std::mem::take(&mut self.waiting) {
            write.was_alone |= self.ready.len() == 1;
            let is_confirmed = !self.simulator.awaits_replicas(write.writer, &write.key);
            if self.simulator.now_us() > write.began_us + WAIT_US {
                self.excuse_refusal(&write);
            } else if is_confirmed {
                for pod in self.ready.clone() {
                    self.check_has(pod, &write);
                }
                self.count("confirmed writes", true);
                self.confirmed.push(write);
            } else {
                self.waiting.push(write);
            }
        }
    }

    fn check_new_pods(&mut self) {
        for pod in std::mem::take(&mut self.starting) {
            if !self.simulator.is_serving(pod) {
                self.starting.push(pod);
                continue;
            }

            if self.knows_only_reused_addresses(pod) {
                self.count("exception: all listed addresses have gone to starting pods", true);
                self.is_split = true;
                return;
            }

            for write in self.confirmed.clone() {
                self.check_has(pod, &write);
            }
            let is_listed_by = |&other: &usize| self.simulator.nodes[other].lists(address_of(pod));
            self.count(
                "pods that serve before DNS lists them",
                !self.ready.iter().all(is_listed_by),
            );
            self.ready.push(pod);
            self.ready_us.insert(pod, self.simulator.now_us());
        }
    }

    fn knows_only_reused_addresses(&self, pod: usize) -> bool {
        let nodes = &self.simulator.nodes;
        let is_new_at_old_address =
            |other: usize| nodes[other].incarnation > 0 && !self.ready.contains(&other);

        let mut listed = (0..nodes.len()).filter(|&other| nodes[pod].lists(address_of(other)));
        listed.all(is_new_at_old_address)
            && !self.ready.iter().any(|&other| nodes[pod].has_member(address_of(other)))
    }

    fn check_has(&mut self, pod: usize, write: &Write) {
        if self.simulator.nodes[pod].has_value(&write.key) {
            return;
        }

        // The simulator itself demands the write of a pod that the second Service lists.
        let exception = if self.cut_off == Some(pod) || self.cut_off == Some(write.writer) {
            "exception: skipped, since out of reach and not listed as ready"
        } else if self.simulator.is_join_overdue(pod) {
            "exception: skipped, since the join took more than a second"
        } else {
            panic!("pod {pod} is ready at {} µs, and lacks {write:?}", self.simulator.now_us());
        };
        self.count(exception, true);
    }

    fn excuse_refusal(&mut self, write: &Write) {
        let has_met_job = self.job_started_us.is_some_and(|us| write.began_us < us + 2 * CACHE_US);

        let exception = if self.died_us.is_some_and(|us| write.began_us < us + DEAD_BUT_READY_US) {
            "exception: 504 after a node has died"
        } else if self.cut_off.is_some() {
            "exception: 504 while a ready pod is out of reach"
        } else if write.was_alone && (has_met_job || self.died_us.is_some()) {
            "exception: 504 at the last pod, which cannot tell whether it is cut off"
        } else if self.may_list_unwitnessed_drain() {
            "exception: 504, since DNS lists a pod whose drain no running pod has seen"
        } else {
            panic!("{write:?} gets 504 among healthy pods");
        };
        self.count(exception, true);
    }

    pub fn count(&mut self, event: &'static str, has_happened: bool) {
        add_counts(&mut self.tally, [(event, u64::from(has_happened))]);
    }
}
