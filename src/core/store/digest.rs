//! The Merkle tree by which two nodes compare their entries without sending them: key hashes,
//! buckets and digests.
//!
//! A *bucket* is a node of the tree: the set of all 64-bit key hashes that start with the same hex
//! digits. The root has no digits, and each further digit selects one of a bucket's 16 children, so
//! the tree is a trie. Peers descend it to find the keys in which they differ.
//!
//! An entry's *fingerprint* is a hash of its key hash and its version. The *digest* of a bucket is
//! the XOR of its entries' fingerprints, and not a hash of its children as in a classic Merkle
//! tree. So a write updates a digest in constant time. All hashes here are part of the protocol:
//! every node must compute the same ones.

use super::version::{Version, parse_hex};
use siphasher::sip::SipHasher13;
use std::fmt;

/// The depth of the trie: the hex digits of a hash.
pub const MAX_DEPTH: u8 = 16;

/// The number of a bucket's children.
pub const FAN_OUT: usize = 16;

/// The depth at which a bucket is a [shard](super::shards), with a hash table of its own.
pub const SHARD_DEPTH: u8 = 2;

/// The number of shards. Each is small enough to grow or scan under the lock.
pub const SHARDS: usize = FAN_OUT * FAN_OUT;

const DIGIT_BITS: u32 = 4;

// The keys of SipHash. They are ASCII texts, and no secrets.
const KEY_HASH_KEYS: [u64; 2] = [0x676f_7373_6970_2d6b, 0x6579_2d68_6173_6831];
const FINGERPRINT_KEYS: [u64; 2] = [0x676f_7373_6970_2d66, 0x696e_6765_7270_7231];
const SALTED_FINGERPRINT_KEY: u64 = 0x7361_6c74_6564_2d31;

/// The stable hash that decides which buckets a key belongs to.
pub fn key_hash(key: &str) -> u64 {
    key_bytes_hash(key.as_bytes())
}

/// [`key_hash`] of a key given as bytes.
pub fn key_bytes_hash(key: &[u8]) -> u64 {
    let [key0, key1] = KEY_HASH_KEYS;
    SipHasher13::new_with_keys(key0, key1).hash(key)
}

/// An entry without its key and value: enough to tell which of two nodes has the newer entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Item {
    /// See [`key_hash`].
    pub hash: u64,
    pub version: Version,
}

impl Item {
    /// What the entry adds to the digests of its buckets.
    pub fn fingerprint(&self) -> u64 {
        self.keyed_fingerprint(FINGERPRINT_KEYS)
    }

    /// A fingerprint for the exchange with this random `salt`. A client can craft keys whose plain
    /// fingerprints cancel out, but cannot do so for a salt that is yet to be drawn.
    pub fn salted_fingerprint(&self, salt: u64) -> u64 {
        self.keyed_fingerprint([salt, SALTED_FINGERPRINT_KEY])
    }

    fn keyed_fingerprint(&self, [key0, key1]: [u64; 2]) -> u64 {
        let mut bytes = [0; 20];
        bytes[..8].copy_from_slice(&self.hash.to_be_bytes());
        bytes[8..].copy_from_slice(&self.version.to_bytes());
        SipHasher13::new_with_keys(key0, key1).hash(&bytes)
    }
}

/// The summary of a set of entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Digest {
    /// The XOR of each entry's [`Item::fingerprint`].
    pub xor: u64,
    /// The number of entries, tombstones included.
    pub count: usize,
}

impl Digest {
    /// Adds an item that is not in the set.
    pub fn add(&mut self, item: Item) {
        self.xor ^= item.fingerprint();
        self.count += 1;
    }

    /// Removes an item that is in the set.
    pub fn remove(&mut self, item: Item) {
        self.xor ^= item.fingerprint();
        self.count -= 1;
    }

    /// Adds all items of another, disjoint set.
    pub fn join(&mut self, other: Digest) {
        self.xor ^= other.xor;
        self.count += other.count;
    }

    /// Removes all items of a subset.
    pub fn subtract(&mut self, subset: Digest) {
        self.update(subset, Digest::default());
    }

    /// Accounts for a subset whose digest has changed from `before` to `after`.
    pub fn update(&mut self, before: Digest, after: Digest) {
        self.xor ^= before.xor ^ after.xor;
        self.count = self.count - before.count + after.count;
    }

    /// The digest as it is sent: XOR and count hashed to 32 bits, or `None` for an empty set.
    ///
    /// This is multiply-shift hashing (Dietzfelbinger et al., 1997), with odd factors taken from
    /// the salt. Two digests collide with probability 2⁻³¹ per salt, so the next exchange finds a
    /// difference that this one misses.
    pub fn salted(self, salt: u64) -> Option<u32> {
        if self.count == 0 {
            return None;
        }

        let xor_term = self.xor.wrapping_mul(salt | 1);
        let count_term = (self.count as u64).wrapping_mul(salt.rotate_left(32) | 1);
        let sum = xor_term.wrapping_add(count_term);
        Some((sum >> 32) as u32)
    }
}

/// The digest of several disjoint sets together.
impl std::iter::Sum for Digest {
    fn sum<I: Iterator<Item = Self>>(digests: I) -> Self {
        let mut sum = Self::default();
        for digest in digests {
            sum.join(digest);
        }
        sum
    }
}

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
    use crate::core::store::time::Timestamp;
    use proptest::prelude::*;

    /// The expected values may change only together with the protocol's version.
    #[test]
    fn hashes_are_part_of_the_protocol() {
        const SALT: u64 = 0xdb00_08b6_ddf1_81f6;
        assert_eq!(format!("{:016x}", key_hash("")), "07f5ef470c8c5fb6");
        assert_eq!(format!("{:016x}", key_hash("hello")), "75553c49ac5307fc");

        let item = Item {
            hash: key_hash("hello"),
            version: Version::new(Timestamp::from_unix_ms(1_700_000_000_000), 1, 2),
        };
        assert_eq!(format!("{:016x}", item.fingerprint()), "98860c203308727e");

        let salted = item.salted_fingerprint(SALT);
        assert_eq!(format!("{salted:016x}"), "c54bb416d69bfeb0");

        let digest = Digest { xor: salted, count: 3 }.salted(SALT);
        assert_eq!(format!("{:08x}", digest.unwrap()), "5f400eea");
    }

    fn any_item() -> impl Strategy<Value = Item> {
        (any::<u64>(), 0u64..1000).prop_map(|(hash, ms)| Item {
            hash,
            version: Version::new(Timestamp::from_unix_ms(ms), 0, 1),
        })
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(512))]

        #[test]
        fn a_digest_ignores_the_order(items in prop::collection::vec(any_item(), 0..20)) {
            let mut forwards = Digest::default();
            for &item in &items {
                forwards.add(item);
            }
            let mut backwards = Digest::default();
            for &item in items.iter().rev() {
                backwards.add(item);
            }
            prop_assert_eq!(forwards, backwards);

            for &item in &items {
                backwards.remove(item);
            }
            prop_assert_eq!(backwards, Digest::default());
        }
    }

    #[test]
    fn similar_digests_collide_under_few_salts() {
        let one = Digest { xor: 1 << 40, count: 1 };
        let other = Digest { xor: (1 << 40) + 1, count: 1 };

        let salts = (0..1000u64).map(|trial| trial.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let collisions = salts.filter(|&salt| one.salted(salt) == other.salted(salt)).count();
        assert!(collisions < 3, "{collisions} of 1000 salts");
    }

    #[test]
    fn a_salted_digest_depends_on_the_count() {
        const SALT: u64 = 0x0123_4567_89ab_cdef;
        let fewer = Digest { xor: 7, count: 1 };
        let more = Digest { xor: 7, count: 66 };

        assert_ne!(fewer.salted(SALT), more.salted(SALT));
        assert_eq!(Digest::default().salted(5), None, "empty is not zero");
    }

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
