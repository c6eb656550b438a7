//! The parameters in the query of a request, such as `k=KEY&wait=30s`.

use crate::api::decoding::{decode_field, split_fields};
use crate::api::response::Response;
use crate::core::duration::parse_duration;
use crate::core::wire::MAX_KEY_BYTES;
use std::borrow::Cow;
use std::fmt::Display;
use std::ops::RangeInclusive;

/// A query. A route reads each parameter that it knows exactly once, and then calls
/// [`Parameters::refuse_unread`] to reject any others.
///
/// Every lookup scans the text, because a parsed list could take 24 times as much memory.
pub struct Parameters<'a> {
    query: &'a str,
    /// How many parameters have not been read yet.
    unread: usize,
}

impl<'a> Parameters<'a> {
    /// Checks that all names and values can be decoded.
    pub fn parse(query: &'a str) -> Result<Self, Response> {
        let mut unread = 0;
        for (name, value) in split_fields(query) {
            decode_field(name)?;
            decode_field(value)?;
            unread += 1;
        }
        Ok(Self { query, unread })
    }

    /// Checks the values of all `k` parameters, and returns the first `max_collected` of them.
    pub fn keys(
        &mut self,
        max_key_bytes: usize,
        max_collected: usize,
    ) -> Result<Vec<String>, Response> {
        let mut keys = Vec::new();
        for encoded in self.encoded_values("k") {
            let key = checked_key(decode_field(encoded)?, max_key_bytes)?;
            self.unread -= 1;
            if keys.len() < max_collected {
                keys.push(key);
            }
        }
        Ok(keys)
    }

    /// The value of a parameter that may be given only once.
    pub fn text(&mut self, name: &'static str) -> Result<Option<Cow<'a, str>>, Response> {
        if self.unread == 0 {
            return Ok(None);
        }

        let mut values = self.encoded_values(name);
        let Some(value) = values.next() else { return Ok(None) };
        if values.next().is_some() {
            return Err(invalid(format_args!("{name} is given more than once")));
        }

        self.unread -= 1;
        decode_field(value).map(Some)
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
                "{name} is a duration from {} ms to {} s, such as 250ms or 30s",
                allowed_ms.start(),
                allowed_ms.end() / 1000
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

    fn encoded_values(&self, wanted: &'static str) -> impl Iterator<Item = &'a str> + use<'a> {
        split_fields(self.query)
            .filter(move |(name, _)| decode_field(name).is_ok_and(|name| name == wanted))
            .map(|(_, value)| value)
    }
}

/// The 422 for a request that is well-formed, but whose parameters or body make no sense.
pub fn invalid(reason: impl Display) -> Response {
    Response::problem(422, reason)
}

/// Refuses a key longer than `max_bytes`, which is the configured limit for a write and the
/// protocol's limit for anything else.
pub fn checked_key(key: Cow<'_, str>, max_bytes: usize) -> Result<String, Response> {
    let length = key.len();
    if length <= max_bytes {
        return Ok(key.into_owned());
    }

    // The setting is named only if raising it would help.
    let setting = if max_bytes < MAX_KEY_BYTES { " (MAX_KEY_BYTES)" } else { "" };
    let reason = format!("the key has {length} bytes; the limit is {max_bytes}{setting}");
    Err(Response::problem(400, reason))
}
