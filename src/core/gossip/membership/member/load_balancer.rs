//! Tells whether an address belongs to one process, or to a load balancer in front of several.
//!
//! A Service that is not headless resolves to a cluster IP, where each connection may reach another
//! pod. The evidence is the node id that responds on each new connection: the id changes once when
//! a pod restarts, and again and again behind a balancer.

/// An address belongs to one process if this many connections in a row reach the same process.
const PROBES: u8 = 8;

/// An address counts as load-balanced once its node id has changed this often without a streak of
/// [`PROBES`] connections to the same process.
const BALANCED_AFTER_CHANGES: u8 = 4;

/// The streak after which an address no longer counts as load-balanced. It is longer than
/// [`PROBES`] since, given time, a balancer produces a short streak by chance.
const PROBES_ONCE_BALANCED: u8 = 4 * PROBES;

#[derive(Default)]
pub struct LoadBalancerDetector {
    /// Responses in a row from the same process.
    streak: u8,
    /// How often the process has changed since the last long streak.
    changes: u8,
}

impl LoadBalancerDetector {
    /// A new connection has reached the same process as the previous connection.
    pub fn record_same_process(&mut self) {
        self.streak = self.streak.saturating_add(1);

        let needed = if self.is_balanced() { PROBES_ONCE_BALANCED } else { PROBES };
        if self.streak >= needed {
            self.changes = 0;
        }
    }

    /// A connection has reached another process than the previous connection.
    pub fn record_other_process(&mut self) {
        self.streak = 0;
        self.changes = self.changes.saturating_add(1);
    }

    pub fn is_balanced(&self) -> bool {
        self.changes >= BALANCED_AFTER_CHANGES
    }

    pub fn is_one_process(&self) -> bool {
        self.streak >= PROBES
    }

    pub fn has_changed(&self) -> bool {
        self.changes > 0
    }

    /// Whether the process has changed more often than one restart explains.
    pub fn keeps_changing(&self) -> bool {
        self.changes > 1
    }
}
