//! Why a node opens an exchange. That decides which recent updates go with the hello.

use super::limits::IN_FLIGHT_FOR_MS;
use crate::core::store::RECENT_FOR_MS;

/// What an exchange is opened for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Errand {
    /// To compare the stores. The peer is expected to have had our recent updates as news.
    Compare,
    /// To bring the peer our recent updates. The peer passes them on by calling the nodes on levels
    /// 1 to `height` of its own [news tree](crate::core::news); with 0 it calls none.
    Deliver { height: u8 },
}

impl Errand {
    /// The age of the oldest updates that are worth sending with the hello.
    pub(super) fn max_update_age_ms(self) -> u64 {
        match self {
            Self::Compare => IN_FLIGHT_FOR_MS,
            Self::Deliver { .. } => RECENT_FOR_MS,
        }
    }

    /// Up to which level of the news tree the peer is asked to pass our updates on.
    pub(super) fn height(self) -> u8 {
        match self {
            Self::Compare => 0,
            Self::Deliver { height } => height,
        }
    }
}

impl Default for Errand {
    fn default() -> Self {
        Self::Deliver { height: 0 }
    }
}
