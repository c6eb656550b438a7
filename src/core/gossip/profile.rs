//! How a node presents itself when an exchange begins. The daemon and the simulator share this.

use super::recovery::Recovery;
use crate::core::exchange::{Identity, ResponderTrust};
use crate::core::wire::is_cluster_name;
use std::ops::DerefMut;

/// The settings that a node tells its peers.
pub struct Profile<'a> {
    /// The latest protocol version that the node speaks.
    pub version: u64,
    pub cluster: &'a str,
    pub pod_name: Option<&'a str>,
    pub tombstone_ttl_ms: u64,
}

/// The state of a node at the beginning of an exchange.
pub struct Condition {
    pub uptime_ms: u64,
    /// See [`Lifecycle::has_map`](super::Lifecycle::has_map).
    pub has_map: bool,
    /// See [`LastComplete::is_isolated`](crate::core::store::LastComplete::is_isolated).
    pub is_isolated: bool,
}

impl Profile<'_> {
    /// The node's identity for one exchange. `lock_recovery` is called last, so that the lock is
    /// held briefly.
    pub fn to_identity<R: DerefMut<Target = Recovery>>(
        &self,
        condition: Condition,
        lock_recovery: impl FnOnce() -> R,
    ) -> Identity {
        // On the wire, a pod's name follows the same rules as a cluster's.
        let pod_name = self.pod_name.filter(|name| is_cluster_name(name));
        let identity = Identity {
            protocol_version: self.version,
            cluster: self.cluster.into(),
            pod_name: pod_name.map(Box::from),
            uptime_ms: condition.uptime_ms,
            is_isolated: condition.is_isolated,
            tombstone_ttl_ms: self.tombstone_ttl_ms,
            has_map: condition.has_map,
            trust: ResponderTrust::Trusted,
            ..Identity::default()
        };
        lock_recovery().amend_identity(identity)
    }
}
