//! Reading, writing and deleting keys. The caller holds the store's lock for the whole of a call.

use crate::api::json_input::Json;
use crate::api::pod_names::PodNames;
use crate::api::preconditions::{ETag, Preconditions};
use crate::api::representation::{KeyState, Representation};
use crate::api::response::{JSON, OCTET_STREAM, PLAIN_TEXT, Response, TextFormat};
use crate::api::room;
use crate::core::store::{Entry, Observer, Pairs, Put, Remembrance, Store, Version, WallTime};
use crate::text::body::{self, Allocate, BodyWriter, NeedsMemory};

/// A deletion by prefix copies about this many bytes of keys at a time. A copy of all its keys
/// could be as large as the store.
const BATCH_KEY_BYTES: usize = 16 * 1024;

/// Reads keys, leaving out absent ones.
pub fn get(
    store: &Store,
    keys: &[String],
    representation: Representation,
    preconditions: &Preconditions,
    names: &PodNames,
    allocate: Allocate<'_>,
    wall: WallTime,
) -> Result<Response, NeedsMemory> {
    // A single key is the common case, and needs no `Vec`.
    let single;
    let several;
    let found = if let [key] = keys {
        single = find(store, key, wall);
        single.as_slice()
    } else {
        several = find_several(store, keys, representation, wall);
        several.as_slice()
    };

    // Only the response to a request for a single key has an ETag and other metadata.
    let single_entry = match found {
        [item] if keys.len() == 1 => item.entry,
        _ => None,
    };
    if let Some(response) = Response::instead_of_read(preconditions, etag_of(single_entry)) {
        return Ok(response);
    }
    if found.is_empty() {
        return Ok(Traces::of(store, keys, wall).none_present());
    }

    let now = store.cluster_time(wall);
    let write = |out: &mut BodyWriter| representation.write(out, found, names, now);
    let body = body::build(body::measure(&write), allocate, &write)?;

    let media_type = representation.media_type();
    let Some(entry) = single_entry else { return Ok(Response::ok(media_type, body)) };

    let is_default = entry.is_default();
    Ok(Response {
        etag: Some(ETag::Version(entry.version)),
        ttl_ms: entry.value_expiry().map(|expires_at| expires_at.ms_since(now)),
        modified_at: (!is_default).then(|| entry.version.timestamp()),
        written_by: (!is_default).then(|| entry.version.node()),
        is_default,
        has_tombstone: is_default && store.entry(&keys[0]).is_some(),
        ..Response::ok(media_type, body)
    })
}

fn find<'a>(store: &'a Store, key: &'a str, wall: WallTime) -> Option<KeyState<'a>> {
    store.find(key, wall).map(|entry| KeyState::present(key, entry))
}

/// The keys that are present, in the order requested. For a JSON object, whose names have to be
/// unique, they are sorted and repeats are dropped.
fn find_several<'a>(
    store: &'a Store,
    keys: &'a [String],
    representation: Representation,
    wall: WallTime,
) -> Vec<KeyState<'a>> {
    let mut found: Vec<_> = keys.iter().filter_map(|key| find(store, key, wall)).collect();
    if representation.is_object() {
        found.sort_unstable_by(|left, right| left.key.cmp(right.key));
        found.dedup_by_key(|item| item.key);
    }
    found
}

/// Gives a body of raw values the first of `media_types` that its content fits: JSON, plain text or
/// bytes. The map stores no media types. A body that fits none gets a 406, which names `key`.
pub fn with_fitting_media_type(
    response: Response,
    key: &str,
    media_types: &[&'static str],
) -> Response {
    if response.status != 200 || media_types.is_empty() {
        return response;
    }

    match media_types.iter().find(|media_type| is_valid_as(media_type, &response.body)) {
        Some(media_type) => Response { content_type: Some(media_type), ..response },
        None if media_types.contains(&PLAIN_TEXT) => Response::unacceptable_value(key, "UTF-8"),
        None => Response::unacceptable_value(key, "JSON"),
    }
}

fn is_valid_as(media_type: &str, value: &[u8]) -> bool {
    match simdutf8::basic::from_utf8(value) {
        Ok(text) if media_type == JSON => Json::parse(text).is_ok(),
        Ok(_) => true,
        Err(_) => media_type == OCTET_STREAM,
    }
}

/// Writes a value: 201 if the key was absent, 204 if its value was replaced.
pub fn put(
    store: &mut Store,
    key: &str,
    value: Vec<u8>,
    ttl_ms: Option<u64>,
    preconditions: &Preconditions,
    wall: WallTime,
    observer: Observer<'_>,
) -> Response {
    if !preconditions_hold(store, key, preconditions, wall) {
        return failed_precondition(store, preconditions);
    }

    let (status, version) = match store.put_observed(key, value, ttl_ms, wall, observer) {
        Put::Created(version) => (201, version),
        Put::Replaced(version) => (204, version),
        refused => return refusal(store, refused, wall),
    };
    Response { etag: Some(ETag::Version(version)), ..Response::empty(status) }
}

/// Writes all values, or none.
pub fn put_form(
    store: &mut Store,
    form: Pairs,
    ttl_ms: Option<u64>,
    wall: WallTime,
    observer: Observer<'_>,
) -> Response {
    match store.put_all(form, ttl_ms, wall, observer) {
        Ok(()) => Response::empty(204),
        Err(refused) => refusal(store, refused, wall),
    }
}

/// Deletes all the keys, or none: 204 if at least one of them was present. See
/// [`Store::delete_absent`] for the others, and for `max_key_bytes`.
pub fn delete(
    store: &mut Store,
    keys: &[String],
    max_key_bytes: usize,
    preconditions: &Preconditions,
    wall: WallTime,
    observer: Observer<'_>,
) -> Response {
    if !keys.iter().all(|key| preconditions_hold(store, key, preconditions, wall)) {
        return failed_precondition(store, preconditions);
    }

    // A tombstone would also delete a value on another pod, which no precondition has seen.
    let needs_tombstone =
        |key: &&String| preconditions.is_empty() && !store.has_stored_value(key, wall);
    let absent_keys: Vec<&String> = keys.iter().filter(needs_tombstone).collect();

    let deleted = match store.delete_all(keys, wall, observer) {
        Ok(deleted) => deleted,
        Err(refused) => return refusal(store, refused, wall),
    };
    let traces = Traces::of(store, keys, wall);
    let remembrance = store.delete_absent(&absent_keys, max_key_bytes, wall, observer);
    deletion_response(store, keys, deleted, traces, remembrance)
}

/// The response to a DELETE of `keys` that has deleted so many values. The `traces` are from before
/// the request has left tombstones of its own.
pub fn deletion_response(
    store: &Store,
    keys: &[String],
    deleted: usize,
    traces: Traces,
    remembrance: Remembrance,
) -> Response {
    let response = match deleted {
        0 if keys.iter().any(|key| store.defaults().get(key).is_some()) => only_defaults(),
        0 => traces.none_present(),
        _ if keys.len() == 1 => Response::empty(204),
        count => Response { deleted: Some(count), ..Response::empty(204) },
    };
    Response { remembrance, ..response }
}

/// For the 504 of a DELETE that could not ask its replicas for `missing` of its `named` keys.
pub fn describe_undeleted(missing: usize, named: usize, is_store_full: bool) -> String {
    let keys = match (missing, named) {
        (_, 1) => "this key was".to_owned(),
        (1, _) => format!("1 of the {named} keys was"),
        _ => format!("{missing} of the {named} keys were"),
    };

    // A full store cannot take all of a replica's entries, however often it asks.
    let place = if is_store_full { " on another pod, since this one is full" } else { "" };
    format!("{keys} not deleted, and may exist on other pods: repeat the request{place}")
}

fn only_defaults() -> Response {
    let reason = "none of these keys is present, except as a default from DEFAULTS_DIR, and \
                  defaults cannot be deleted";
    Response::problem(404, reason)
}

/// Deletes all keys with a prefix, or none. Defaults are not affected.
pub fn delete_prefix(
    store: &mut Store,
    prefix: &str,
    format: TextFormat,
    wall: WallTime,
    observer: Observer<'_>,
) -> Response {
    let deleted = match delete_in_batches(store, prefix, wall, observer) {
        Ok(deleted) => deleted,
        Err(refused) => return refusal(store, refused, wall),
    };
    let text = match format {
        TextFormat::Plain => format!("{deleted}\n"),
        TextFormat::Json => format!("{{\"deleted\":{deleted}}}\n"),
    };
    Response { deleted: Some(deleted), ..Response::text(text, format) }
}

/// Returns the number of keys deleted.
fn delete_in_batches(
    store: &mut Store,
    prefix: &str,
    wall: WallTime,
    observer: Observer<'_>,
) -> Result<usize, Put> {
    let is_written = |entry: &&Entry| !entry.is_default();

    // A deletion fails only if the key's version is the greatest possible, and if any key has that
    // version, the newest does. So the newest goes first: a failure then leaves all keys in place.
    let values = store.indexed().values(prefix, None, wall).filter(is_written);
    let newest = values.max_by_key(|entry| entry.version);
    let newest_key = newest.map(|entry| entry.key().to_owned());
    let mut deleted = store.delete_all(newest_key.as_slice(), wall, observer)?;

    let mut after = None;
    loop {
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        for entry in store.indexed().values(prefix, after.as_deref(), wall).filter(is_written) {
            batch.push(entry.key().to_owned());
            batch_bytes += entry.key_bytes().len();
            if batch_bytes >= BATCH_KEY_BYTES {
                break;
            }
        }
        deleted += store.delete_all(&batch, wall, observer)?;

        let was_last_batch = batch_bytes < BATCH_KEY_BYTES;
        if was_last_batch {
            return Ok(deleted);
        }
        after = batch.pop();
    }
}

/// Whether the preconditions allow a write or deletion of the key.
fn preconditions_hold(
    store: &Store,
    key: &str,
    preconditions: &Preconditions,
    wall: WallTime,
) -> bool {
    // Most writes are unconditional, and are spared the lookup.
    if preconditions.is_empty() {
        return true;
    }

    let etag = etag_of(store.find(key, wall));
    // For a write, `client_has` is a failure too: `If-None-Match` names states not to overwrite.
    let fails = preconditions.client_is_outdated(etag) || preconditions.client_has(etag);
    !fails
}

/// The 412. A closed store gets 503 instead, so that the client asks a pod whose copy is current.
fn failed_precondition(store: &Store, preconditions: &Preconditions) -> Response {
    if store.is_closed_to_writes() {
        return Response::draining();
    }
    Response::precondition_failed(preconditions)
}

fn etag_of(entry: Option<&Entry>) -> Option<ETag> {
    entry.map(|entry| ETag::Version(entry.version))
}

/// What the store knows of an absent key's past. A request for several keys is told nothing.
#[derive(Clone, Copy, Default)]
pub struct Traces {
    deletion: Option<Version>,
    has_tombstone: bool,
}

impl Traces {
    pub fn of(store: &Store, keys: &[String], wall: WallTime) -> Self {
        let [key] = keys else { return Self::default() };
        Self { deletion: store.find_deletion(key, wall), has_tombstone: store.entry(key).is_some() }
    }

    /// The 404.
    fn none_present(self) -> Response {
        let Self { deletion, has_tombstone } = self;
        let response = Response::problem(404, "none of these keys is present");
        Response { deletion, has_tombstone, ..response }
    }
}

/// The 503 or 507 for a write or deletion that the store has refused.
pub fn refusal(store: &Store, refused: Put, wall: WallTime) -> Response {
    match refused {
        Put::Closed => Response::draining(),
        Put::EndOfTime => Response::problem(
            507,
            "a key's version is the greatest possible, so the key cannot be overwritten or \
             deleted: use another key",
        ),
        _ => {
            let account = room::describe(store, wall);
            Response::problem(507, format_args!("the store is full: {account}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::store::{Limits, Merged, Timestamp, UNOBSERVED, Version};

    #[test]
    fn a_closed_store_answers_503_before_412_and_404() {
        let mut store =
            Store::new(1, 1, Limits { max_store_bytes: 1_000, tombstone_ttl_ms: 1_000 });
        let _ = store.put("present", Vec::new(), None, WallTime::from_unix_ms(1));
        store.close_to_writes();

        let store = &mut store;
        let wall = WallTime::from_unix_ms(2);
        let must_exist = Preconditions::parse(Some("*"), None).unwrap();
        for preconditions in [&Preconditions::default(), &must_exist] {
            for key in ["present", "absent"] {
                let written = put(store, key, Vec::new(), None, preconditions, wall, UNOBSERVED);
                let keys = [key.to_owned()];
                let deleted = delete(store, &keys, key.len(), preconditions, wall, UNOBSERVED);
                let by_prefix = delete_prefix(store, key, TextFormat::Plain, wall, UNOBSERVED);
                assert_eq!([written.status, deleted.status, by_prefix.status], [503; 3], "{key}");
            }
        }

        let form = vec![("absent".to_owned(), Vec::new())];
        assert_eq!(put_form(store, form, None, wall, UNOBSERVED).status, 503);
        assert_eq!(store.delete("present", wall), None);
        assert_eq!(store.revision(), 1);
    }

    #[test]
    fn one_undeletable_key_saves_the_whole_prefix() {
        const WALL: WallTime = WallTime::from_unix_ms(1_700_000_000_000);
        let mut store =
            Store::new(1, 1, Limits { max_store_bytes: 1 << 20, tombstone_ttl_ms: 1_000 });
        for number in 0..500 {
            let _ = store.put(&format!("a/{number}"), Vec::new(), None, WALL);
        }

        let last = Version::new(Timestamp::LAST_VALID, u16::MAX, 2);
        assert_eq!(store.merge(Entry::lasting("a/last", last, []), WALL), Merged::Taken);

        let response = delete_prefix(&mut store, "a/", TextFormat::Plain, WALL, UNOBSERVED);
        assert_eq!(response.status, 507);
        assert_eq!(store.live(), 501);
    }
}
