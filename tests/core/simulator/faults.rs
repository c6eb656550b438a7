//! The faults that can be done to processes, clocks and the network.

use super::{Event, Role, Simulator};
use gossip_sidecar::internals::core::gossip::{Epoch, FreezeDetector, HEARTBEAT_MS, Outcome};

/// The longest time for which a random restart keeps a node down.
pub(super) const MAX_DOWN_US: u64 = 3_000_000;

/// No connection can be established from one set of nodes to another. Both sets are indexed by
/// node; nodes that join later are in neither.
#[derive(Debug)]
pub(super) struct Partition {
    from: Vec<bool>,
    to: Vec<bool>,
}

impl Partition {
    /// Blocks the connections from these nodes to the other ones.
    fn outward_from(side: &[usize], node_count: usize) -> Self {
        let mut from = vec![false; node_count];
        for &node in side {
            from[node] = true;
        }

        let to = from.iter().map(|is_inside| !is_inside).collect();
        Self { from, to }
    }

    fn reversed(&self) -> Self {
        Self { from: self.to.clone(), to: self.from.clone() }
    }

    fn blocks(&self, from: usize, to: usize) -> bool {
        self.from.get(from) == Some(&true) && self.to.get(to) == Some(&true)
    }
}

// Processes.
impl Simulator {
    /// Kills a node, which DNS continues to list.
    pub fn kill(&mut self, node: usize) {
        self.hang_up(node);
        let process = &mut self.nodes[node];
        process.died_serving_us = process.is_serving(self.now_us).then_some(self.now_us);
        process.is_up = false;
        self.note_death(node);
    }

    /// Kills this share of the nodes, which DNS continues to list.
    pub fn kill_share(&mut self, share: f64, except: usize) {
        let count = (self.nodes.len() as f64 * share).round() as usize;
        let mut victims: Vec<usize> =
            (0..self.nodes.len()).filter(|&node| node != except).collect();
        self.rng.shuffle(&mut victims);
        victims.truncate(count);

        for node in victims {
            self.kill(node);
        }
    }

    /// Kills a node, and restarts it with an empty store at the same address.
    pub fn restart(&mut self, node: usize, after_us: u64) {
        self.counters.restarts += 1;
        self.kill(node);
        self.schedule(after_us, Event::Start { node });
    }

    /// Kills a node, and starts and returns another at a new address. DNS follows with its lag.
    pub fn replace(&mut self, node: usize) -> usize {
        self.counters.replacements += 1;
        self.remove(node);
        self.join()
    }

    /// Kills a node for good. DNS follows with its lag.
    pub fn remove(&mut self, node: usize) {
        self.kill(node);
        self.schedule(self.settings.dns_lag_us, Event::Unlist { node });
    }

    /// Starts and returns a node at a new address. It finds the others before DNS lists it.
    pub fn join(&mut self) -> usize {
        let node = self.add_node(Role::Pod);
        self.schedule(0, Event::LookUp { node, incarnation: 0 });
        self.schedule(self.settings.dns_lag_us, Event::List { node });
        node
    }

    /// Starts a new pod at the address of one that has ended.
    pub fn join_at(&mut self, node: usize) {
        assert!(!self.nodes[node].is_up, "address {node} is taken");
        let follows_drain = self.nodes[node].store.is_draining();
        self.start(node);
        self.nodes[node].life.follows_drain = follows_drain;
        self.schedule(self.settings.dns_lag_us, Event::List { node });
    }

    /// Starts and returns the sidecar of a Job, which DNS never lists.
    pub fn visit(&mut self, role: Role) -> usize {
        let node = self.add_node(role);
        self.schedule(0, Event::LookUp { node, incarnation: 0 });
        node
    }

    /// Stops a process for a time. Its kernel goes on accepting connections, and its clock runs.
    pub fn freeze(&mut self, node: usize, for_us: u64) {
        self.counters.freezes += 1;
        let process = &mut self.nodes[node];
        process.frozen_until_us = process.frozen_until_us.max(self.now_us + for_us);

        // Replays the daemon's heartbeats, to find out whether the process will notice the freeze.
        let mut freezes = FreezeDetector::default();
        let epoch = Epoch::default();
        for uptime_ms in (0..=process.uptime_ms(self.now_us)).step_by(HEARTBEAT_MS as usize) {
            assert_eq!(freezes.heartbeat(uptime_ms), epoch, "a running process feels frozen");
        }

        let resumed_ms = process.uptime_ms(process.frozen_until_us);
        let is_noticed = freezes.check_input(epoch, resumed_ms).is_err();
        if is_noticed {
            process.resumed_us = process.frozen_until_us;
        }
    }

    /// Ends a freeze of this length as a suspended machine does: the uptime has not counted the
    /// freeze.
    pub fn resume_machine(&mut self, node: usize, frozen_for_us: u64) {
        assert!(self.nodes[node].is_frozen(self.now_us), "node {node} has run meanwhile");
        self.nodes[node].started_us += frozen_for_us;
        self.run_for(self.nodes[node].frozen_until_us - self.now_us);
    }

    /// Reverts a node that is down to a snapshot of its machine, memory included. The snapshot is
    /// a `twin`: a simulation of the same seed that was stopped at that moment.
    pub fn revert(&mut self, node: usize, mut twin: Self) {
        let cut_calls = twin.peers_called_by(node);
        let mut process = twin.nodes.swap_remove(node);
        assert_eq!(process.store.node(), self.nodes[node].store.node(), "it is another process");

        // Its clocks go on from the snapshot.
        let lost_us = self.now_us - twin.now_us;
        process.started_us += lost_us;
        process.wall.ahead_ms -= (lost_us / 1000) as i64;

        // Its peers have closed the connections of that time.
        process.incarnation = self.nodes[node].incarnation + 1;
        process.resumed_us = self.now_us;
        process.answering = 0;
        self.nodes[node] = process;
        for peer in cut_calls {
            self.end_call(node, peer, Outcome::Failed);
        }

        self.schedule_look_up(node);
        self.run_gossip(node);
    }

    /// Returns the event to handle now. If a frozen process would have to handle it, returns `None`
    /// and schedules it again for the end of the freeze.
    pub(super) fn put_off_if_frozen(&mut self, event: Event) -> Option<Event> {
        let Some(node) = self.process_that_handles(&event) else { return Some(event) };

        if self.nodes[node].is_frozen(self.now_us) {
            match event {
                Event::Arrive { id, .. } => {
                    self.counters.turns_to_frozen_nodes += 1;
                    self.time_out(id);
                }
                Event::Push(_) => self.counters.pushes_to_frozen_nodes += 1,
                _ => {}
            }
            self.schedule(self.nodes[node].frozen_until_us - self.now_us, event);
            return None;
        }

        // A process closes the connections from before its freeze without reading them.
        if let Event::Arrive { id, to: side, .. } = event
            && self.sessions[&id].began_us < self.nodes[node].resumed_us
        {
            self.time_out(id);
            return Some(Event::Broken { id, side });
        }
        Some(event)
    }

    fn process_that_handles(&self, event: &Event) -> Option<usize> {
        match *event {
            Event::Wake { node, .. } | Event::LookUp { node, .. } => Some(node),
            Event::Record(ref answered) => Some(answered.node),
            Event::Push(ref parcel) => Some(parcel.to),
            Event::Arrive { id, to: side, .. } | Event::Broken { id, side } => {
                self.node_of(id, side)
            }
            _ => None,
        }
    }
}

// Clocks.
impl Simulator {
    /// Sets a node's clock forwards or backwards.
    pub fn jump_clock(&mut self, node: usize, by_ms: i64) {
        self.counters.clock_jumps += 1;
        self.nodes[node].wall.ahead_ms += by_ms;
    }

    pub fn freeze_clock(&mut self, node: usize) {
        self.counters.clock_freezes += 1;
        self.nodes[node].wall.frozen_ms = Some(self.wall(node).unix_ms());
    }
}

// The network.
impl Simulator {
    /// Cuts every connection between these nodes and the others.
    pub fn partition(&mut self, side: &[usize]) {
        self.counters.partitions += 1;
        let outward = Partition::outward_from(side, self.nodes.len());
        self.partitions.push(outward.reversed());
        self.partitions.push(outward);
    }

    /// Cuts every connection between two sets of nodes. A node in neither set reaches both.
    pub fn cut_between(&mut self, left: &[usize], right: &[usize]) {
        self.counters.partitions += 1;
        let node_count = self.nodes.len();
        let set_of = |side: &[usize]| (0..node_count).map(|node| side.contains(&node)).collect();

        let rightward = Partition { from: set_of(left), to: set_of(right) };
        self.partitions.push(rightward.reversed());
        self.partitions.push(rightward);
    }

    /// Keeps these nodes from connecting to the others. The opposite direction still works.
    pub fn partition_one_way(&mut self, side: &[usize]) {
        self.counters.one_way_partitions += 1;
        self.partitions.push(Partition::outward_from(side, self.nodes.len()));
    }

    /// Cuts every node off from all others.
    pub fn partition_all(&mut self) {
        self.counters.partitions += 1;
        let all = vec![true; self.nodes.len()];
        self.partitions.push(Partition { from: all.clone(), to: all });
    }

    /// Ends all partitions.
    pub fn heal(&mut self) {
        if !self.partitions.is_empty() {
            self.counters.heals += 1;
        }
        self.partitions.clear();
    }

    pub(super) fn is_blocked(&self, from: usize, to: usize) -> bool {
        self.partitions.iter().any(|partition| partition.blocks(from, to))
    }
}
