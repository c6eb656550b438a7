//! The reasons that a `refuse` line can give for ending an exchange.

use std::fmt;

/// Why a node refuses an exchange.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Refusal {
    /// The initiator speaks another version of the protocol.
    Protocol,
    /// The initiator belongs to another cluster.
    Cluster,
    /// The node has contacted itself: initiator and responder are one process.
    OwnAddress,
    /// The responder has no free connection slot.
    Busy,
    /// A message that is not in the grammar, or not allowed at this point.
    Grammar,
}

impl Refusal {
    pub const ALL: [Refusal; 5] =
        [Self::Protocol, Self::Cluster, Self::OwnAddress, Self::Busy, Self::Grammar];

    /// The word on the wire.
    pub fn word(self) -> &'static str {
        match self {
            Self::Protocol => "protocol",
            Self::Cluster => "cluster",
            Self::OwnAddress => "own-address",
            Self::Busy => "busy",
            Self::Grammar => "grammar",
        }
    }

    /// Whether the refusal means that the two nodes do not understand each other.
    pub fn is_incompatible(self) -> bool {
        matches!(self, Self::Protocol | Self::Grammar)
    }
}

impl std::error::Error for Refusal {}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Protocol => {
                "the peer speaks another protocol version, or accepts only encrypted connections"
            }
            Self::Cluster => {
                "the peer belongs to another cluster: CLUSTER must be the same everywhere"
            }
            Self::OwnAddress => "the call has come back to the node that made it",
            Self::Busy => "too many exchanges at a time",
            Self::Grammar => "not the gossip protocol",
        })
    }
}
