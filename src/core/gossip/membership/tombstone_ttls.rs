//! The tombstone TTLs of the other pods, and which TTL therefore applies to this node.
//!
//! A pod that is away for less than half of its own TTL relies on its peers' tombstones. So all
//! pods go by the longest TTL in the group, which also keeps their digests equal. A pod's TTL stops
//! counting once the pod has drained. If the pod merely vanishes, its TTL counts for another hour.

use super::departures::Departures;
use super::member::Member;
use crate::core::exchange::Summary;
use crate::core::store::{Contact, TtlSource};
use std::net::SocketAddr;

/// How long a pod's TTL counts after the pod has last answered.
const COUNTS_FOR_MS: u64 = 3_600_000;

/// The most pods remembered. Beyond that, the pod that answered longest ago is forgotten.
const MAX_PODS: usize = 1024;

/// The TTLs that responders have stated.
#[derive(Default)]
pub(crate) struct TombstoneTtls {
    /// The latest answer comes last. A pod's TTL is left out if it can make no difference.
    stated: Vec<Stated>,
    /// Whether this node is a guest, whose own TTL does not count.
    is_guest: bool,
}

struct Stated {
    address: SocketAddr,
    ttl_ms: u64,
    until_ms: u64,
    has_drained: bool,
}

impl TombstoneTtls {
    /// Records the TTL of the pod that has answered our call to this address.
    pub fn record(&mut self, address: SocketAddr, summary: &Summary, own_ttl_ms: u64, now_ms: u64) {
        let Some(ttl_ms) = summary.verified.tombstone_ttl_ms else { return };
        self.is_guest = summary.is_guest;
        self.stated.retain(|stated| stated.address != address);
        if ttl_ms == own_ttl_ms && !self.is_guest {
            return;
        }

        if self.stated.len() == MAX_PODS {
            self.stated.remove(0);
        }
        let until_ms = now_ms + COUNTS_FOR_MS;
        self.stated.push(Stated { address, ttl_ms, until_ms, has_drained: false });
    }

    /// The shortest of this TTL and those of the other pods.
    pub fn shortest_ms(&self, own_ttl_ms: u64) -> u64 {
        self.stated.iter().map(|stated| stated.ttl_ms).fold(own_ttl_ms, u64::min)
    }

    /// The pods whose TTL would stop counting if a peer reported their drain.
    pub fn undrained(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.stated.iter().filter(|stated| !stated.has_drained).map(|stated| stated.address)
    }

    /// Forgets the TTLs that no longer count. Returns the pod whose TTL applies, unless ours does.
    pub(super) fn poll_ttl_source(
        &mut self,
        members: &[Member],
        departures: &Departures,
        own_ttl_ms: u64,
        now_ms: u64,
    ) -> Option<TtlSource> {
        // A listed pod that has never answered may be as old as the pods that have drained. So it
        // is assumed to have their TTL. Otherwise a rollout that shortens the TTL while that pod
        // is away would bring deleted keys back.
        let is_unknown =
            |pod: &&Member| pod.is_listed() && pod.process().is_none() && !pod.is_draining();
        let unknown_pod = members.iter().find(is_unknown).map(|pod| pod.address);

        self.stated.retain_mut(|stated| {
            stated.has_drained |= departures.has_drained(stated.address, now_ms);
            now_ms < stated.until_ms && (!stated.has_drained || unknown_pod.is_some())
        });

        // A guest keeps tombstones for nobody, and only has to purge in step with the pods.
        let answers = |address| members.iter().any(|pod| pod.address == address && pod.is_alive());
        if self.is_guest && self.stated.iter().any(|stated| answers(stated.address)) {
            self.stated.retain(|stated| answers(stated.address));
        }

        let known = self.stated.iter().max_by_key(|stated| stated.ttl_ms).map(|stated| {
            let address = unknown_pod.filter(|_| stated.has_drained).unwrap_or(stated.address);
            let silent = Contact::Silent { until_ms: stated.until_ms };
            let contact = if answers(address) { Contact::Answers } else { silent };
            TtlSource { ttl_ms: stated.ttl_ms, pod: address.ip(), contact }
        });

        // A pod that has started after the TTL source fell silent hears of it from its peers.
        let reported = members.iter().filter_map(|member| member.staying_process()?.ttl_source);

        // Of equal TTLs the last one wins, so that what this node knows itself is passed on.
        let longest = reported.chain(known).max_by_key(|ttl_source| ttl_source.ttl_ms);
        longest.filter(|ttl_source| ttl_source.ttl_ms > own_ttl_ms || self.is_guest)
    }
}
