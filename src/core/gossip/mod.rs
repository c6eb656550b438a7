//! Which peers exist, which to call and when, and what they are known to hold.
//!
//! [`Members`] is the one table of peers, which all threads share under a lock. The [`Scheduler`]
//! decides from it whom to call, and the [`GossipLoop`] drives the scheduler and the news.
//!
//! Throughout this folder, `P` is the type of a peer's address, and time is the uptime of the
//! process in milliseconds.

// Who the peers are.
mod discovery;
mod member;
mod acquaintances;
mod departures;
mod members;
mod hearsay;
mod confirmations;
mod transitions;

// The life of this node.
mod degraded;
mod lifecycle;
mod recovery;
mod drain;

// Whom to call, and when.
mod gossip_loop;
mod events;
mod scheduler;
mod rounds;
mod calls;

pub use calls::{MAX_OPENED, TokenBucket};
pub use confirmations::{Holders, ReplicaCount};
pub use degraded::{Cause, MAX_DEGRADED_MS};
pub use discovery::{Discovery, Environment, NameKind, Resolution};
pub use drain::{Drain, Exit};
pub use events::{Event, Outcome, record_exchange};
pub use gossip_loop::{
    Batching, Call, GossipHost, GossipLoop, GossipState, LinkClosed, LinkStatus, Orders,
};
pub use hearsay::{answer_about_peers, prepare_call, record_hearsay};
pub use lifecycle::{Lifecycle, Loaded, Ready, ReadyTimeout};
pub use member::{Failure, Member, Process, SETTLED_MS};
pub use members::Members;
pub use recovery::{MAX_FORMER_IDS, Recovery};
pub use scheduler::{Action, Scheduler, Waiting};
pub use transitions::{Transition, Transitions};
