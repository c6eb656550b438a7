//! What a store says if it has no room for the tombstone of an absent key: to the client that has
//! deleted the key, and to all other pods.

use super::entry::Entry;
use super::time::Timestamp;
use super::version::Version;

/// What has become of the deletion of absent keys.
#[must_use]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Remembrance {
    #[default]
    Remembered,
    /// There was no room for the tombstone of some key.
    Forgotten,
}

/// Tells every pod that a deletion was forgotten within the tombstone TTL.
///
/// The mark is the blind tombstone of a key that no client may name. So it spreads, is saved and is
/// purged like any other entry, also by a release that does not know its meaning.
pub struct ForgottenMark {
    pub(super) set_at: Timestamp,
}

impl ForgottenMark {
    pub const KEY: &str = "\0forgotten";

    #[inline]
    pub fn has_key(key: &[u8]) -> bool {
        key == Self::KEY.as_bytes()
    }

    pub(super) fn entry(version: Version) -> Entry {
        Entry::blind_tombstone(Self::KEY, version)
    }
}
