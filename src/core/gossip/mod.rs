//! Membership and scheduling: which peers exist, which to call and when, and which of our writes
//! each is known to hold.
//!
//! [`GossipState`] is all that a node knows besides its store, and all threads share it under one
//! lock. Its [`Members`] are the table of peers. The [`Scheduler`] decides from that table whom
//! to call, and the [`GossipLoop`] drives the scheduler and pushes fresh writes to peers.
//!
//! Throughout this folder, time is the uptime of the process in milliseconds.

// Who the peers are.
mod discovery;
mod own_address;
mod member;
mod unlisted_peers;
mod join;
mod departures;
mod members;
mod tombstone_ttls;
pub mod group;
mod peer_exchange;
mod confirmations;
mod deletion;
mod transitions;
mod clock_fault;

// The life of this node.
mod degraded;
mod lifecycle;
mod isolation;
mod rejoin;
mod drain;
mod state;
mod store_upkeep;

// Whom to call, and when.
mod gossip_loop;
mod events;
mod scheduler;
mod rounds;
mod calls;

pub use calls::{MAX_OPENED, TokenBucket};
pub use clock_fault::{CLOCK_WARNING_MS, ClockFault};
pub use confirmations::{ReplicaAcks, ReplicaCount, Replication};
pub use degraded::{Cause, MAX_DEGRADED_MS};
pub use deletion::Deletion;
pub use discovery::{Discovery, Environment, NameKind, Resolution, dns_lag_ms};
pub use drain::{Drain, DrainPhase, Exit};
pub use events::{Event, Outcome};
pub use gossip_loop::{Batching, Call, Effects, GossipHost, GossipLoop, LinkClosed, LinkStatus};
pub use group::LargerPod;
pub use isolation::{Epoch, FreezeDetector, Frozen, HEARTBEAT_MS, Now};
pub use lifecycle::{Lifecycle, Loaded, Ready, ReadyTimeout};
pub use member::{Failure, Member, Process, SETTLED_MS, SyncPoint};
pub use members::Members;
pub use own_address::is_own_address;
pub use peer_exchange::answer_about_peers;
pub use rejoin::{MAX_FORMER_IDS, NodeSettings, Rejoin};
pub use scheduler::{Action, Scheduler, Waiting};
pub use state::{CallEffects, GossipState};
pub use transitions::{Transition, Transitions};
