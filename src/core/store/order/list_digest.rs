//! The digest of a list of values, from which the API makes the list's `ETag`.
//!
//! It is the XOR of a hash of each value's key and version. The version alone would not do: writes
//! over versions from a fast clock can give two keys the same one, and the two would cancel out.

use crate::core::store::digest::Digest;
use crate::core::store::entry::Entry;

/// What one value adds to the digest of a list.
pub fn list_digest(entry: &Entry) -> Digest {
    let writer = u64::from(entry.version.node).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Digest { xor: mix(entry.hash() ^ entry.version.time ^ writer), count: 1 }
}

/// The digest of several disjoint lists together.
pub fn sum(digests: impl Iterator<Item = Digest>) -> Digest {
    let mut sum = Digest::default();
    for digest in digests {
        sum.join(digest);
    }
    sum
}

/// The finalizer of SplitMix64.
fn mix(mut mixed: u64) -> u64 {
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
