//! The tokenizer of the wire protocol: splits a line into words, and parses the kinds of words that
//! the grammar has.
//!
//! Each value has one canonical form. The parsers return `None` for any other form, such as a
//! leading zero or upper-case hex digits.

use crate::core::store::{Bucket, Timestamp, Version, parse_hex};
use std::net::IpAddr;

/// The longest cluster name.
pub const MAX_CLUSTER_BYTES: usize = 63;

/// The widths of the words that are written in hex digits.
pub(super) const DIGEST_DIGITS: usize = 8;
const NODE_DIGITS: usize = 8;
pub const TIME_DIGITS: usize = 12;
const HASH_DIGITS: usize = 16;

/// The words that follow the verb of a line. Each method takes the next word or words.
///
/// The words end at a line feed or at the end of the bytes. So a line can be parsed where it lies
/// in a read buffer, as well as after it has been copied out.
///
/// The methods that every record needs are forced inline, since the build optimizes for size.
pub(super) struct Words<'a> {
    /// Begins with the space before the next word, if there is a next word.
    unread: &'a [u8],
}

impl<'a> Words<'a> {
    pub fn new(after_verb: &'a [u8]) -> Self {
        Self { unread: after_verb }
    }

    #[inline(always)]
    pub fn next(&mut self) -> Option<&'a [u8]> {
        let text = self.unread.strip_prefix(b" ")?;
        let end = text.iter().position(|&byte| byte == b' ' || byte == b'\n');
        let (word, unread) = text.split_at(end.unwrap_or(text.len()));
        self.unread = unread;
        Some(word)
    }

    pub fn text(&mut self) -> Option<&'a str> {
        std::str::from_utf8(self.next()?).ok()
    }

    /// The bytes behind the words that have been taken.
    pub fn unread(&self) -> &'a [u8] {
        self.unread
    }

    pub fn number(&mut self) -> Option<u64> {
        parse_decimal(self.next()?)
    }

    /// The length of a key or value.
    #[inline(always)]
    pub fn length(&mut self, max_bytes: usize) -> Option<usize> {
        let length = usize::try_from(self.number()?).ok()?;
        (length <= max_bytes).then_some(length)
    }

    /// A height in the broadcast tree.
    pub fn height(&mut self) -> Option<u8> {
        self.number()?.try_into().ok()
    }

    pub fn node(&mut self) -> Option<u32> {
        parse_node(self.next()?)
    }

    pub fn timestamp(&mut self) -> Option<Timestamp> {
        parse_timestamp(self.next()?)
    }

    pub fn bucket(&mut self) -> Option<Bucket> {
        Bucket::parse(self.text()?)
    }

    /// The name of a cluster or a pod.
    pub fn name(&mut self) -> Option<Box<str>> {
        self.text().filter(|name| is_cluster_name(name)).map(Box::from)
    }

    /// The version of an entry. Its width is fixed, which saves each record a search for the space.
    #[inline(always)]
    pub fn version(&mut self) -> Option<Version> {
        let text = self.unread.strip_prefix(b" ")?;
        let (word, unread) = text.split_at_checked(Version::TEXT_BYTES)?;
        self.unread = unread;
        Version::from_text(word)
    }

    /// Parses all remaining words, and fails if there are more than `max_words`. The line must have
    /// been passed in without its line feed.
    pub fn remaining<T>(
        &mut self,
        max_words: usize,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<Vec<T>> {
        let text = std::str::from_utf8(std::mem::take(&mut self.unread)).ok()?;

        let mut items = Vec::new();
        if let Some(words) = text.strip_prefix(' ') {
            for word in words.split(' ') {
                if items.len() == max_words {
                    return None;
                }
                items.push(parse(word)?);
            }
        }
        Some(items)
    }
}

/// Whether `name` is a valid cluster name, which has to fit into one word of the hello.
pub fn is_cluster_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=MAX_CLUSTER_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
}

pub(super) fn parse_decimal(word: &[u8]) -> Option<u64> {
    let is_canonical = matches!(word, [b'0'] | [b'1'..=b'9', ..]);
    if !is_canonical {
        return None;
    }

    let mut number: u64 = 0;
    for &byte in word {
        let digit = char::from(byte).to_digit(10)?;
        number = number.checked_mul(10)?.checked_add(digit.into())?;
    }
    Some(number)
}

pub(super) fn parse_address(word: &str) -> Option<IpAddr> {
    let address: IpAddr = word.parse().ok()?;
    let is_canonical = address.to_string() == word;
    is_canonical.then_some(address)
}

pub fn parse_node(word: &[u8]) -> Option<u32> {
    parse_hex(word, NODE_DIGITS).map(|node| node as u32)
}

pub(super) fn parse_digest(word: &[u8]) -> Option<u32> {
    parse_hex(word, DIGEST_DIGITS).map(|digest| digest as u32)
}

pub(super) fn parse_hash(word: &[u8]) -> Option<u64> {
    parse_hex(word, HASH_DIGITS)
}

/// A timestamp before [`Timestamp::END_OF_TIME`].
pub(super) fn parse_timestamp(word: &[u8]) -> Option<Timestamp> {
    let time = Timestamp::from_unix_ms(parse_hex(word, TIME_DIGITS)?);
    (time < Timestamp::END_OF_TIME).then_some(time)
}
