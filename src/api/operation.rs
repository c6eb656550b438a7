//! What a well-formed request asks for: the result of routing, and the input of the handler.

use crate::api::listing::Listing;
use crate::api::pairs::PairsFormat;
use crate::api::position::Position;
use crate::api::preconditions::Preconditions;
use crate::api::prefix::PrefixQuery;
use crate::api::representation::Representation;
use crate::api::response::{Response, TextFormat};
use crate::core::gossip::ReplicaCount;
use crate::core::store::Scope;

/// The longest wait of a blocking query or for replicas, in milliseconds.
pub const MAX_WAIT_MS: u64 = 60_000;

/// The longest time to live, in milliseconds: a leap year.
pub const MAX_TTL_MS: u64 = 366 * 24 * 3_600_000;

/// The most replicas that a write can wait for.
pub const MAX_REPLICAS: usize = 1_000;

/// An operation, or the response that refuses the request.
pub type Routed = Result<Operation, Response>;

/// A request whose parameters and headers have been checked.
///
/// A read with `wait_ms` is a *blocking query*: the response is held back for up to that long,
/// until there is something that the client does not have yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Operation {
    /// Show the status page, for a browser.
    StatusPage,
    /// Show the keys that have a prefix and sort after `after`, for a browser.
    SearchPage { prefix: String, after: Option<String> },
    /// Read these keys, in this order.
    Get {
        keys: Vec<String>,
        representation: Representation,
        preconditions: Preconditions,
        /// The media types that the value may be labelled with, best first. Empty unless `Accept`
        /// excludes raw bytes.
        labels: Vec<&'static str>,
        wait_ms: Option<u64>,
    },
    /// Read the keys that have a prefix, with their values.
    GetValues { query: PrefixQuery, preconditions: Preconditions, wait_ms: Option<u64> },
    /// Stream the keys that have a prefix, then their changes.
    Feed {
        scope: Scope,
        /// Where a client that reconnects wants to resume: its `Last-Event-ID`.
        last: Option<Position>,
        heartbeat_ms: u64,
    },
    /// Write the body as the value of this key.
    Put {
        key: String,
        ttl_ms: Option<u64>,
        preconditions: Preconditions,
        /// Whether the response has the new version as its `ETag`. That of `PUT /map?k=KEY` does
        /// not, as in k8s-gossipcar, the sidecar that this one can replace.
        sends_etag: bool,
        replicas: Option<Replicas>,
    },
    /// Write all keys and values of the body.
    PutForm { format: PairsFormat, ttl_ms: Option<u64>, replicas: Option<Replicas> },
    /// Delete these keys.
    Delete { keys: Vec<String>, preconditions: Preconditions, replicas: Option<Replicas> },
    /// Delete all keys that have a prefix.
    DeletePrefix { prefix: String, format: TextFormat, replicas: Option<Replicas> },
    /// List keys without their values.
    List {
        listing: Listing,
        format: TextFormat,
        preconditions: Preconditions,
        wait_ms: Option<u64>,
    },
    /// Evaluate one feature flag.
    Flag { name: String },
    /// Evaluate all feature flags.
    Flags { preconditions: Preconditions },
    /// Report counters and gauges.
    Stats { format: TextFormat },
    /// List the other sidecars.
    Peers { format: TextFormat },
    /// List what is wrong with the node.
    Problems { format: TextFormat },
    /// Report counters and gauges in the format of Prometheus.
    Metrics,
    /// Say whether the process is alive.
    Healthz,
    /// Say whether the node is ready.
    Readyz,
}

impl Operation {
    /// Whether the operation leaves the map as it is. A new operation has to be listed on one side.
    pub(crate) fn only_reads(&self) -> bool {
        match self {
            Self::Put { .. }
            | Self::PutForm { .. }
            | Self::Delete { .. }
            | Self::DeletePrefix { .. } => false,

            Self::StatusPage
            | Self::SearchPage { .. }
            | Self::Get { .. }
            | Self::GetValues { .. }
            | Self::Feed { .. }
            | Self::List { .. }
            | Self::Flag { .. }
            | Self::Flags { .. }
            | Self::Stats { .. }
            | Self::Peers { .. }
            | Self::Problems { .. }
            | Self::Metrics
            | Self::Healthz
            | Self::Readyz => true,
        }
    }

    /// Whether this is a read whose body depends on `Accept`.
    pub(crate) fn is_negotiated(&self) -> bool {
        matches!(
            self,
            Self::Get { .. }
                | Self::GetValues { .. }
                | Self::List { .. }
                | Self::Stats { .. }
                | Self::Peers { .. }
                | Self::Problems { .. }
        )
    }
}

/// How many other nodes must hold a write before the client gets its response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Replicas {
    pub wanted: ReplicaCount,
    /// How long to wait for their confirmations.
    pub wait_ms: u64,
}
