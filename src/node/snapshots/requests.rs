//! How the main thread asks the snapshot thread for a save, and learns the outcome.

use crate::core::disk::Occasion;

/// The status of a save.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SaveStatus {
    Unfinished,
    Done,
    Failed,
    /// Another pod holds the lock on the files, and saves the same map.
    LeftToAnother,
}

pub struct Requests {
    /// A requested save that the snapshot thread has not begun yet.
    pub pending: Option<Occasion>,
    /// The status of the save that was begun last, whether it was requested or simply due.
    pub latest_save: SaveStatus,
}

impl Requests {
    /// The status of the last request.
    pub fn status(&self) -> SaveStatus {
        match self.latest_save {
            // The thread is waiting for the lock, and will not get to a pending request.
            SaveStatus::LeftToAnother => SaveStatus::LeftToAnother,
            _ if self.pending.is_some() => SaveStatus::Unfinished,
            status => status,
        }
    }
}
