//! ETags, and the conditional requests that use them (RFC 9110, sections 8.8.3 and 13): `If-Match`,
//! `If-None-Match` and `If-Unmodified-Since`.
//!
//! Conditions are checked against the resource's current ETag, which is `None` for an absent key.

use crate::api::position::Position;
use crate::core::store::{IndexedStore, Version, WallTime};
use std::fmt::{self, Display};
use std::time::UNIX_EPOCH;

/// Identifies the state that a response shows. It is formatted only when it is sent or compared.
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
    pub fn of_prefix(store: IndexedStore<'_>, prefix: &str, wall: WallTime) -> Self {
        let digest = store.digest(prefix, wall);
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

/// The conditions under which a request is carried out.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Preconditions {
    if_match: Option<Tags>,
    if_none_match: Option<Tags>,
    /// Whether `If-Match` lists a weak tag, which can never match.
    has_weak_if_match: bool,
    /// `If-Unmodified-Since`, in Unix seconds.
    unmodified_since_s: Option<u64>,
}

impl Preconditions {
    /// Parses `If-Match` and `If-None-Match`; `None` if one of them is malformed.
    pub fn parse(if_match: Option<&str>, if_none_match: Option<&str>) -> Option<Self> {
        let mut parsed = Self::default();
        if let Some(text) = if_match {
            parsed.if_match = Some(Tags::parse(text, TagComparison::Strong)?);
            parsed.has_weak_if_match = text.contains("W/\"");
        }
        if let Some(text) = if_none_match {
            parsed.if_none_match = Some(Tags::parse(text, TagComparison::Weak)?);
        }
        Some(parsed)
    }

    /// Adds `If-Unmodified-Since`; `None` if the date is malformed. The date is ignored if there is
    /// an `If-Match`, which is more precise.
    pub fn set_unmodified_since(&mut self, date: &str) -> Option<()> {
        if self.has_if_match() {
            return Some(());
        }

        let time = httpdate::parse_http_date(date).ok()?;
        let unix_seconds = time.duration_since(UNIX_EPOCH).ok()?.as_secs();
        self.unmodified_since_s = Some(unix_seconds);
        Some(())
    }

    /// Whether the request is unconditional.
    pub fn is_empty(&self) -> bool {
        !self.has_if_match() && !self.has_if_none_match() && !self.has_if_unmodified_since()
    }

    pub fn has_if_match(&self) -> bool {
        self.if_match.is_some()
    }

    pub fn has_weak_if_match(&self) -> bool {
        self.has_weak_if_match
    }

    pub fn has_if_none_match(&self) -> bool {
        self.if_none_match.is_some()
    }

    pub fn has_if_unmodified_since(&self) -> bool {
        self.unmodified_since_s.is_some()
    }

    /// Whether `If-Match` or `If-Unmodified-Since` fails: the client expects another state.
    pub fn client_is_outdated(&self, current: Option<ETag>) -> bool {
        self.fails_if_unmodified_since(current) || self.fails_if_match(current)
    }

    /// Whether `If-None-Match` matches: the client has the current state already.
    pub fn client_has(&self, current: Option<impl Display>) -> bool {
        self.if_none_match.as_ref().is_some_and(|tags| tags.include(current))
    }

    /// The ETags listed in `If-None-Match`, without their quotes.
    pub fn if_none_match_tags(&self) -> impl Iterator<Item = &str> {
        let list = match &self.if_none_match {
            Some(Tags::OneOf(list)) => list.as_str(),
            Some(Tags::Any) | None => "",
        };
        list.split_terminator(TAG_TERMINATOR)
    }

    fn fails_if_match(&self, current: Option<impl Display>) -> bool {
        self.if_match.as_ref().is_some_and(|tags| !tags.include(current))
    }

    /// An absent key has no time of modification, and so never fails.
    fn fails_if_unmodified_since(&self, current: Option<ETag>) -> bool {
        let Some(ETag::Version(version)) = current else { return false };
        let modified_s = version.timestamp().unix_ms() / 1_000;
        self.unmodified_since_s.is_some_and(|since_s| modified_s > since_s)
    }
}

/// The value of `If-Match` or `If-None-Match`.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Tags {
    /// `*`, which matches any key that is present.
    Any,
    /// The tags in one string, each followed by [`TAG_TERMINATOR`]. A `Vec` of many short tags
    /// would take many times the memory of the header.
    OneOf(String),
}

/// No tag can contain a quote.
const TAG_TERMINATOR: char = '"';

/// How ETags are compared (RFC 9110, section 8.8.3.2).
#[derive(Clone, Copy, PartialEq, Eq)]
enum TagComparison {
    /// A weak tag, `W/"ETAG"`, never matches.
    Strong,
    /// A weak tag matches like any other.
    Weak,
}

impl Tags {
    /// Parses `*`, or a comma-separated list of `"ETAG"` and `W/"ETAG"`. Tags that can never match
    /// are left out.
    fn parse(text: &str, comparison: TagComparison) -> Option<Self> {
        if text.trim() == "*" {
            return Some(Self::Any);
        }

        // Extra commas are skipped: a list may have empty elements (RFC 9110, section 5.6.1.2).
        let is_separator = |char: char| char == ',' || char.is_whitespace();
        let mut list = String::new();
        let mut unparsed = text;
        loop {
            unparsed = unparsed.trim_matches(is_separator);
            let is_weak = unparsed.starts_with("W/");
            let quoted = unparsed.trim_prefix("W/");
            let (tag, after_tag) = quoted.strip_prefix('"')?.split_once('"')?;

            if !is_weak || comparison == TagComparison::Weak {
                list.push_str(tag);
                list.push(TAG_TERMINATOR);
            }

            if after_tag.is_empty() {
                return Some(Self::OneOf(list));
            }
            unparsed = after_tag.trim_start().strip_prefix(',')?;
        }
    }

    fn include(&self, current: Option<impl Display>) -> bool {
        let Some(current) = current else { return false };

        match self {
            Self::Any => true,
            Self::OneOf(list) => {
                let current = current.to_string();
                list.split_terminator(TAG_TERMINATOR).any(|tag| tag == current)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_read_as_the_rfc_writes_them() {
        let knows = |header: &str, tag| {
            Preconditions::parse(None, Some(header))
                .map(|preconditions| preconditions.client_has(tag))
        };
        let matches = |header: &str, tag| {
            Preconditions::parse(Some(header), None)
                .map(|preconditions| !preconditions.fails_if_match(tag))
        };

        for (header, tag, known, matched) in [
            ("*", Some("a"), true, true),
            ("*", None, false, false),
            ("\"a\"", Some("a"), true, true),
            ("\"a\"", Some("b"), false, false),
            ("\"a\"", None, false, false),
            ("W/\"a\"", Some("a"), true, false),
            ("\"b\", W/\"c\" ,\"a\"", Some("a"), true, true),
            ("\"a,b\"", Some("a,b"), true, true),
            ("\"\"", Some(""), true, true),
            (",\"b\",, \"a\",", Some("a"), true, true),
        ] {
            assert_eq!(knows(header, tag), Some(known), "{header}");
            assert_eq!(matches(header, tag), Some(matched), "{header}");
        }

        for bad in ["", "a", "\"a", "a\"", "\"a\" \"b\"", ",", "w/\"a\"", "*, \"a\"", "'a'"] {
            assert_eq!(knows(bad, None), None, "{bad}");
            assert_eq!(matches(bad, None), None, "{bad}");
        }

        let none = Preconditions::default();
        assert!(none.is_empty() && !none.fails_if_match(Some("a")) && !none.client_has(Some("a")));
    }
}
