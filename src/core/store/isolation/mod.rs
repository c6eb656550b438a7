//! Keeps a node that was cut off for long from bringing deleted keys back.
//!
//! An *isolated* node may hold values whose tombstones the others have already purged. It drops a
//! value that a peer lacks, but only if the peer provably had it:
//!
//! 1. The node announces that it is isolated ([`LastComplete`]).
//! 2. The peer lists processes, each with a revision at which the peer had received all entries of
//!    that process ([`SeenRevisions`]).
//! 3. The list proves that the peer had the value if it names either
//!    - the node itself, with a revision at which the value existed ([`Checkpoints`]), or
//!    - another process, with a revision at which that process had the value ([`Receipts`]).
//!
//! Two things can make such a proof false, so they limit it:
//!
//! - A peer with a fast clock lacks values that it has expired early. So a value with a TTL is
//!   never dropped.
//! - A process whose virtual machine is reverted to a snapshot counts its revisions a second time,
//!   for other changes. So what a process has counted on its own proves nothing: it drops only
//!   values that were confirmed before its absence, and vouches only for receipts that it remembers
//!   giving. Its receipts are void for those who have seen its revision go back.
//!
//! Without this proof the two merge as usual: a deleted key may return, but no live key is lost.
//!
//! Anybody can open an exchange with us. So only the exchanges that we opened record revisions,
//! drop values or end an isolation. In an incoming exchange, a value that the proof covers is kept
//! but not sent. All that a caller can achieve is that we count as [in touch](super::touch), and so
//! purge tombstones when their TTL ends instead of keeping them longer.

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
