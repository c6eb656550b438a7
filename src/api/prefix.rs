//! `GET /map?prefix=PREFIX`: a page of keys with their values, or only the keys that changed.
//!
//! Every response has a [`Position`] as its ETag: the number of changes that the store has had. To
//! long-poll, a client sends the ETag back in `If-None-Match` and adds `wait`. It then gets the
//! changes since that position.

use crate::api::listing::Listing;
use crate::api::pod_names::PodNames;
use crate::api::position::{Position, latest_change_per_key};
use crate::api::preconditions::ETag;
use crate::api::representation::{KeyState, Representation};
use crate::api::response::Response;
use crate::core::store::{Entry, IndexedStore, Scope, Store, Timestamp, WallTime};
use crate::text::body::{self, Allocate, NeedsMemory};
use crate::text::encoding::{Sink, percent_encode, percent_encode_readably};

/// A longer link to the next page is omitted, since clients limit the length of headers.
const MAX_LINK_BYTES: usize = 4 * 1024;

/// A request for values by prefix.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PrefixQuery {
    pub listing: Listing,
    pub representation: Representation,
    /// How far the client has followed the changes, according to its `If-None-Match`.
    pub client_position: Option<Position>,
    /// Whether to skip writes that left a value unchanged.
    pub changed_only: bool,
}

/// Limits on the size of a response.
#[derive(Clone, Copy, Debug)]
pub struct SizeLimits {
    /// The longest response with more than one key.
    pub page_bytes: usize,
    /// The longest response of all, even with a single key.
    pub response_bytes: usize,
}

impl SizeLimits {
    fn for_several_keys(self) -> usize {
        self.page_bytes.min(self.response_bytes)
    }
}

impl PrefixQuery {
    /// A page of values, all read at one instant.
    pub fn page(
        &self,
        indexed: IndexedStore<'_>,
        limits: SizeLimits,
        names: &PodNames,
        allocate: Allocate<'_>,
        wall: WallTime,
    ) -> Result<Response, NeedsMemory> {
        let store = indexed.store();
        let position = Position::now(store);

        let bytes_of = |entry: &Entry| {
            self.representation.max_item_bytes(&KeyState::present(entry.key(), entry), names)
        };
        let page = self.listing.page(indexed, limits.for_several_keys(), &bytes_of, wall);
        if page.bytes > limits.response_bytes {
            // The page has a single entry: only the first is included regardless of its size.
            let key = page.entries[0].key();
            return Ok(too_large_alone(key, page.bytes, limits, position));
        }

        let items: Vec<_> =
            page.entries.iter().map(|entry| KeyState::present(entry.key(), entry)).collect();
        if let Some(refusal) = self.refuse_binary_value(&items) {
            return Ok(refusal);
        }

        let next = match items.last() {
            Some(last) if page.has_more => self.link_to_page_after(last.key),
            _ => None,
        };
        let now = store.cluster_time(wall);
        Ok(Response {
            etag: Some(ETag::Position(position)),
            has_more: Some(page.has_more),
            next,
            ..self.response_with(&items, page.bytes, names, allocate, now)?
        })
    }

    /// Whether nothing under the prefix has changed since the client's position.
    pub fn client_has_all(&self, store: &Store) -> bool {
        let Some(position) = self.position_in(store) else { return false };

        let scope = self.scope();
        let changes = store.changes.since(position.count, &scope);
        changes.is_some_and(|mut changes| changes.next().is_none())
    }

    /// The keys that changed since the client's position; `None` if the store cannot tell which.
    pub fn changes(
        &self,
        store: &Store,
        limits: SizeLimits,
        names: &PodNames,
        allocate: Allocate<'_>,
        wall: WallTime,
    ) -> Result<Option<Response>, NeedsMemory> {
        let Some(base) = self.position_in(store) else { return Ok(None) };
        let Some(changes) = latest_change_per_key(store, base.count, &self.scope()) else {
            return Ok(None);
        };

        let mut position = Position::now(store);
        let mut items = Vec::new();
        let mut bytes = 0;
        let mut has_more = false;
        for change in changes {
            let item = KeyState::of_changed(change, store);
            let item_bytes = self.representation.max_item_bytes(&item, names);
            if items.is_empty() && item_bytes > limits.response_bytes {
                // With this position, the client's next poll skips the key.
                position.count = change.number;
                return Ok(Some(too_large_alone(item.key, item_bytes, limits, position)));
            }

            let is_too_long = !items.is_empty() && bytes + item_bytes > limits.for_several_keys();
            if is_too_long || items.len() == self.listing.limit {
                // With this position, the client's next poll begins with this change.
                position.count = change.number - 1;
                has_more = true;
                break;
            }

            bytes += item_bytes;
            items.push(item);
        }

        if let Some(refusal) = self.refuse_binary_value(&items) {
            return Ok(Some(refusal));
        }
        Ok(Some(Response {
            etag: Some(ETag::Position(position)),
            has_more: Some(has_more),
            delta_base: Some(base),
            ..self.response_with(&items, bytes, names, allocate, store.cluster_time(wall))?
        }))
    }

    /// The client's position, unless it comes from another process.
    fn position_in(&self, store: &Store) -> Option<Position> {
        self.client_position.filter(|position| position.node == store.node())
    }

    pub fn scope(&self) -> Scope {
        Scope { prefix: self.listing.prefix.clone(), changed_only: self.changed_only }
    }

    /// The 406 for the first value that is not UTF-8, if the client accepts only text.
    fn refuse_binary_value(&self, items: &[KeyState<'_>]) -> Option<Response> {
        if self.representation != Representation::TextPairs {
            return None;
        }

        let is_binary = |value| std::str::from_utf8(value).is_err();
        let item = items.iter().find(|item| item.value().is_some_and(is_binary))?;
        Some(Response::unacceptable_value(item.key, "UTF-8"))
    }

    fn response_with(
        &self,
        items: &[KeyState<'_>],
        item_bytes: usize,
        names: &PodNames,
        allocate: Allocate<'_>,
        now: Timestamp,
    ) -> Result<Response, NeedsMemory> {
        let bytes = item_bytes + "{}\n".len();
        let body =
            body::build(bytes, allocate, &|out| self.representation.write(out, items, names, now))?;
        Ok(Response::ok(self.representation.media_type(), body))
    }

    fn link_to_page_after(&self, last_key: &str) -> Option<String> {
        let mut link = "/map?prefix=".to_owned();
        percent_encode(&mut link, self.listing.prefix.as_str());
        link.push_str("&after=");
        percent_encode(&mut link, last_key);
        write!(link, "&limit={}", self.listing.limit);

        (link.len() <= MAX_LINK_BYTES).then_some(link)
    }
}

/// A 413 that says how to read the key and how to continue after it.
fn too_large_alone(key: &str, bytes: usize, limits: SizeLimits, position: Position) -> Response {
    let max_bytes = limits.response_bytes;
    let mut encoded_key = String::new();
    percent_encode_readably(&mut encoded_key, key);

    // The command line reads `after=KEY` up to a comma or space.
    let reason = format!(
        "the next key alone would take {bytes} bytes; the limit is {max_bytes}: read it at \
         /map/{encoded_key}, and go on with after={encoded_key}, or, if you are polling, with the \
         ETag of this response"
    );
    Response { etag: Some(ETag::Position(position)), ..Response::problem(413, reason) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::Limits;

    #[test]
    fn a_client_goes_on_behind_a_value_that_is_too_long_for_a_response() {
        const WALL: WallTime = WallTime::from_unix_ms(1_700_000_000_000);
        let limits = Limits { max_store_bytes: u64::MAX / 2, tombstone_ttl_ms: 1_000_000 };
        let mut store = Store::new(1, 1, limits);
        let _ = store.changes.watch();
        let known = Some(Position::now(&store));
        for (key, length) in [("a", 100), ("b", 1)] {
            let _ = store.put(key, vec![b'x'; length], None, WALL);
        }

        let listing = Listing { limit: 10, ..Listing::default() };
        let query = PrefixQuery {
            listing,
            representation: Representation::Json,
            client_position: known,
            changed_only: false,
        };
        let limits = SizeLimits { page_bytes: 50, response_bytes: 50 };
        let names = PodNames::default();
        let poll = |query: &PrefixQuery| {
            query.changes(&store, limits, &names, &mut |_| Some(Vec::new()), WALL).ok().flatten()
        };

        let refused = poll(&query).expect("the changes are known");
        let body = String::from_utf8_lossy(&refused.body);
        assert!(refused.status == 413 && body.contains("read it at /map/a, "), "{body}");

        let Some(ETag::Position(position)) = refused.etag else { panic!("{refused:?}") };
        let rest = poll(&PrefixQuery { client_position: Some(position), ..query })
            .expect("the changes are known");
        assert_eq!((&*rest.body, rest.has_more), (&b"{\"b\":\"x\"}\n"[..], Some(false)));
    }
}
