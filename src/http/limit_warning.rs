//! Tells the operator that client connections have reached their limit, why, and what to raise.

use crate::api::problems::ProblemKind;
use crate::http::parked::{Parked, SHORT_SILENCE};
use crate::node::{Counter, Node};
use std::time::{Duration, Instant};

/// The warning is repeated only after connections have stayed clear of the limit for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct LimitWarning {
    last_near_limit: Option<Instant>,
}

impl LimitWarning {
    /// If connections are near their limit, notes the problem. The warning is logged and counted
    /// only when such a period begins.
    pub fn check(&mut self, node: &Node, parked: &Parked) {
        if !node.memory.connections.is_near_limit() {
            return;
        }

        let incident = "client connections have reached their limit in the last minute";
        node.note_incident(ProblemKind::ConnectionLimit, incident);

        let previous = self.last_near_limit.replace(Instant::now());
        let has_warned = previous.is_some_and(|time| time.elapsed() < QUIET_PERIOD);
        if !has_warned {
            warn(node, parked);
        }
    }
}

fn warn(node: &Node, parked: &Parked) {
    let connections = &node.memory.connections;
    let limit = connections.limit();

    let cause = if parked.count_silent_for(SHORT_SILENCE) > limit / 2 {
        "most are silent, so the application leaks them or keeps too large a pool"
    } else {
        "most are new, so the application sends a burst of requests or leaks them quickly"
    };
    let remedy = if connections.is_limited_by_descriptors() {
        "the limit on open files"
    } else if node.config.max_connections.is_some() {
        "MAX_CONNECTIONS"
    } else {
        "the container's memory limit, or set MAX_CONNECTIONS"
    };

    node.metrics.count(Counter::ConnectionLimitReached);
    log::warn!(
        "client connections are at their limit of {limit}: {cause}; \
         further ones are served in turn; to allow more, raise {remedy}"
    );
}
