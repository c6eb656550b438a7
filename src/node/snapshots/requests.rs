//! How the main thread asks the snapshot thread for a save, and learns the outcome.

use crate::core::disk::Occasion;

/// The status of a requested save.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SaveStatus {
    Unfinished,
    /// The snapshot has everything.
    InSnapshot,
    /// There was no room for a snapshot, so the latest changes are in the journal.
    InJournal,
    /// This pod's writes are in the files of another pod.
    LeftToAnother,
    Failed,
}

/// The latest request.
pub struct Requests {
    occasion: Occasion,
    /// Whether the snapshot thread has yet to take it up. It then stays unfinished for as long as
    /// that thread waits for another pod.
    pub is_new: bool,
    pub status: SaveStatus,
}

impl Default for Requests {
    fn default() -> Self {
        Self { occasion: Occasion::Running, is_new: false, status: SaveStatus::InSnapshot }
    }
}

impl Requests {
    pub fn request(&mut self, occasion: Occasion) {
        *self = Self { occasion, is_new: true, status: SaveStatus::Unfinished };
    }

    /// Call this as a save begins. Returns the request that the save answers, if there is one.
    pub fn take_up(&mut self) -> Option<Occasion> {
        self.is_new = false;
        (self.status == SaveStatus::Unfinished).then_some(self.occasion)
    }

    /// Notes how that save has ended, unless another request has come meanwhile.
    pub fn answer(&mut self, status: SaveStatus) {
        if !self.is_new {
            self.status = status;
        }
    }
}
