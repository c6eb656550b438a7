//! May this pod serve, and spread what it has?
//!
//! [`Lifecycle`] decides when a new process is ready, and whether it has the whole map. [`Rejoin`]
//! decides which entries a node withholds from its peers after an absence.

mod degraded;
mod readiness;
mod hold;
mod isolation;
mod rejoin;

pub use degraded::{DegradedCause, MAX_DEGRADED_MS};
pub use hold::{HoldCause, MAX_FROZEN_MS};
pub use isolation::{Epoch, FreezeDetector, Frozen, HEARTBEAT_MS, Now};
pub use readiness::{Lifecycle, Loaded, Ready, ReadyTimeout};
pub use rejoin::{MAX_FORMER_IDS, NodeSettings, Rejoin};

pub(super) use isolation::LastReplicaSync;
