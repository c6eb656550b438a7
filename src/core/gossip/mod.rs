//! Which peers exist, which to contact and when, and what they are known to hold.
//!
//! Two types divide the work. [`Members`] holds what all threads need to know about the peers, and
//! is shared under a lock. [`Scheduler`] decides whom to call, and belongs to the gossip thread;
//! the other threads send it [`Event`]s.
//!
//! Throughout this folder, `P` is the type of a peer's address, and time is the uptime of the
//! process in milliseconds.

// Who the peers are.
mod discovery;
mod service_name;
mod members;
mod member;
mod processes;
mod balancing;
mod acquaintances;
mod confirmations;

// The life of this node.
mod lifecycle;
mod first_save;
mod drain;
mod recovery;
mod profile;
mod finished;

// Whom to call, and when.
mod scheduler;
mod events;
mod rounds;
mod rest;
mod deliveries;
mod peers;
mod peer;
mod back_off;
mod flights;
mod token_bucket;

pub use discovery::{Discovery, Environment};
pub use drain::Exit;
pub use events::{Event, Outcome};
pub use finished::FinishedExchange;
pub use flights::{MAX_OPENED, MIN_TIMEOUT_MS};
pub use lifecycle::{Lifecycle, Loaded, Outreach, Ready, ReadyTimeout};
pub use member::{Failure, Member};
pub use members::Members;
pub use peer::{SETTLED_MS, Transition};
pub use processes::Process;
pub use profile::{Condition, Profile};
pub use recovery::{MAX_FORMER_IDS, Recovery};
pub use scheduler::{Action, Scheduler};
pub use service_name::{NameKind, Resolution};
pub use token_bucket::TokenBucket;
