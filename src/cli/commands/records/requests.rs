//! Sends a batch of keys in as few requests as the sidecar accepts.

use super::item::Item;
use super::report::Report;
use crate::api::backfill::{FOUND_BYTES, FOUND_SIGNS, Found};
use crate::cli::client::{ApiClient, ClientResponse, with_parameter};
use crate::cli::error::{CommandResult, failed};
use crate::core::store::Timestamp;
use crate::text::encoding::{Sink, percent_encode};
use std::time::Duration;

/// A request that the sidecar refuses is split into this many parts, which are sent again. Two such
/// splits turn even the largest form into single keys.
const RETRY_PARTS: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// Writes every key.
    Overwrite,
    /// Writes the keys that the map lacks.
    Backfill,
    /// Asks what the map has for the keys, and sends no values.
    Ask,
    /// Asks the same, and whether the map has these very values.
    Compare,
}

impl Request {
    fn writes(self) -> bool {
        matches!(self, Self::Overwrite | Self::Backfill)
    }
}

/// Takes the items of a request, and its response. That may have any status but a refusal of keys.
pub type VisitResponse<'a, 'i> =
    &'a mut dyn FnMut(&[&'i Item], ClientResponse, &mut Report) -> CommandResult;

/// Keys that the sidecar refuses are counted as rejected.
pub fn send<'i>(
    client: &ApiClient<'_>,
    request: Request,
    mut unsent: Vec<&'i Item>,
    report: &mut Report,
    visit: VisitResponse<'_, 'i>,
) -> CommandResult {
    let mut sender = Sender { client, request, report, visit };
    let ttl_of = |item: &Item| item.ttl.filter(|_| request.writes());

    // A request has a single TTL, so each group of similar TTLs takes a request. `None` is less
    // than any `Some`, so the items without a TTL form the last group.
    while let Some(longest_ttl) = unsent.iter().map(|item| ttl_of(item)).max() {
        let shortest_ttl = longest_ttl.map(shortest_ttl_extensible_to);
        let (group, others): (Vec<_>, Vec<_>) =
            unsent.into_iter().partition(|item| ttl_of(item) >= shortest_ttl);

        let ttl = longest_ttl.map(|ttl| format!("{}ms", ttl.as_millis() as u64));
        sender.send_group(&group, ttl.as_deref())?;
        unsent = others;
    }
    Ok(())
}

/// The shortest TTL that may be rounded up to `ttl`, so that its key can share a request with
/// others. A TTL is extended by at most 1 % and at most 1 s.
fn shortest_ttl_extensible_to(ttl: Duration) -> Duration {
    // `ttl` is 101 % of the shortest.
    let one_percent_of_shortest = ttl / 101;
    ttl - one_percent_of_shortest.min(Duration::from_secs(1))
}

struct Sender<'a, 'i> {
    client: &'a ApiClient<'a>,
    request: Request,
    report: &'a mut Report,
    visit: VisitResponse<'a, 'i>,
}

impl<'i> Sender<'_, 'i> {
    fn send_group(&mut self, items: &[&'i Item], ttl: Option<&str>) -> CommandResult {
        let response = self.send_once(items, ttl)?;

        // A key or a value is too long, or the map is full. Other items may still fit.
        let is_refused = matches!(response.status, 400 | 413 | 414 | 507);
        if !is_refused {
            return (self.visit)(items, response, self.report);
        }

        if let [Item { line_number, key, .. }] = items {
            let message = format!("{key:?} does not fit: {}", response.reason());
            self.report.reject(*line_number, &message);
            return Ok(());
        }

        for part in items.chunks(items.len().div_ceil(RETRY_PARTS)) {
            self.send_group(part, ttl)?;
        }
        Ok(())
    }

    /// A single value is sent as it is, since it may be too long for a form.
    fn send_once(&self, items: &[&Item], ttl: Option<&str>) -> CommandResult<ClientResponse> {
        let (single_method, target) = match self.request {
            Request::Overwrite => ("PUT", "/map".to_owned()),
            Request::Backfill => ("POST", backfill_target(items)),
            Request::Ask | Request::Compare => ("POST", "/restore?dry=true".to_owned()),
        };

        if let [item] = items {
            let target = with_parameter(&target, "k", &item.key);
            return self.send_body(single_method, target, ttl, self.value_of(item));
        }

        let mut form = String::new();
        for item in items {
            percent_encode(&mut form, &item.key);
            form.push('=');
            percent_encode(&mut form, self.value_of(item));
            form.push('&');
        }
        self.send_body("POST", target, ttl, form.as_bytes())
    }

    fn value_of<'v>(&self, item: &'v Item) -> &'v [u8] {
        if self.request == Request::Ask { &[] } else { &item.value }
    }

    fn send_body(
        &self,
        method: &str,
        target: String,
        ttl: Option<&str>,
        body: &[u8],
    ) -> CommandResult<ClientResponse> {
        if self.request.writes() {
            return self.client.write(method, target, ttl, body);
        }

        // A question must not wait for the `--replicas` of a dry run.
        self.client.post(&target, body)
    }
}

/// Names the times of the items' writes, if any is known.
fn backfill_target(items: &[&Item]) -> String {
    let mut target = "/restore".to_owned();
    if items.iter().any(|item| item.written_at != Timestamp::BEGINNING) {
        for (index, item) in items.iter().enumerate() {
            let separator = if index == 0 { "?modified=" } else { "," };
            write!(target, "{separator}{}", item.written_at.unix_ms());
        }
    }
    target
}

/// What the map had for the keys of any request but [`Request::Overwrite`].
pub struct Findings {
    /// In the order of the keys.
    pub of_keys: Vec<Found>,
    /// The room that the map's entries for those keys take.
    pub bytes: u64,
}

impl Findings {
    pub fn parse(response: ClientResponse, key_count: usize) -> CommandResult<Self> {
        let response = response.require_success()?;
        let signs = response.stat(FOUND_SIGNS).unwrap_or_default();
        let of_keys: Vec<Found> = signs.bytes().filter_map(Found::of_sign).collect();

        match response.stat(FOUND_BYTES).and_then(|bytes| bytes.parse().ok()) {
            Some(bytes) if of_keys.len() == key_count => Ok(Self { of_keys, bytes }),
            _ => Err(failed("the response does not say which keys the map has")),
        }
    }
}

/// Whether the map has what a write of the item would give it, apart from the time that is left.
pub fn is_in_map(item: &Item, found: Found) -> bool {
    match item.ttl {
        Some(_) => found == Found::SameExpiringValue,
        None => found == Found::SameLastingValue,
    }
}

/// Whether the item's value is within the sidecar's limit. If not, it is counted as rejected.
pub fn check_value_length(item: &Item, max_value_bytes: usize, report: &mut Report) -> bool {
    let fits = item.value.len() <= max_value_bytes;
    if !fits {
        report.reject(item.line_number, &format!("{:?} {}", item.key, too_long(max_value_bytes)));
    }
    fits
}

/// Completes a sentence about a key or a line.
pub fn too_long(max_value_bytes: usize) -> String {
    format!("does not fit: its value is longer than {max_value_bytes} bytes (MAX_VALUE_BYTES)")
}
