//! The empty file that says that the snapshot beside it was saved by a pod that was never ready.
//!
//! Such a snapshot is restored like any other, but it is not the map, and so no reason to stop
//! waiting for DNS. The mark is a file of its own because released versions must go on reading the
//! snapshot. One that is left over only prolongs that wait.

use super::folder::Folder;
use crate::core::disk::Volume;
use crate::core::gossip::Loaded;

const NAME: &str = ".unready";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum UnreadyMark {
    /// There are no files yet. The mark is set if one is saved before the pod is ready.
    Pending,
    Set,
    /// The files hold the map.
    Needless,
}

impl UnreadyMark {
    /// Looks for the mark at the start, and says what the files that were restored are worth.
    pub fn find(folder: &mut Folder, has_restored: bool) -> (Self, Loaded) {
        match (has_restored, folder.identify(NAME).is_some()) {
            (true, false) => (Self::Needless, Loaded::Snapshot),
            (true, true) => (Self::Set, Loaded::UnreadySnapshot),
            (false, true) => (Self::Set, Loaded::Nothing),
            (false, false) => (Self::Pending, Loaded::Nothing),
        }
    }

    /// Call this before a save by a pod that is not ready. The save's own sync covers the mark, and
    /// if the volume fails, the save reports that.
    pub fn set(&mut self, folder: &mut Folder) {
        if *self == Self::Pending && folder.create(NAME).is_ok() {
            *self = Self::Set;
        }
    }

    /// Call this after a save that a ready pod has begun.
    pub fn clear(&mut self, folder: &mut Folder) {
        if *self == Self::Set {
            let _ = folder.remove(NAME);
        }
        *self = Self::Needless;
    }
}
