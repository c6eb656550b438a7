//! The buckets of the hash trie, which peers descend to find the keys in which they differ.
//!
//! A *bucket* is the set of all 64-bit key hashes that start with the same hex digits. The root has
//! no digits, and each further digit selects one of a bucket's 16 children.

use super::hex::parse_hex;
use std::fmt;

/// The depth of the trie: the hex digits of a hash.
pub const MAX_DEPTH: u8 = 16;

/// The number of a bucket's children.
pub const FAN_OUT: usize = 16;

const DIGIT_BITS: u32 = 4;

/// All keys whose hash starts with certain hex digits.
///
/// The text form is those digits, or `-` for the root.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bucket {
    /// The digits, left-aligned; the remaining bits are zero.
    bits: u64,
    /// The number of digits, at most [`MAX_DEPTH`].
    depth: u8,
}

impl Bucket {
    /// The bucket of all keys.
    pub const ROOT: Bucket = Bucket { bits: 0, depth: 0 };

    /// The bucket at `depth` that holds `hash`.
    pub fn of(hash: u64, depth: u8) -> Self {
        assert!(depth <= MAX_DEPTH, "the trie is {MAX_DEPTH} deep, not {depth}");
        Self { bits: hash & !mask_below(depth), depth }
    }

    /// The bucket that holds only `hash`.
    pub fn leaf(hash: u64) -> Self {
        Self { bits: hash, depth: MAX_DEPTH }
    }

    pub fn depth(self) -> u8 {
        self.depth
    }

    /// The child with this next digit; `None` for a leaf.
    pub fn child(self, digit: usize) -> Option<Self> {
        if self.depth == MAX_DEPTH {
            return None;
        }

        let depth = self.depth + 1;
        Some(Self { bits: self.bits | ((digit as u64) << bits_below(depth)), depth })
    }

    /// The following bucket at the same depth.
    pub fn next(self) -> Option<Self> {
        Some(Self { bits: self.last().checked_add(1)?, ..self })
    }

    /// The least hash in the bucket.
    pub fn first(self) -> u64 {
        self.bits
    }

    /// The greatest hash in the bucket.
    pub fn last(self) -> u64 {
        self.bits | mask_below(self.depth)
    }

    pub fn contains(self, hash: u64) -> bool {
        (self.first()..=self.last()).contains(&hash)
    }

    pub fn parse(text: &str) -> Option<Self> {
        if text == "-" { Some(Self::ROOT) } else { Self::ROOT.extend(text) }
    }

    /// The descendant with the further digits in `text`, which must have at least one.
    pub fn extend(self, text: &str) -> Option<Self> {
        let depth = usize::from(self.depth) + text.len();
        if text.is_empty() || depth > usize::from(MAX_DEPTH) {
            return None;
        }

        let depth = depth as u8;
        let digits = parse_hex(text, text.len())?;
        Some(Self { bits: self.bits | (digits << bits_below(depth)), depth })
    }
}

/// The hex digit of `hash` that selects a child of its bucket at `depth`.
pub fn digit_at(depth: u8, hash: u64) -> usize {
    let with_digit_first = hash.rotate_left(DIGIT_BITS * u32::from(depth));
    (with_digit_first >> bits_below(1)) as usize
}

/// How many bits of a hash follow its first `depth` digits.
pub(super) fn bits_below(depth: u8) -> u32 {
    u64::BITS - DIGIT_BITS * u32::from(depth)
}

/// The mask of the bits that follow the first `depth` digits.
fn mask_below(depth: u8) -> u64 {
    u64::MAX.checked_shr(DIGIT_BITS * u32::from(depth)).unwrap_or(0)
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.depth == 0 {
            return f.write_str("-");
        }

        let digits = self.bits >> bits_below(self.depth);
        write!(f, "{digits:0width$x}", width = usize::from(self.depth))
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::fixed_seed(512))]

        #[test]
        fn buckets_round_trip_and_nest(hash: u64, depth in 0..=MAX_DEPTH) {
            let bucket = Bucket::of(hash, depth);
            prop_assert!(bucket.contains(hash));
            prop_assert_eq!(Bucket::parse(&bucket.to_string()), Some(bucket));

            if depth < MAX_DEPTH {
                let digit = (hash >> (60 - 4 * depth)) as usize % FAN_OUT;
                let child = bucket.child(digit).unwrap();
                prop_assert_eq!(child, Bucket::of(hash, depth + 1));
                prop_assert!(bucket.first() <= child.first() && child.last() <= bucket.last());
            } else {
                prop_assert_eq!(bucket.child(0), None);
                prop_assert_eq!((bucket.first(), bucket.last()), (hash, hash));
            }
        }
    }

    #[test]
    fn a_text_that_is_too_long_or_not_canonical_is_refused() {
        for bad in ["", "--", "A", "g", "0123456789abcdef0"] {
            assert_eq!(Bucket::parse(bad), None, "{bad:?}");
        }
    }
}
