//! Which peers exist, which to call and when, and what they are known to hold.
//!
//! [`Members`] is the one table of peers, which all threads share under a lock. The [`Scheduler`]
//! decides from it whom to call, and the [`GossipLoop`] drives the scheduler and the news.
//!
//! Throughout this folder, `P` is the type of a peer's address, and time is the uptime of the
//! process in milliseconds.

// Who the peers are.
mod discovery;
mod service_name;
mod members;
mod member;
mod process;
mod met;
mod drained;
mod own_addresses;
mod balancing;
mod acquaintances;
mod confirmations;
mod transitions;

// The life of this node.
mod lifecycle;
mod missing_keys;
mod first_save;
mod drain;
mod recovery;
mod profile;
mod finished;

// Whom to call, and when.
mod gossip_loop;
mod scheduler;
mod events;
mod wanted;
mod rounds;
mod rest;
mod back_off;
mod flights;
mod token_bucket;

pub use confirmations::ReplicaCount;
pub use discovery::{Discovery, Environment};
pub use drain::Exit;
pub use events::{Event, Outcome};
pub use finished::FinishedExchange;
pub use flights::MAX_OPENED;
pub use gossip_loop::{
    Batching, GossipHost, GossipLoop, GossipState, LinkClosed, LinkStatus, Orders,
};
pub use lifecycle::{Lifecycle, Loaded, Ready, ReadyTimeout};
pub use member::{Failure, Member, SETTLED_MS};
pub use members::Members;
pub use missing_keys::Doubt;
pub use process::Process;
pub use profile::{Condition, Profile};
pub use recovery::{MAX_FORMER_IDS, Recovery};
pub use scheduler::{Action, Scheduler};
pub use service_name::{NameKind, Resolution};
pub use token_bucket::TokenBucket;
pub use transitions::{Transition, Transitions};
pub use wanted::Waiting;
