//! Why a snapshot or its journal cannot be used.

use std::{fmt, io};

/// Why a file cannot be used. The text completes the sentence "cannot use the snapshot:".
#[derive(Debug)]
pub enum Rejection {
    Damaged,
    UnknownFormat,
    OtherCluster,
    TooLarge,
    /// The files do not fit into the store together, and these are the older ones.
    CrowdedOut,
    Unreadable(io::Error),
    /// Another pod has written the file, and this pod has not received all of its changes.
    Unmerged,
    /// The snapshot is usable, and so are some batches of its journal.
    DamagedJournal,
    /// The journal may hold changes that the snapshot lacks, but was not written for it.
    NewerJournal,
    /// There is a journal, but no snapshot.
    LoneJournal,
}

impl Rejection {
    /// Whether the file itself may be good, so that it is worth another try once the pod's settings
    /// or surroundings have changed.
    pub fn is_worth_retrying(&self) -> bool {
        matches!(
            self,
            Self::OtherCluster
                | Self::TooLarge
                | Self::CrowdedOut
                | Self::Unreadable(_)
                | Self::Unmerged
        )
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Damaged => "it is damaged or truncated",
            Self::UnknownFormat => "it is not a snapshot in a format that this version knows",
            Self::OtherCluster => "it belongs to another CLUSTER",
            Self::TooLarge => "it does not fit into MAX_STORE_BYTES",
            Self::CrowdedOut => "it does not fit into MAX_STORE_BYTES beside the newer files",
            Self::Unmerged => "it has changes that have not reached this pod",
            Self::DamagedJournal => "the journal is damaged, so some changes are missing",
            Self::NewerJournal => "the journal belongs to a newer snapshot or to another map, or its beginning is damaged",
            Self::LoneJournal => "it is missing, although its journal is there",
            Self::Unreadable(error) => return error.fmt(f),
        })
    }
}

impl From<io::Error> for Rejection {
    fn from(error: io::Error) -> Self {
        // An error that does not come from the operating system says that the file ended too early.
        if error.raw_os_error().is_some() { Self::Unreadable(error) } else { Self::Damaged }
    }
}
