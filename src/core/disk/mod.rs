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

// Reading them at the start, and keeping them up to date.
mod sources;
mod restore;
mod loader;
mod aside;
mod saver;

pub use checksum_reader::SNAPSHOT_BUFFER_BYTES;
pub use loader::Restored;
pub use rejection::Rejection;
pub use restore::{read_records, read_snapshot, restore};
pub use saver::{Host, Occasion, SaveInterval, SaveOutcome, Saver};
pub use snapshot::is_snapshot;
pub use snapshot_writer::{SNAPSHOT_STEP_BYTES, SnapshotWriter};
pub use sources::Sources;
pub use volume::{CURRENT, FileId, Volume, WrittenFile};
