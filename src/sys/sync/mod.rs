//! What threads coordinate with: locking that ignores poisoning, a queue and a semaphore.

mod mutex;
mod event_queue;
mod semaphore;

pub use event_queue::EventQueue;
pub use mutex::lock;
pub use semaphore::{Permit, Semaphore};
