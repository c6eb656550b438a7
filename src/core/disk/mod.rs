//! Persistence: a *snapshot* of the whole map, and a *journal* of the changes since. The journal is
//! like a write-ahead log, except that a change is appended after the client's write was
//! acknowledged (write-behind).
//!
//! All file access goes through [`Volume`], so tests can simulate a power cut at every step.
//! `docs/internals/PROTOCOL.md` shows the formats.

// The files and their formats.
mod volume;
mod contents;
mod progress;
mod snapshot;
mod journal;
mod history;
mod unready_marker;

// Reading them, and keeping them up to date.
mod file_pair;
mod restore;
mod backup;
mod saver;

pub use backup::{BadJournal, read_records};
pub use contents::Rejection;
pub use journal::is_journal;
pub use restore::{FoundFiles, LacksMemoryFor, restore};
pub use saver::{Notice, SaveOutcome, SaveReason, Saver, SaverHost, VolumeLock};
pub use snapshot::{SNAPSHOT_BUFFER_BYTES, SNAPSHOT_STEP_BYTES, SnapshotWriter, is_snapshot};
pub use unready_marker::{SnapshotStatus, UnreadyMarker};
pub use volume::{CURRENT, FileId, Volume, WrittenFile};
