//! The map on disk: a *snapshot* of the whole map, and a *journal* of what has changed since.
//!
//! The files are reached through [`Volume`], so tests can cut the power at every step.
//! `docs/SNAPSHOTS.md` shows the formats.

// The files and their formats.
mod volume;
mod rejection;
mod contents;
mod progress;
mod snapshot;
mod snapshot_writer;
mod checksum_reader;
mod journal;
mod history;
mod aside;

// Reading them, and keeping them up to date.
mod sources;
mod loader;
mod restore;
mod backup;
mod saver;

pub use crate::core::store::SaveInterval;
pub use backup::{BadJournal, read_records};
pub use checksum_reader::SNAPSHOT_BUFFER_BYTES;
pub use journal::is_journal;
pub use rejection::Rejection;
pub use restore::{Restored, read_snapshot, restore};
pub use saver::{Host, Notice, Occasion, SaveOutcome, Saver, VolumeLock};
pub use snapshot::is_snapshot;
pub use snapshot_writer::{SNAPSHOT_STEP_BYTES, SnapshotWriter};
pub use sources::Sources;
pub use volume::{CURRENT, FileId, Volume, WrittenFile};
