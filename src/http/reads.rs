//! The operations that read the store.
//!
//! A read must not wait while it has the store locked, so it is made of *attempts*. Each attempt
//! locks the store once. Between attempts the request waits, either for the memory that its
//! response needs or, if it is a *blocking query* (`?wait=`), for a change.

use crate::api::listing::MAX_PAGE_BYTES;
use crate::api::{
    self, ETag, Listing, NeedsMemory, Position, Preconditions, PrefixQuery, Representation,
    Response, SizeLimits, TextFormat, flags,
};
use crate::http::arrival::{StoreForKeys, lock_for_keys};
use crate::http::context::RequestContext;
use crate::node::{LockedStore, Observed, Watched, wall_ms};
use std::time::{Duration, Instant};

/// What a blocking query waits for, and for how long.
struct Blocking {
    watched: Watched,
    until: Instant,
}

impl Blocking {
    fn new(watched: Watched, wait_ms: u64) -> Self {
        Self { watched, until: Instant::now() + Duration::from_millis(wait_ms) }
    }
}

/// The outcome of reading the store once.
struct Attempt {
    result: Result<Response, NeedsMemory>,
    /// How many changes the store had counted during the attempt. A wait begins at this count, and
    /// so misses no change.
    changes: u64,
}

/// Makes an attempt. After a wait, the second argument is the number of changes up to which the
/// client's copy is known to be current.
type MakeAttempt<'a> = &'a dyn Fn(&mut RequestContext<'_>, Option<u64>) -> Attempt;

/// Reads one key or several. `labels` are the media types that the client accepts for a value, if
/// it does not accept raw bytes.
pub fn get(
    context: &mut RequestContext<'_>,
    keys: &[String],
    representation: Representation,
    preconditions: &Preconditions,
    labels: &[&'static str],
    wait_ms: Option<u64>,
) -> Result<Response, Response> {
    let node = context.node();
    // Only a request for a single key can block, so `concat` yields that key.
    let blocking = wait_ms.map(|ms| Blocking::new(Watched::Key(keys.concat()), ms));

    // A single raw value is always readable, even if a peer with a higher limit wrote it.
    let is_raw = keys.len() == 1 && !representation.is_object();
    let max_bytes = if is_raw { usize::MAX } else { node.config.max_response_bytes() };

    let response = read(context, blocking, preconditions, &|context, _| {
        let StoreForKeys { mut store, may_lack_key } = lock_for_keys(node, keys);
        let changes = watch_if_blocking(&mut store, wait_ms);
        if may_lack_key {
            return Attempt { result: Ok(Response::starting()), changes };
        }

        let allocate =
            &mut |bytes| if bytes <= max_bytes { context.try_allocate(bytes) } else { None };
        let result = api::get(&store, keys, representation, preconditions, allocate, wall_ms());
        let result = match result {
            Err(NeedsMemory { bytes }) if bytes > max_bytes => Ok(too_large(bytes, max_bytes)),
            other => other,
        };
        Attempt { result, changes }
    })?;

    Ok(if labels.is_empty() { response } else { api::with_fitting_media_type(response, labels) })
}

fn too_large(bytes: usize, max_bytes: usize) -> Response {
    let limit = format!("the limit is {max_bytes} (twice MAX_VALUE_BYTES): name fewer keys");
    Response::problem(413, format_args!("the response would have {bytes} bytes; {limit}"))
}

/// Lists the keys that have a prefix.
pub fn list(
    context: &mut RequestContext<'_>,
    listing: &Listing,
    format: TextFormat,
    preconditions: &Preconditions,
    wait_ms: Option<u64>,
) -> Result<Response, Response> {
    let node = context.node();
    let blocking = wait_ms.map(|ms| Blocking::new(Watched::Prefix(listing.prefix.clone()), ms));

    read(context, blocking, preconditions, &|context, _| {
        let hides_keys = node.lifecycle().hides_restored_keys();
        let mut store = node.store_in_order();
        let changes = watch_if_blocking(&mut store, wait_ms);
        if hides_keys {
            return Attempt { result: Ok(Response::starting()), changes };
        }

        let allocate = &mut |bytes| context.try_allocate(bytes);
        let result =
            api::list(store.in_order(), listing, format, preconditions, allocate, wall_ms());
        Attempt { result, changes }
    })
}

/// Reads a page of the values under a prefix. The ETag is a *position*: how many changes this store
/// has had. A blocking query that sends a position gets only the changes since then.
pub fn get_values(
    context: &mut RequestContext<'_>,
    query: &PrefixQuery,
    preconditions: &Preconditions,
    wait_ms: Option<u64>,
) -> Result<Response, Response> {
    let prefix = &query.listing.prefix;
    let blocking = wait_ms.map(|ms| Blocking::new(Watched::Prefix(prefix.clone()), ms));
    let is_blocking = blocking.is_some();

    read(context, blocking, preconditions, &|context, current_up_to| {
        attempt_values(context, query, preconditions, is_blocking, current_up_to)
    })
}

fn attempt_values(
    context: &mut RequestContext<'_>,
    query: &PrefixQuery,
    preconditions: &Preconditions,
    is_blocking: bool,
    current_up_to: Option<u64>,
) -> Attempt {
    let node = context.node();
    let limits = SizeLimits {
        page_bytes: MAX_PAGE_BYTES.min(node.config.max_response_bytes() / 2),
        response_bytes: node.memory.budget.response_bytes as usize,
    };

    // While the map is still arriving from peers, keeping its keys sorted would slow that down.
    let may_lack_keys = node.may_lack_keys();
    let mut store = if may_lack_keys { node.store() } else { node.store_in_order() };
    node.keep_changes(&mut store);
    let position = Position::now(&store);
    let changes = position.count;
    if may_lack_keys {
        return Attempt { result: Ok(Response::starting()), changes };
    }

    let etag = Some(ETag::Position(position));
    if query.client_has_all(&store, current_up_to) || preconditions.client_has(etag) {
        return Attempt { result: Ok(Response::not_modified(etag)), changes };
    }

    let allocate = &mut |bytes| context.try_allocate(bytes);
    if is_blocking {
        // There is no delta if the client has no position, or if the store has forgotten the
        // changes since then. The client gets a page instead.
        let delta = query.changes(&store, current_up_to, limits, allocate, wall_ms());
        if let Some(result) = delta.transpose() {
            return Attempt { result, changes };
        }
    }
    Attempt { result: query.page(store.in_order(), limits, allocate, wall_ms()), changes }
}

/// Evaluates one feature flag.
pub fn flag(context: &mut RequestContext<'_>, name: &str) -> Result<Response, Response> {
    let node = context.node();
    let key = node.config.flags_prefix.clone() + name;
    let max_bytes = node.config.max_response_bytes();

    read_without_blocking(context, &|context| {
        let StoreForKeys { store, may_lack_key } = lock_for_keys(node, std::slice::from_ref(&key));
        if may_lack_key {
            return Ok(flags::starting());
        }

        let allocate = &mut |bytes| context.try_allocate(bytes);
        flags::evaluate(&store, &key, name, max_bytes, allocate, wall_ms())
    })
}

/// Evaluates all feature flags.
pub fn all_flags(
    context: &mut RequestContext<'_>,
    preconditions: &Preconditions,
) -> Result<Response, Response> {
    let node = context.node();
    let prefix = &node.config.flags_prefix;
    let max_bytes = node.config.max_response_bytes();

    read_without_blocking(context, &|context| {
        if node.may_lack_keys() {
            return Ok(flags::starting());
        }

        let mut store = node.store_in_order();
        let allocate = &mut |bytes| context.try_allocate(bytes);
        flags::evaluate_all(store.in_order(), prefix, preconditions, max_bytes, allocate, wall_ms())
    })
}

/// Makes attempts until the response has its memory and, for a blocking query, until the response
/// is new to the client or the time is up.
fn read(
    context: &mut RequestContext<'_>,
    blocking: Option<Blocking>,
    preconditions: &Preconditions,
    attempt: MakeAttempt<'_>,
) -> Result<Response, Response> {
    let mut current_up_to = None;
    loop {
        let Attempt { result, changes } = attempt(context, current_up_to);
        let response = match result {
            Ok(response) => response,
            Err(NeedsMemory { bytes }) => {
                context.reserve(bytes)?;
                continue;
            }
        };

        let Some(Blocking { watched, until }) = &blocking else { return Ok(response) };
        let keeps_waiting = response.keeps_query_waiting(preconditions) && Instant::now() < *until;
        if !keeps_waiting {
            return Ok(response);
        }

        let seen = Observed { changes, was_starting: response.status == 503 };
        let unchanged_up_to = context.wait(watched, seen, *until)?;
        let client_was_current = response.status == 304;
        current_up_to = client_was_current.then_some(unchanged_up_to);
    }
}

/// Makes attempts until the response has its memory.
fn read_without_blocking(
    context: &mut RequestContext<'_>,
    attempt: &dyn Fn(&mut RequestContext<'_>) -> Result<Response, NeedsMemory>,
) -> Result<Response, Response> {
    loop {
        match attempt(context) {
            Ok(response) => return Ok(response),
            Err(NeedsMemory { bytes }) => context.reserve(bytes)?,
        }
    }
}

/// For a blocking query, has the store log its changes from now on, and returns their number so
/// far. Other reads leave the log off, since it makes writes slower.
fn watch_if_blocking(store: &mut LockedStore<'_>, wait_ms: Option<u64>) -> u64 {
    if wait_ms.is_some() { store.changes.watch() } else { 0 }
}
