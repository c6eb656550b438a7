//! Eager push: a write is sent to all nodes at once, ahead of the periodic anti-entropy exchanges.
//!
//! A record travels one way on a *link*: a connection that is kept open after an exchange in which
//! both sides agreed to use it for pushes. The links form a broadcast [tree] over the addresses, so
//! each node gets a record once. Whatever a link cannot carry goes by an exchange instead.
//!
//! Push is best effort, and only adds speed. It never shows that two maps are equal, and the
//! periodic exchanges repair whatever it misses.

mod tree;
mod outbox;
mod reader;

pub use outbox::{Batch, Delivery, MAX_PUSH_RECORD_BYTES, Outbox};
pub use reader::PushReader;
pub use tree::{Branch, MAX_DIRECT_PEERS, MAX_OUTGOING_CONNECTIONS, branches, links_to_keep};
