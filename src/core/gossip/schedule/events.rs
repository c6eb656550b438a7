//! The events that other threads send to the scheduler, such as the outcome of an exchange.

use crate::core::exchange::{Counted, Summary};
use crate::core::gossip::membership::Failure;
use std::net::SocketAddr;

#[derive(Debug)]
pub enum Event {
    /// The map has changed, by a write or by a pushed record. Further changes need no event until
    /// [`Effects::needs_change_event`](crate::core::gossip::Effects::needs_change_event) says so.
    MapChanged,
    /// Only wakes the scheduler, since one of its inputs has changed: the members, who waits for
    /// them, or the outbox.
    Changed,
    /// An exchange has brought records that should have arrived earlier by push.
    MissedPush,
    /// A peer has asked us to repair our levels of the tree up to this height.
    Repair(u8),
    /// The exchange that we opened with this address has ended, or failed for this reason.
    Ended(SocketAddr, Result<Outcome, Failure>),
    /// Our wall clock or a peer's has jumped.
    ClockWasSet,
    /// We have refused a call from this address. The caller may be a new pod with another key.
    Refused(SocketAddr),
}

impl Event {
    /// What a successful exchange means for the scheduler, whoever opened it.
    pub fn of_exchange(summary: &Summary) -> impl Iterator<Item = Self> {
        let push = if summary.counted.taken == 0 {
            None
        } else if summary.counted.has_missed_push {
            Some(Self::MissedPush)
        } else {
            Some(Self::MapChanged)
        };
        let repair = match summary.claimed.height_to_repair {
            0 => None,
            height => Some(Self::Repair(height)),
        };

        [push, repair].into_iter().flatten()
    }
}

/// How an exchange that we opened has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Each side has everything that the other had.
    Complete {
        /// Whether the peer lacked anything that we had.
        moved_records: bool,
    },
    /// The exchange succeeded, but there was more to move than fits into one.
    Incomplete {
        /// Whether any record moved, in either direction.
        moved_records: bool,
    },
    /// The peer is at its connection limit.
    Busy,
    /// The peer could not be reached, or the exchange broke off. Only the scheduler makes this
    /// outcome, from the [`Failure`] in an [`Event::Ended`].
    Failed,
    /// The address is our own.
    OwnAddress,
}

impl Outcome {
    /// The outcome of an exchange that did not fail.
    pub fn of(summary: &Summary) -> Self {
        let Counted { given, taken, .. } = summary.counted;

        match summary.claimed.node {
            Some(_) if summary.is_complete() => Self::Complete { moved_records: given > 0 },
            // Retrying at once would not make room in a full store.
            Some(_) if summary.is_either_side_full() => Self::Complete { moved_records: false },
            _ => Self::Incomplete { moved_records: given + taken > 0 },
        }
    }

    pub fn is_success(self) -> bool {
        matches!(self, Self::Complete { .. } | Self::Incomplete { .. })
    }

    /// Whether the exchange did not complete, or found something that the peer lacked.
    pub(super) fn is_eventful(self) -> bool {
        self != Self::Complete { moved_records: false }
    }
}
