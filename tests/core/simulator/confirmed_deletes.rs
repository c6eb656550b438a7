//! DELETEs with `replicas`, and the invariant that *a confirmed DELETE wins*: with right clocks, it
//! wins over every write that its replicas had before it began, whether it got 204 or 404. And its
//! replicas hold its tombstone, unless it says that it was forgotten.

use super::Simulator;
use super::promises::REPLICAS_TIMEOUT_US;
use gossip_sidecar::internals::core::gossip::ReplicaCount::{self, All, AtLeast, Ready};
use gossip_sidecar::internals::core::gossip::{Deletion, Replication};
use gossip_sidecar::internals::core::store::{Entry, Remembrance, UNOBSERVED, Version};
use std::slice;

/// How often the daemon resumes a waiting request that nobody has woken.
const RESUME_EVERY_US: u64 = 1_000_000;

/// A DELETE with `replicas` that has no response yet.
pub(super) struct DeleteRequest {
    key: String,
    deletion: Deletion,
    /// The values that the other nodes had under the key when the request began.
    values_before: Vec<ValueAtNode>,
    /// The version of the request's own tombstone, once it has left one.
    tombstone: Option<Version>,
    began_us: u64,
    resumed_us: u64,
}

struct ValueAtNode {
    node: usize,
    incarnation: u32,
    version: Version,
}

impl DeleteRequest {
    pub(super) fn replication(&self) -> Replication {
        self.deletion.replication()
    }
}

impl Simulator {
    /// A client sends a node a DELETE with `replicas`, whether or not the node has the key. The
    /// request goes on as the simulator runs, and its end is counted in
    /// [`Counters`](super::Counters).
    pub fn delete_with_replicas(&mut self, node: usize, key: &str, replicas: ReplicaCount) {
        let has_key = self.nodes[node].store.has_stored_value(key, self.wall(node));
        if !has_key && self.may_lack_keys(node) {
            self.counters.deletes_unconfirmed += 1;
            return;
        }

        let key = key.to_owned();
        let request = DeleteRequest {
            deletion: Deletion::new(
                slice::from_ref(&key),
                key.len(),
                replicas,
                &self.nodes[node].state.members,
                self.nodes[node].has_map(),
            ),
            values_before: self.live().filter_map(|other| self.value_at(other, &key)).collect(),
            key,
            tombstone: None,
            began_us: self.now_us,
            resumed_us: self.now_us,
        };
        self.advance_deletion(node, request, has_key);
    }

    fn value_at(&self, node: usize, key: &str) -> Option<ValueAtNode> {
        let process = &self.nodes[node];
        let value = process.store.entry(key).filter(|entry| !entry.is_tombstone())?;
        Some(ValueAtNode { node, incarnation: process.incarnation, version: value.version })
    }

    /// Resumes the requests that the daemon would wake.
    pub(super) fn resume_deletions(&mut self, node: usize) {
        // A step can run the gossip loop, which calls this function again. So the other requests
        // stay in the list meanwhile.
        while let Some(index) = self.due_deletion(node) {
            let request = self.nodes[node].life.deletions.remove(index);
            self.advance_deletion(node, request, false);
        }
    }

    fn due_deletion(&self, node: usize) -> Option<usize> {
        let process = &self.nodes[node];
        let is_due = |request: &DeleteRequest| {
            request.deletion.replication().is_complete(&process.state.members, self.uptime_ms(node))
                || self.now_us >= request.resumed_us + RESUME_EVERY_US
        };
        process.life.deletions.iter().position(is_due).filter(|_| process.is_up)
    }

    /// One step of a request. `had_key` tells that the request begins now, and finds its key.
    fn advance_deletion(&mut self, node: usize, mut request: DeleteRequest, had_key: bool) {
        let wall = self.note_time(node);
        let uptime_ms = self.uptime_ms(node);
        let key = request.key.clone();
        let before = self.before_deletion(node, &key);
        let process = &mut self.nodes[node];
        let revision_before = process.store.revision();
        let had_value = process.store.has_stored_value(&key, wall);

        let step = request.deletion.advance(
            slice::from_ref(&key),
            &mut process.store,
            &process.state.members,
            wall,
            uptime_ms,
            UNOBSERVED,
        );
        let has_written = process.store.revision() > revision_before;
        let has_left_tombstone =
            has_written && request.deletion.remembrance() == Remembrance::Remembered;
        if has_left_tombstone {
            assert_eq!(request.tombstone, None, "node {node} has deleted {key} twice");
            request.tombstone = process.version_of(&key);
        }

        let waited_us = self.now_us - request.began_us;
        let mut confirmed = None;
        match step {
            Ok(true) => confirmed = Some(request),
            Ok(false) if waited_us < REPLICAS_TIMEOUT_US => {
                request.resumed_us = self.now_us;
                process.life.deletions.push(request);
            }
            Ok(false) | Err(_) => self.counters.deletes_unconfirmed += 1,
        }

        if has_written {
            self.counters.deletes_of_late_keys += u64::from(had_value && !had_key);
            self.record_deletion(node, &key, before);
        }
        match confirmed {
            Some(request) => self.check_delete_wins(node, &request),
            None => self.run_for_request(node, |gossip, host| gossip.run(host)),
        }
    }

    /// Asserts that as many nodes as the client was told are rid of the value that they had, and
    /// have the tombstone.
    fn check_delete_wins(&mut self, node: usize, request: &DeleteRequest) {
        let DeleteRequest { key, values_before, tombstone, .. } = request;
        let is_forgotten = request.deletion.remembrance() == Remembrance::Forgotten;
        assert_eq!(tombstone.is_none(), is_forgotten, "node {node}, {key}");

        let counters = &mut self.counters;
        counters.deletes_forgotten += u64::from(is_forgotten);
        counters.deletes_confirmed += 1;
        counters.longest_confirmation_us =
            counters.longest_confirmation_us.max(self.now_us - request.began_us);
        if !self.clocks_are_right {
            return;
        }

        let survivors: Vec<&ValueAtNode> =
            values_before.iter().filter(|value| self.survives(key, value)).collect();
        let is_rid = |&other: &usize| survivors.iter().all(|value| value.node != other);
        let has_tombstone = |&other: &usize| {
            self.nodes[other].version_of(key) >= *tombstone
                || tombstone.is_some_and(|version| self.oracle.was_forgotten(key, version))
        };
        let mut rid: Vec<usize> = self.live().filter(is_rid).filter(has_tombstone).collect();
        rid.push(node);

        match request.deletion.replication().wanted {
            All => self.check_replicas_all(node, key, &rid),
            Ready => self.check_replicas_ready(node, key, &rid),
            AtLeast(count) => {
                rid.retain(|&other| other != node && !self.nodes[other].role.is_guest());
                let dead = self.recent_deaths(node).count();
                assert!(rid.len() + dead >= count, "node {node}: only {rid:?} are rid of {key}");
            }
        }
    }

    /// Whether a value that a process had before a DELETE can still be read, by true time: at that
    /// process, or at any node that it has reached.
    fn survives(&self, key: &str, value: &ValueAtNode) -> bool {
        let ValueAtNode { node, incarnation, version } = *value;
        let now = self.true_time();
        let has_ended = |entry: &Entry| !entry.has_value(now);

        // A node that returns from an isolation drops a value whose tombstone is gone only in a
        // call of its own.
        let is_gone_anyway = !self.is_running(node, incarnation)
            || self.oracle.written(key, version).is_some_and(has_ended)
            || self.oracle.was_forgotten(key, version);
        if is_gone_anyway {
            return false;
        }

        let is_still_held = self.nodes[node].version_of(key) == Some(version);
        is_still_held || !self.oracle.written_since(key, version).any(has_ended)
    }
}
