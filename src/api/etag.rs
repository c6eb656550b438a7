//! Entity tags (RFC 9110, section 8.8.3): they identify the state that a response shows.

use crate::api::position::Position;
use crate::core::store::{InOrder, Version};
use std::fmt::{self, Display};

/// An entity tag. It is formatted only when it is sent or compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ETag {
    /// For one key: the version of its value.
    Version(Version),
    /// For a list of keys or flags: a hash of their entries, and their number.
    Digest { hash: u64, keys: u64 },
    /// For values read by prefix: the position from which the client can poll for changes.
    Position(Position),
}

impl ETag {
    /// A tag that changes whenever a key with the prefix does.
    pub fn of_prefix(store: InOrder<'_>, prefix: &str, wall_ms: u64) -> Self {
        let digest = store.digest(prefix, wall_ms);
        Self::Digest { hash: digest.xor, keys: digest.count as u64 }
    }
}

impl Display for ETag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Version(version) => version.fmt(f),
            Self::Digest { hash, keys } => write!(f, "{hash:016x}-{keys:x}"),
            Self::Position(position) => position.fmt(f),
        }
    }
}
