//! Reads the parts of a request's head: the target, the headers, and the query parameters, such as
//! `k=KEY&wait=30s`. Each part is validated when it is read.

use crate::api::decoding::{decode_field, is_encoded_field, split_at_first, split_fields};
use crate::api::keys::Keys;
use crate::api::preconditions::Preconditions;
use crate::api::response::Response;
use crate::core::duration::{parse_duration, unit_advice};
use crate::core::store::Sentinel;
use crate::core::wire::MAX_KEY_BYTES;
use httparse::Header;
use std::borrow::Cow;
use std::fmt::Display;
use std::ops::RangeInclusive;

/// Enough for the longest key, percent-encoded, and other parameters.
pub const MAX_TARGET_BYTES: usize = 4 * MAX_KEY_BYTES;

/// The longest target with several keys. Keys may repeat, so only this bounds their number.
pub const MAX_KEYS_TARGET_BYTES: usize = 64 * 1024;

/// The method, target and headers of a request. They stay in the server's buffer.
pub struct Head<'a> {
    pub method: &'a str,
    /// The request target as it was sent, such as `/map?k=a%2Fb`.
    pub target: &'a str,
    pub(crate) parts: TargetParts<'a>,
    fields: &'a [Header<'a>],
    /// A Bloom filter of the fields' names. Most of the dozen headers that a request is asked for
    /// are absent, and the filter shows that without a search.
    name_filter: u64,
}

/// The parts of a request target, still percent-encoded.
#[derive(Clone, Copy)]
pub(crate) struct TargetParts<'a> {
    /// Only a target in absolute form, such as `http://localhost/map`, has an authority
    /// (RFC 9112, section 3.2.2).
    pub authority: Option<&'a str>,
    pub path: &'a str,
    pub query: &'a str,
}

impl<'a> Head<'a> {
    #[inline]
    pub fn new(method: &'a str, target: &'a str, fields: &'a [Header<'a>]) -> Self {
        let name_filter = fields.iter().fold(0, |bits, field| bits | filter_bits(field.name));
        Self { method, target, parts: TargetParts::of(target), fields, name_filter }
    }

    /// The values of all fields with this name, joined by commas.
    #[inline(always)]
    pub(crate) fn header_bytes(&self, name: &'static str) -> Option<Cow<'a, [u8]>> {
        let may_be_present = self.name_filter & filter_bits(name) == filter_bits(name);
        if may_be_present { join_values(self.fields, name) } else { None }
    }

    /// The same as text.
    #[inline(always)]
    pub(crate) fn header(&self, name: &'static str) -> Option<Cow<'a, str>> {
        self.header_bytes(name).map(into_text)
    }

    pub(crate) fn is_get_or_head(&self) -> bool {
        matches!(self.method, "GET" | "HEAD")
    }

    /// The `Accept` header; empty if there is none.
    pub(crate) fn accept(&self) -> Cow<'a, str> {
        self.header("Accept").unwrap_or_default()
    }

    /// `If-Match` and `If-None-Match`.
    pub(crate) fn etag_preconditions(&self) -> Result<Preconditions, Response> {
        let if_match = self.header("If-Match");
        let if_none_match = self.header("If-None-Match");
        if if_match.is_none() && if_none_match.is_none() {
            return Ok(Preconditions::default());
        }

        Preconditions::parse(if_match.as_deref(), if_none_match.as_deref()).ok_or_else(|| {
            let reason = "If-Match and If-None-Match must be * or a comma-separated list of quoted \
                          versions, as in ETag";
            Response::problem(400, reason)
        })
    }

    /// `If-Match`, `If-None-Match` and `If-Unmodified-Since`.
    ///
    /// A read ignores a malformed date, as RFC 9110 says. A write is refused instead, because it
    /// would otherwise go through without the protection that the client asked for.
    pub(crate) fn all_preconditions(&self) -> Result<Preconditions, Response> {
        let mut preconditions = self.etag_preconditions()?;
        let Some(date) = self.header("If-Unmodified-Since") else { return Ok(preconditions) };

        let is_malformed = preconditions.set_unmodified_since(&date).is_none();
        if is_malformed && !self.is_get_or_head() {
            let reason = "If-Unmodified-Since must be a date as in Last-Modified";
            return Err(Response::problem(400, reason));
        }
        Ok(preconditions)
    }

    /// An upper bound on the memory that the operation for this head takes, including the copies
    /// that are made to carry it out.
    pub(crate) fn operation_bytes(&self) -> usize {
        const COPIES: usize = 3;
        const OVERHEAD_PER_KEY: usize = 80;

        let tag_bytes = self.header_bytes("If-Match").map_or(0, |list| list.len())
            + self.header_bytes("If-None-Match").map_or(0, |list| list.len());
        let further_keys = self.parts.query.bytes().filter(|byte| *byte == b'&').count();
        COPIES * (self.target.len() + tag_bytes) + OVERHEAD_PER_KEY * further_keys
    }
}

/// One bit for the length, and one for the first letter in any case.
#[inline]
fn filter_bits(name: &str) -> u64 {
    let initial = name.bytes().next().unwrap_or_default();
    (1 << (name.len() % 32)) | (1 << (32 + initial % 32))
}

fn join_values<'a>(fields: &[Header<'a>], name: &str) -> Option<Cow<'a, [u8]>> {
    let mut joined: Option<Cow<'a, [u8]>> = None;
    for field in fields {
        if is_same_name(field.name, name) {
            match &mut joined {
                Some(earlier) => append_value(earlier.to_mut(), field.value),
                None => joined = Some(field.value.into()),
            }
        }
    }
    joined
}

/// Ignoring one bit ignores the case. That is exact, since `wanted` has only letters and dashes,
/// and a dash without that bit is a carriage return, which no name contains.
fn is_same_name(sent: &str, wanted: &str) -> bool {
    const CASE_BIT: u8 = b'a' ^ b'A';
    let is_same = |(sent, wanted): (u8, u8)| sent | CASE_BIT == wanted | CASE_BIT;
    sent.len() == wanted.len() && sent.bytes().zip(wanted.bytes()).all(is_same)
}

fn append_value(list: &mut Vec<u8>, value: &[u8]) {
    list.push(b',');
    list.extend_from_slice(value);
}

/// Bytes above 0x7F are opaque (RFC 9110, section 5.5), so invalid UTF-8 is no error.
fn into_text(value: Cow<'_, [u8]>) -> Cow<'_, str> {
    match value {
        Cow::Borrowed(bytes) => String::from_utf8_lossy(bytes),
        Cow::Owned(bytes) => String::from_utf8_lossy_owned(bytes).into(),
    }
}

impl<'a> TargetParts<'a> {
    fn of(target: &'a str) -> Self {
        let (before_query, query) = split_at_first(target, b'?');
        let Some(after_scheme) = strip_http_scheme(before_query) else {
            return Self { authority: None, path: before_query, query };
        };

        let (authority, path) = match after_scheme.find('/') {
            Some(slash) => after_scheme.split_at(slash),
            None => (after_scheme, "/"),
        };
        Self { authority: Some(authority), path, query }
    }
}

fn strip_http_scheme(url: &str) -> Option<&str> {
    let (scheme, rest) = url.split_at_checked("http://".len())?;
    scheme.eq_ignore_ascii_case("http://").then_some(rest)
}

/// A query. A route reads each parameter that it knows exactly once, and then calls
/// [`Parameters::refuse_unread`] to reject any others.
///
/// Every lookup scans the text, because a parsed list could take 24 times as much memory.
pub struct Parameters<'a> {
    query: &'a str,
    /// Whether any name or value needs decoding.
    is_encoded: bool,
    /// How many parameters have not been read yet.
    unread: usize,
    /// Becomes the first key that the route takes.
    key_buffer: String,
}

impl<'a> Parameters<'a> {
    /// Checks that all names and values can be decoded.
    pub fn parse(query: &'a str, key_buffer: String) -> Result<Self, Response> {
        let is_encoded = !query.is_empty() && is_encoded_field(query);

        let mut unread = 0;
        for (name, value) in split_fields(query) {
            if is_encoded {
                decode_field(name)?;
                decode_field(value)?;
            }
            unread += 1;
        }
        Ok(Self { query, is_encoded, unread, key_buffer })
    }

    /// Checks a key, and copies it out of the head.
    pub fn own_key(&mut self, key: &str, max_bytes: usize) -> Result<String, Response> {
        check_key(key, max_bytes)?;

        let mut owned = std::mem::take(&mut self.key_buffer);
        key.clone_into(&mut owned);
        Ok(owned)
    }

    /// Checks the values of all `k` parameters, and returns the first `max_collected` of them.
    pub fn keys(&mut self, max_key_bytes: usize, max_collected: usize) -> Result<Keys, Response> {
        let mut keys = Keys::default();
        for value in self.values("k") {
            let key = self.own_key(&value, max_key_bytes)?;
            self.unread -= 1;
            if keys.len() < max_collected {
                keys.push(key);
            }
        }
        Ok(keys)
    }

    /// The keys that a GET or DELETE names in its `k` parameters.
    pub fn named_keys(&mut self, head: &Head<'_>) -> Result<Keys, Response> {
        let allows_several = head.target.len() <= MAX_KEYS_TARGET_BYTES;

        // If only one key is allowed, collecting two is enough to notice that there are too many.
        let max_collected = if allows_several { usize::MAX } else { 2 };
        let keys = self.keys(MAX_KEY_BYTES, max_collected)?;
        if keys.len() > 1 && !allows_several {
            return Err(target_too_long(MAX_KEYS_TARGET_BYTES));
        }
        Ok(keys)
    }

    /// The value of a parameter that may be given only once.
    pub fn text(&mut self, name: &'static str) -> Result<Option<Cow<'a, str>>, Response> {
        if self.unread == 0 {
            return Ok(None);
        }

        let mut values = self.values(name);
        let Some(value) = values.next() else { return Ok(None) };
        if values.next().is_some() {
            return Err(invalid(format_args!("{name} is given more than once")));
        }

        self.unread -= 1;
        Ok(Some(value))
    }

    /// A boolean that defaults to `false`. Case is ignored, since Python and .NET write `True`.
    pub fn flag(&mut self, name: &'static str) -> Result<bool, Response> {
        let Some(text) = self.text(name)? else { return Ok(false) };

        let flag = text.to_ascii_lowercase().parse();
        flag.map_err(|_| invalid(format_args!("{name} must be true or false")))
    }

    pub fn duration_ms(
        &mut self,
        name: &'static str,
        allowed_ms: RangeInclusive<u64>,
    ) -> Result<Option<u64>, Response> {
        let Some(text) = self.text(name)? else { return Ok(None) };

        match parse_duration(&text).map(|duration| u64::try_from(duration.as_millis())) {
            Some(Ok(ms)) if allowed_ms.contains(&ms) => Ok(Some(ms)),
            _ => Err(invalid(format_args!(
                "{name} is a duration from {} ms to {} s, such as 250ms or 30s{}",
                allowed_ms.start(),
                allowed_ms.end() / 1000,
                unit_advice(&text)
            ))),
        }
    }

    /// A number from 1 to `max`.
    pub fn number(&mut self, name: &'static str, max: usize) -> Result<Option<usize>, Response> {
        let Some(text) = self.text(name)? else { return Ok(None) };

        match text.parse() {
            Ok(number) if (1..=max).contains(&number) => Ok(Some(number)),
            _ => Err(invalid(format_args!("{name} must be a number from 1 to {max}"))),
        }
    }

    /// Refuses the request with the text `usage` if it has a parameter that the route did not read.
    pub fn refuse_unread(&self, usage: &str) -> Result<(), Response> {
        if self.unread == 0 { Ok(()) } else { Err(invalid(usage)) }
    }

    /// The decoded values of the parameters with this name.
    fn values(&self, wanted: &'static str) -> impl Iterator<Item = Cow<'a, str>> + use<'a> {
        let is_encoded = self.is_encoded;
        let decode =
            move |text| if is_encoded { decode_checked(text) } else { Cow::Borrowed(text) };

        let fields = split_fields(self.query);
        fields.filter(move |(name, _)| decode(name) == wanted).map(move |(_, value)| decode(value))
    }
}

/// For a name or value that [`Parameters::parse`] has decoded before.
fn decode_checked(text: &str) -> Cow<'_, str> {
    decode_field(text).unwrap_or_default()
}

/// The 422 for a request that is well-formed, but whose parameters or body make no sense.
pub fn invalid(reason: impl Display) -> Response {
    Response::problem(422, reason)
}

pub fn checked_key(key: Cow<'_, str>, max_bytes: usize) -> Result<String, Response> {
    check_key(&key, max_bytes)?;
    Ok(key.into_owned())
}

/// Refuses the sidecar's own keys, and a key longer than `max_bytes`. That is the configured limit
/// for a write, and the protocol's limit for anything else.
#[inline]
fn check_key(key: &str, max_bytes: usize) -> Result<(), Response> {
    if Sentinel::of_key(key.as_bytes()).is_some() {
        return Err(reserved_key(key));
    }
    if key.len() <= max_bytes { Ok(()) } else { Err(key_too_long(key.len(), max_bytes)) }
}

#[cold]
fn reserved_key(key: &str) -> Response {
    Response::problem(400, format_args!("the key {key:?} is reserved for the sidecar: use another"))
}

fn key_too_long(length: usize, max_bytes: usize) -> Response {
    // The setting is named only if raising it would help.
    let setting = if max_bytes < MAX_KEY_BYTES { " (MAX_KEY_BYTES)" } else { "" };
    let reason = format!("the key has {length} bytes; the limit is {max_bytes}{setting}");
    Response::problem(400, reason)
}

pub fn target_too_long(max_bytes: usize) -> Response {
    let reason = format!("the URL is longer than {max_bytes} bytes: name fewer keys");
    Response::problem(414, reason)
}
