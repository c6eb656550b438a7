//! Keeps a node that was cut off for long from bringing deleted keys back.
//!
//! An *isolated* node may hold values whose tombstones the others have already purged. It drops a
//! value that a peer lacks, but only if the peer provably had it:
//!
//! 1. The node announces that it is isolated ([`LastComplete`]).
//! 2. The peer says up to which revision it has had everything of each process ([`SeenRevisions`]).
//! 3. That proves that the peer had the value if it names a revision of the node at which the value
//!    existed ([`Checkpoints`]), or a process that had confirmed the value by then ([`Receipts`]).
//!
//! Without this proof the two merge as usual: a deleted key may return, but no live key is lost.
//!
//! Anybody can open an exchange with us. So only the exchanges that we opened record revisions,
//! drop values or end an isolation. In an incoming exchange the value is merely not sent. The most
//! that the other side can cause is that tombstones are purged on time.

mod last_complete;
mod halts;
mod node_revision;
mod seen;
mod checkpoints;
mod receipts;
mod proof;

pub use checkpoints::{Checkpoint, Checkpoints, MAX_CHECKPOINTS};
pub use halts::{HEARTBEAT_MS, Halts};
pub use last_complete::LastComplete;
pub use node_revision::NodeRevision;
pub use receipts::{MAX_RECEIPTS, Receipt, Receipts};
pub use seen::{MAX_SEEN, SeenRevisions};
