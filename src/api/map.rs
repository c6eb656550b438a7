//! Reading, writing and deleting keys. Each operation runs under one lock of the store.

use crate::api::encoding::{Allocate, BodyWriter, fill, measure};
use crate::api::json_input::Json;
use crate::api::preconditions::{ETag, Preconditions};
use crate::api::representation::{KeyState, Representation};
use crate::api::response::{JSON, NeedsMemory, OCTET_STREAM, Response};
use crate::core::sort::sort_by;
use crate::core::store::{Entry, Pairs, Put, Store, WallTime};

/// From this share of a full store on, deleting more is the wrong advice.
const TOMBSTONES_TO_BLAME_PERCENT: u64 = 10;

/// A deletion by prefix copies about this many bytes of keys at a time. All of them could be as large as
/// the store.
const BATCH_KEY_BYTES: usize = 16 * 1024;

/// Reads keys in the order requested, leaving out absent ones.
pub fn get(
    store: &Store,
    keys: &[String],
    representation: Representation,
    preconditions: &Preconditions,
    allocate: Allocate<'_>,
    wall_ms: u64,
) -> Result<Response, NeedsMemory> {
    let find = |key| store.find(key, wall_ms).map(|entry| KeyState::present(key, entry));
    let mut only = None;
    let mut several = Vec::new();
    match keys {
        [key] => only = find(&**key),
        _ => several.extend(keys.iter().filter_map(|key| find(&**key))),
    }
    if representation.is_object() {
        // Names in an object are unique.
        sort_by(&mut several, |one, other| one.key < other.key);
        several.dedup_by_key(|item| item.key);
    }
    let found = if several.is_empty() { only.as_slice() } else { &several };
    let only = only.and_then(|item| item.entry);
    let etag = etag(only);
    if let Some(response) = Response::to_conditional_read(preconditions, etag) {
        return Ok(response);
    }
    if found.is_empty() {
        return Ok(Response::problem(404, "none of these keys is present"));
    }
    let now_ms = store.cluster_time_ms(wall_ms);
    let write = |out: &mut BodyWriter| representation.write(out, found, now_ms);
    let bytes = measure(&write);
    let body = fill(allocate(bytes).ok_or(NeedsMemory { bytes })?, &write);
    let expires_ms = only.and_then(Entry::expires_ms);
    let is_default = only.is_some_and(Entry::is_default);
    let written = only.filter(|_| !is_default).map(|entry| entry.version);
    Ok(Response {
        etag,
        modified_ms: written.map(|version| version.ms()),
        written_by: written.map(|version| version.node()),
        is_default,
        ttl_ms: expires_ms.map(|expires_ms| expires_ms.saturating_sub(now_ms)),
        ..Response::ok(representation.media_type(), body)
    })
}

/// Labels a raw value as JSON or plain text, for a client that accepts no bytes. The map stores no
/// media types, so the content decides; a value that is neither gets 406.
pub fn label(response: Response, labels: &[&'static str]) -> Response {
    let text = std::str::from_utf8(&response.body);
    let fits = |label: &&str| text.is_ok_and(|text| *label != JSON || Json::parse(text).is_ok());
    match labels.iter().copied().find(fits) {
        _ if response.status != 200 => response,
        None => Response::not_acceptable(OCTET_STREAM),
        content_type => Response { content_type, ..response },
    }
}

/// Writes a value: 201 if the key had none, 204 if it had.
pub fn put(
    store: &mut Store,
    key: &str,
    value: Vec<u8>,
    ttl_ms: Option<u64>,
    preconditions: &Preconditions,
    wall: WallTime,
) -> Response {
    if store.is_closed() {
        return Response::draining();
    }
    if !allows(store, key, preconditions, wall.ms) {
        return Response::precondition_failed(preconditions);
    }
    let (status, version) = match store.put(key, value, ttl_ms, wall) {
        Put::Created(version) => (201, version),
        Put::Replaced(version) => (204, version),
        refused => return refusal(store, refused),
    };
    Response { etag: Some(ETag::Version(version)), ..Response::empty(status) }
}

/// Writes all values, or none.
pub fn put_form(store: &mut Store, form: Pairs, ttl_ms: Option<u64>, wall: WallTime) -> Response {
    if store.is_closed() {
        return Response::draining();
    }
    match store.put_all(form, ttl_ms, wall) {
        Ok(()) => Response::empty(204),
        Err(refused) => refusal(store, refused),
    }
}

fn refusal(store: &Store, refused: Put) -> Response {
    let tombstone_percent = 100 * store.tombstone_bytes() / store.bytes().max(1);
    let reason = match refused {
        Put::EndOfTime => {
            "a key's version is the greatest possible, and nothing can replace or delete it: use another key"
        }
        _ if tombstone_percent >= TOMBSTONES_TO_BLAME_PERCENT => &format!(
            "the store is full (MAX_STORE_BYTES), and {tombstone_percent} % of it are the tombstones of {} deleted \
             keys: wait for TOMBSTONE_TTL, shorten it, or raise the limit",
            store.tombstones()
        ),
        _ => "the store is full (MAX_STORE_BYTES): delete something, or raise the limit",
    };
    Response::problem(507, reason)
}

/// Deletes all the keys, or none: 204 if at least one of them was present.
pub fn delete(
    store: &mut Store,
    keys: &[String],
    preconditions: &Preconditions,
    wall: WallTime,
) -> Response {
    if store.is_closed() {
        return Response::draining();
    }
    if keys.iter().any(|key| !allows(store, key, preconditions, wall.ms)) {
        return Response::precondition_failed(preconditions);
    }
    match store.delete_all(keys, wall) {
        Ok(0) if keys.iter().any(|key| store.find(key, wall.ms).is_some()) => Response::problem(
            404,
            "none of these keys is present but by a default (DEFAULTS_DIR), which cannot be deleted",
        ),
        Ok(0) => Response::problem(404, "none of these keys is present"),
        Ok(count) => {
            Response { deleted: (keys.len() > 1).then_some(count), ..Response::empty(204) }
        }
        Err(refused) => refusal(store, refused),
    }
}

/// Deletes all keys with a prefix, or none. Defaults are not affected.
pub fn delete_prefix(store: &mut Store, prefix: &str, json: bool, wall: WallTime) -> Response {
    if store.is_closed() {
        return Response::draining();
    }

    let deleted = match delete_values(store, prefix, wall) {
        Ok(deleted) => deleted,
        Err(refused) => return refusal(store, refused),
    };
    let text = if json { format!("{{\"deleted\":{deleted}}}\n") } else { format!("{deleted}\n") };
    Response { deleted: Some(deleted), ..Response::text(text, json) }
}

fn delete_values(store: &mut Store, prefix: &str, wall: WallTime) -> Result<usize, Put> {
    let is_stored = |entry: &&Entry| !entry.is_default();

    // Only a version that cannot be exceeded makes a deletion fail. Starting with the greatest one
    // therefore fails before anything has changed, or not at all.
    let values = store.in_order().values(prefix, None, wall.ms).filter(is_stored);
    let newest = values.max_by_key(|entry| entry.version);
    let newest = Vec::from_iter(newest.map(|entry| entry.key().to_owned()));
    let mut deleted = store.delete_all(&newest, wall)?;

    let mut after = None;
    loop {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for entry in store.in_order().values(prefix, after.as_deref(), wall.ms).filter(is_stored) {
            batch.push(entry.key().to_owned());
            bytes += entry.key_bytes().len();
            if bytes >= BATCH_KEY_BYTES {
                break;
            }
        }

        deleted += store.delete_all(&batch, wall)?;
        if bytes < BATCH_KEY_BYTES {
            return Ok(deleted);
        }
        after = batch.pop();
    }
}

/// Whether the preconditions of a write hold.
fn allows(store: &Store, key: &str, preconditions: &Preconditions, wall_ms: u64) -> bool {
    if preconditions.is_empty() {
        return true;
    }
    let etag = etag(store.find(key, wall_ms));
    !preconditions.fail(etag) && !preconditions.client_has(etag)
}

fn etag(entry: Option<&Entry>) -> Option<ETag> {
    entry.map(|entry| ETag::Version(entry.version))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::{END_OF_TIME_MS, Limits, Merged, Version};

    #[test]
    fn a_store_that_is_full_of_tombstones_says_so() {
        let mut store =
            Store::new(1, 1, Limits { max_store_bytes: 1_000, tombstone_ttl_ms: 1_000 });
        let reason = |store: &Store| String::from_utf8(refusal(store, Put::Full).body).unwrap();
        let _ = store.put("deleted", Vec::new(), None, 1);
        let _ = store.put("kept", vec![0; 329], None, 1);
        assert!(reason(&store).contains("delete something"));

        let _ = store.delete("deleted", 1);
        assert!(reason(&store).contains("25 % of it are the tombstones"), "{}", reason(&store));
    }

    #[test]
    fn one_undeletable_key_saves_the_whole_prefix() {
        const WALL_MS: u64 = 1_700_000_000_000;
        let mut store =
            Store::new(1, 1, Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: 1_000 });
        for number in 0..500 {
            let _ = store.put(&format!("a/{number}"), Vec::new(), None, WALL_MS);
        }
        let last = Version::new(END_OF_TIME_MS - 1, u16::MAX, 2);
        assert_eq!(store.merge(Entry::lasting("a/last", last, []), WALL_MS), Merged::Taken);
        assert_eq!(delete_prefix(&mut store, "a/", false, WALL_MS.into()).status, 507);
        assert_eq!(store.live(), 501);
    }
}
