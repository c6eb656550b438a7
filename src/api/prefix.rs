//! Reading by prefix: a page of keys with their values, or the changes since a position.

use crate::api::encoding::{Allocate, Sink, fill, percent_encode};
use crate::api::feed::latest_of_each;
use crate::api::listing::Listing;
use crate::api::preconditions::{ETag, Position};
use crate::api::representation::{KeyState, Representation};
use crate::api::response::{NeedsMemory, Response};
use crate::core::store::{Entry, InOrder, Scope, Store};

/// A longer link is omitted, since clients limit the length of headers.
const MAX_LINK_BYTES: usize = 4 * 1024;

/// A request for values by prefix.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Query {
    pub listing: Listing,
    pub form: Representation,
    /// The position in `If-None-Match`.
    pub known: Option<Position>,
    /// Whether to skip writes that left a value unchanged.
    pub changed_only: bool,
}

/// Limits on the size of a response.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    /// The longest page with more than one key.
    pub page: usize,
    /// The longest page with a single key.
    pub response: usize,
}

impl Query {
    /// A page of values, all read at one instant.
    pub fn page(
        &self,
        store: InOrder<'_>,
        room: Room,
        allocate: Allocate<'_>,
        wall_ms: u64,
    ) -> Result<Response, NeedsMemory> {
        let at = Position::now(store.store());
        let bytes_of = |entry: &Entry| self.form.measure(&KeyState::present(entry.key(), entry));
        let page = self.listing.page(store, room.page.min(room.response), &bytes_of, wall_ms);
        if page.bytes > room.response {
            return Ok(too_large_alone(page.entries[0].key(), page.bytes, room.response, at));
        }

        let items: Vec<_> =
            page.entries.iter().map(|entry| KeyState::present(entry.key(), entry)).collect();
        Ok(Response {
            etag: Some(ETag::Position(at)),
            has_more: Some(page.has_more),
            next: items.last().filter(|_| page.has_more).and_then(|last| self.next(last.key)),
            ..self.response(&items, page.bytes, allocate, store.store().cluster_time_ms(wall_ms))?
        })
    }

    fn response(
        &self,
        items: &[KeyState<'_>],
        item_bytes: usize,
        allocate: Allocate<'_>,
        now_ms: u64,
    ) -> Result<Response, NeedsMemory> {
        let bytes = item_bytes + "{}\n".len();
        let buffer = allocate(bytes).ok_or(NeedsMemory { bytes })?;
        let body = fill(buffer, &|out| self.form.write(out, items, now_ms));
        Ok(Response::ok(self.form.media_type(), body))
    }

    /// The target of the next page.
    fn next(&self, last: &str) -> Option<String> {
        let mut next = "/map?prefix=".to_owned();
        percent_encode(&mut next, &*self.listing.prefix);
        next.push_str("&after=");
        percent_encode(&mut next, last);
        write!(next, "&limit={}", self.listing.limit);
        (next.len() <= MAX_LINK_BYTES).then_some(next)
    }

    /// Whether nothing under the prefix has changed since the client's position. After a wait,
    /// `seen` advances that position past the changes that were found irrelevant.
    pub fn client_has_all(&self, store: &Store, seen: Option<u64>) -> bool {
        let known = self.known.filter(|known| known.node == store.node());
        let changes = known.and_then(|known| store.changes.since(seen.unwrap_or(known.count)));
        let scope = self.scope();
        changes.is_some_and(|mut changes| !changes.any(|change| scope.has(change)))
    }

    fn scope(&self) -> Scope {
        Scope { prefix: self.listing.prefix.clone(), changed_only: self.changed_only }
    }

    /// The keys that changed since the client's position; `None` if the store no longer knows them.
    /// `seen` is as in [`Query::client_has_all`].
    pub fn changes(
        &self,
        store: &Store,
        seen: Option<u64>,
        room: Room,
        allocate: Allocate<'_>,
        wall_ms: u64,
    ) -> Result<Option<Response>, NeedsMemory> {
        let Some(base) = self.known.filter(|known| known.node == store.node()) else {
            return Ok(None);
        };
        let seen = seen.unwrap_or(base.count);
        let Some(changes) = latest_of_each(store, seen, &self.scope()) else { return Ok(None) };
        let mut at = Position::now(store);
        let mut items = Vec::new();
        let mut bytes = 0;
        let mut has_more = false;
        let page_bytes = room.page.min(room.response);
        for (count, change) in changes {
            let item = KeyState::of(change, store);
            let item_bytes = self.form.measure(&item);
            if items.is_empty() && item_bytes > room.response {
                at.count = count;
                return Ok(Some(too_large_alone(item.key, item_bytes, room.response, at)));
            }
            if !items.is_empty() && bytes + item_bytes > page_bytes
                || items.len() == self.listing.limit
            {
                // The position before this change.
                at.count = count - 1;
                has_more = true;
                break;
            }
            bytes += item_bytes;
            items.push(item);
        }
        Ok(Some(Response {
            etag: Some(ETag::Position(at)),
            has_more: Some(has_more),
            delta_base: Some(base),
            ..self.response(&items, bytes, allocate, store.cluster_time_ms(wall_ms))?
        }))
    }
}

/// A 413 that says how to read the key and how to continue after it.
fn too_large_alone(key: &str, bytes: usize, max_bytes: usize, at: Position) -> Response {
    let mut name = String::new();
    percent_encode(&mut name, key);
    let reason = format!(
        "the next key alone would take {bytes} bytes; the limit is {max_bytes}: read it at /map/{name}, and go on with after={name}, or when polling with this ETag"
    );
    Response { etag: Some(ETag::Position(at)), ..Response::problem(413, reason) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::Limits;

    #[test]
    fn a_client_goes_on_behind_a_value_that_is_too_long_for_a_response() {
        const WALL_MS: u64 = 1_700_000_000_000;
        let limits = Limits { max_store_bytes: u64::MAX / 2, tombstone_ttl_ms: 1_000_000 };
        let mut store = Store::new(1, 1, limits);
        let _ = store.changes.watch();
        let known = Some(Position::now(&store));
        for (key, length) in [("a", 100), ("b", 1)] {
            let _ = store.put(key, vec![b'x'; length], None, WALL_MS);
        }
        let listing = Listing { prefix: String::new(), after: None, limit: 10 };
        let query = Query { listing, form: Representation::Json, known, changed_only: false };
        let room = Room { page: 50, response: 50 };
        let poll = |query: &Query| {
            query.changes(&store, None, room, &mut |_| Some(Vec::new()), WALL_MS).ok().flatten()
        };
        let refused = poll(&query).expect("the changes are known");
        let body = String::from_utf8_lossy(&refused.body);
        assert!(refused.status == 413 && body.contains("read it at /map/a, "), "{body}");
        let Some(ETag::Position(at)) = refused.etag else { panic!("{refused:?}") };
        let rest = poll(&Query { known: Some(at), ..query }).expect("the changes are known");
        assert_eq!((&*rest.body, rest.has_more), (&b"{\"b\":\"x\"}\n"[..], Some(false)));
    }
}
