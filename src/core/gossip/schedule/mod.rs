//! Whom do we call next?
//!
//! The [`Scheduler`] decides that from the table of members and from the [`Event`]s of other
//! threads.

mod events;
mod calls;
mod rounds;
mod member_poll;
mod scheduler;

pub use calls::{MAX_AWAITED, MAX_OPENED, TokenBucket};
pub use events::{Event, Outcome};
pub use member_poll::SyncDemand;
pub use scheduler::{Action, Scheduler};

pub(super) use calls::MIN_TIMEOUT_MS;
pub(super) use scheduler::schedule_push_fallbacks;
