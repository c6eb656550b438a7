//! What a store tells all other pods about the map as a whole.
//!
//! A sentinel is the blind tombstone of a key that no client may name. So it spreads, is saved and
//! is purged like any other entry, also by a release that does not know its meaning.

use super::entry::Entry;
use super::version::Version;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sentinel {
    /// The deletion of an absent key has left no tombstone, for lack of room.
    Forgotten,
    /// A backup was restored into the map.
    Restored,
}

impl Sentinel {
    pub const fn key(self) -> &'static str {
        match self {
            Self::Forgotten => "\0forgotten",
            Self::Restored => "\0restored",
        }
    }

    #[inline]
    pub fn of_key(key: &[u8]) -> Option<Self> {
        [Self::Forgotten, Self::Restored]
            .into_iter()
            .find(|sentinel| sentinel.key().as_bytes() == key)
    }

    pub(super) fn entry(self, version: Version) -> Entry {
        Entry::blind_tombstone(self.key(), version)
    }
}
