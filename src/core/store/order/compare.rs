//! Comparing keys eight bytes at a time. musl's `memcmp` takes them one by one, and neighbouring
//! keys share long prefixes.

use std::cmp::Ordering;

const WORD_BYTES: usize = size_of::<u64>();

/// How many bytes the two keys have in common at their start.
pub fn common_prefix_len(left: &[u8], right: &[u8]) -> usize {
    let mut len = 0;
    while let (Some(left_word), Some(right_word)) = (word_at(left, len), word_at(right, len)) {
        if left_word != right_word {
            // In a little-endian word, the first bytes are the lowest.
            let equal_bits = (left_word ^ right_word).trailing_zeros();
            return len + (equal_bits / u8::BITS) as usize;
        }
        len += WORD_BYTES;
    }

    let remaining_pairs = left[len..].iter().zip(&right[len..]);
    len + remaining_pairs.take_while(|(left, right)| left == right).count()
}

/// The word that starts at `offset`, unless the key ends before the word does.
fn word_at(key: &[u8], offset: usize) -> Option<u64> {
    let bytes = key.get(offset..)?.first_chunk()?;
    Some(u64::from_le_bytes(*bytes))
}

/// The same as `left.cmp(right)`.
pub fn compare(left: &[u8], right: &[u8]) -> Ordering {
    let len = common_prefix_len(left, right);
    left.get(len).cmp(&right.get(len))
}

pub fn starts_with(key: &[u8], prefix: &[u8]) -> bool {
    common_prefix_len(key, prefix) == prefix.len()
}

/// The same as `list.insert(index, item)`, for which musl's `memmove` copies byte by byte.
pub fn insert<T>(list: &mut Vec<T>, index: usize, mut item: T) {
    for later in &mut list[index..] {
        std::mem::swap(later, &mut item);
    }
    list.push(item);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::fixed_seed(512))]

        #[test]
        fn it_agrees_with_the_standard_library(
            shared in prop::collection::vec(any::<u8>(), 0..20),
            ends in prop::array::uniform2(prop::collection::vec(254..=255u8, 0..12)),
        ) {
            let [left, right] = ends.map(|end| [&shared[..], &end].concat());
            prop_assert_eq!(compare(&left, &right), left.cmp(&right));
            prop_assert_eq!(starts_with(&left, &right), left.starts_with(&right));
        }
    }
}
