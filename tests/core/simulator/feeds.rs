//! Clients that follow the feeds of simulated nodes, and the check that they see what is there.

use super::subscriber::Subscriber;
use super::{Event, Simulator};
use gossip_sidecar::internals::core::store::WallTime;
use std::collections::BTreeMap;

/// The longest time between two steps of a client.
const MAX_PAUSE_US: u64 = 1_000_000;

/// A client, and the node whose feed it follows.
pub(super) struct Follower {
    node: usize,
    client: Subscriber,
}

/// What becomes of a client's connection during a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Transport {
    Holds,
    IsCut,
}

impl Simulator {
    /// Gives each live node that has no clients yet one client for each prefix.
    pub fn subscribe(&mut self, prefixes: &[&'static str]) {
        for node in self.live().collect::<Vec<_>>() {
            if self.followers.iter().any(|follower| follower.node == node) {
                continue;
            }

            for &prefix in prefixes {
                let store = &mut self.nodes[node].store;
                store.changes.watch();
                let changed_only = self.followers_rng.bool();
                let client = Subscriber::new(prefix, changed_only, store);
                self.followers.push(Follower { node, client });
                self.schedule_follower(self.followers.len() - 1);
            }
        }
    }

    /// Brings each client up to date, and asserts that it then has what its node has.
    pub fn check_feeds(&mut self) {
        for index in 0..self.followers.len() {
            if !self.is_followed_node_running(index) {
                continue;
            }

            self.reconnect_after_restart(index);
            let mut is_up_to_date = false;
            while !is_up_to_date {
                is_up_to_date = self.step_follower(index, Transport::Holds);
            }
        }
    }

    fn schedule_follower(&mut self, index: usize) {
        let pause_us = self.followers_rng.u64(1..MAX_PAUSE_US);
        self.schedule(pause_us, Event::Follow { follower: index });
    }

    /// A client loses its connection, gets a heartbeat or, most often, reads on.
    pub(super) fn follow(&mut self, index: usize) {
        self.schedule_follower(index);
        if !self.is_followed_node_running(index) {
            return;
        }

        self.reconnect_after_restart(index);
        match self.followers_rng.u8(..8) {
            0 => {
                self.step_follower(index, Transport::IsCut);
                let Follower { node, client } = &mut self.followers[index];
                client.reconnect(&self.nodes[*node].store, &mut self.counters.feeds);
            }
            1 => {
                let Follower { node, client } = &mut self.followers[index];
                client.heartbeat(&self.nodes[*node].store, &mut self.counters.feeds);
            }
            _ => {
                self.step_follower(index, Transport::Holds);
            }
        }
    }

    fn is_followed_node_running(&self, index: usize) -> bool {
        let process = &self.nodes[self.followers[index].node];
        process.is_up && !process.is_frozen(self.now_us)
    }

    /// Connects a client to the new process, if its node has restarted.
    fn reconnect_after_restart(&mut self, index: usize) {
        let Follower { node, client } = &mut self.followers[index];
        let process = &mut self.nodes[*node];
        if !client.is_connected_to(&process.store) {
            process.store.changes.watch();
            client.reconnect(&process.store, &mut self.counters.feeds);
        }
    }

    /// A client reads one step of its feed. Returns whether it is up to date, and if so asserts
    /// that it has what its node has.
    fn step_follower(&mut self, index: usize, transport: Transport) -> bool {
        let node = self.followers[index].node;
        let wall = self.note_time(node);
        self.purge_all_expired(node, wall);

        let is_cut = transport == Transport::IsCut;
        let has_sent_all = self.followers[index].client.step(
            &mut self.nodes[node].store,
            wall,
            is_cut,
            &mut self.followers_rng,
            &mut self.counters.feeds,
        );
        if is_cut || !has_sent_all {
            return false;
        }

        self.counters.feeds.checks += 1;
        let client = &self.followers[index].client;
        let prefix = &*client.scope.prefix;
        let expected = self.values_in_feed(node, prefix);
        assert_eq!(client.map, expected, "the feed of {prefix:?} at node {node}");
        true
    }

    /// Purges all that has expired, as the daemon does before it wakes a feed.
    fn purge_all_expired(&mut self, node: usize, wall: WallTime) {
        loop {
            let purged = self.nodes[node].store.purge_expired(wall);
            if purged == 0 {
                return;
            }
            self.check_purged(node, purged);
        }
    }

    /// The values under a prefix, as a client that is up to date must have them.
    fn values_in_feed(&self, node: usize, prefix: &str) -> BTreeMap<String, String> {
        let process = &self.nodes[node];
        let mut values = BTreeMap::new();
        for key in process.held.keys().filter(|key| key.starts_with(prefix)) {
            // A node that still waits for its peers' clocks hides an expired value from reads at
            // once, but reports the expiry in its feeds only later.
            let value = if self.has_heard_clocks(node) {
                process.store.get(key, self.wall(node))
            } else {
                process.store.entry(key).and_then(|entry| entry.value())
            };

            if let Some(value) = value {
                values.insert(key.clone(), String::from_utf8_lossy(value).into_owned());
            }
        }
        values
    }
}
