//! Whether a pod has left the group before this node could fetch its keys.
//!
//! Only a whole DNS answer shows that a pod has left. A truncated answer also drops a dead address
//! that it omits, but the pod there may just not have started yet. So such an address waits here
//! until its name gets a whole answer, as it does once the group has shrunk.
//!
//! Until then, the pod leaves this node degraded only if the ready Service has listed it.

use super::discovery::Discovery;
use std::collections::VecDeque;
use std::net::SocketAddr;

/// The most addresses that wait for a whole answer. Beyond that, the oldest is evicted.
const MAX_DROPPED: usize = 1024;

#[derive(Default)]
pub(super) struct MissedPods {
    has_any_left: bool,
    dropped: VecDeque<Dropped>,
}

/// A pod that an answer has dropped, and that may have keys which this node lacks.
#[derive(PartialEq)]
struct Dropped {
    address: SocketAddr,
    /// The index of the DNS name that used to list the pod.
    name: usize,
}

impl MissedPods {
    /// Takes note of a new answer for the name with this index. `dropped` are the pods that the
    /// answer has dropped, and whose keys this node lacks.
    pub fn record_answer(&mut self, name: usize, dropped: &[SocketAddr], discovery: &Discovery) {
        for &address in dropped {
            self.remember(Dropped { address, name });
        }

        let Some(listed) = discovery.whole_answer(name) else { return };
        let has_left =
            |pod: &Dropped| pod.name == name && listed.binary_search(&pod.address).is_err();
        self.has_any_left |= self.dropped.iter().any(has_left);
        self.dropped.retain(|pod| pod.name != name);
    }

    fn remember(&mut self, pod: Dropped) {
        if self.dropped.contains(&pod) {
            return;
        }

        if self.dropped.len() == MAX_DROPPED {
            self.dropped.pop_front();
        }
        self.dropped.push_back(pod);
    }

    /// Forgets a pod, since it has given this node its keys.
    pub fn forget(&mut self, address: SocketAddr) {
        self.dropped.retain(|pod| pod.address != address);
    }

    pub fn has_any_left(&self) -> bool {
        self.has_any_left
    }

    /// Whether a pod that waits for a whole answer was serving, and so is known to have keys.
    pub fn was_any_serving(&self, discovery: &Discovery) -> bool {
        self.dropped.iter().any(|pod| discovery.is_ready_name(pod.name))
    }
}
