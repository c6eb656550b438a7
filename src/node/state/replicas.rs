//! Writes that wait until other pods hold them.
//!
//! A write is identified by the store's *revision* after it. A pod that confirms a revision holds
//! all writes up to that one.

use super::Node;
use crate::core::gossip::{Members, ReplicaCount};
use crate::node::members::join_abridged;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;

impl Node {
    /// Whether the wanted number of other pods have confirmed this revision.
    pub fn is_replicated(&self, wanted: ReplicaCount, revision: u64) -> bool {
        self.members().is_replicated(wanted, revision, self.uptime_ms())
    }

    /// Call this when a waiting write or the drain may have got what it needs: a confirmation, or a
    /// current list of pods.
    pub fn recheck_confirmations(&self) {
        if self.blocked_writes.load(Relaxed) > 0 {
            self.workers().wake_watchers();
        }
        if self.lifecycle().is_draining() {
            self.main_thread.wake();
        }
    }

    /// Explains which confirmations a write lacked when its wait timed out.
    pub fn missing_replicas(&self, wanted: ReplicaCount, revision: u64) -> String {
        let members = self.members();
        match wanted {
            ReplicaCount::AtLeast(wanted) => {
                let confirmed = members.confirmations(revision, wanted);
                format!("{confirmed} of {wanted} other pods have confirmed the write so far")
            }
            ReplicaCount::All | ReplicaCount::Ready => {
                let lacking = members.lacking(wanted, revision, self.uptime_ms());
                why_not_all_hold(&members, &lacking.collect::<Vec<_>>(), revision)
            }
        }
    }
}

fn why_not_all_hold(
    members: &Members<SocketAddr>,
    lacking: &[SocketAddr],
    revision: u64,
) -> String {
    if members.listed().next().is_none() {
        return "no other pod is known so far".to_owned();
    }
    if let Some(reason) = members.why_incomplete() {
        return format!("cannot know all pods: {reason}");
    }

    let pods = members.all().len();
    let confirmed = members.confirmations(revision, pods);
    let count = format!("{confirmed} of {pods} other pods have confirmed the write so far");
    if lacking.is_empty() {
        return count;
    }

    let addresses = join_abridged(lacking.iter().map(SocketAddr::to_string));
    format!("{count}, and not {addresses}")
}
