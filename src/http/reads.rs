//! The operations that read the store.
//!
//! A read must not wait while it has the store locked, so it is made of *attempts*. Each attempt
//! locks the store once. Between attempts the request pauses, either for the memory that its
//! response needs or, if it is a *blocking query* (`?wait=`), for a change.

use crate::api::listing::MAX_PAGE_BYTES;
use crate::api::{
    self, ETag, Listing, NeedsMemory, Position, Preconditions, PrefixQuery, Representation,
    Response, SizeLimits, TextFormat, flags,
};
use crate::http::arrival::{StoreForKeys, lock_for_keys};
use crate::http::context::{Interrupt, RequestContext};
use crate::http::waiting::Pause;
use crate::http::watch::{Finding, Observed, Watched};
use crate::node::{LockedStore, wall_ms};

/// What a blocking query waits for, and for how long.
struct Blocking<'a> {
    watched: &'a dyn Fn() -> Watched,
    preconditions: &'a Preconditions,
    wait_ms: u64,
}

/// The outcome of reading the store once.
struct Attempt {
    result: Result<Response, NeedsMemory>,
    /// How many changes the store had counted during the attempt. A wait begins at this count, and
    /// so misses no change.
    changes: u64,
}

impl Attempt {
    fn without_wait(result: Result<Response, NeedsMemory>) -> Self {
        Self { result, changes: 0 }
    }
}

type MakeAttempt<'a> = &'a dyn Fn(&mut RequestContext<'_>) -> Result<Attempt, Interrupt>;

/// Reads one key or several. `labels` are the media types that the client accepts for a value, if
/// it does not accept raw bytes.
pub fn get(
    context: &mut RequestContext<'_>,
    keys: &[String],
    representation: Representation,
    preconditions: &Preconditions,
    labels: &[&'static str],
    wait_ms: Option<u64>,
) -> Result<Response, Interrupt> {
    let node = context.node();
    // Only a request for a single key can block, so `concat` yields that key.
    let watched = &|| Watched::Key(keys.concat());
    let blocking = wait_ms.map(|wait_ms| Blocking { watched, preconditions, wait_ms });

    // A single raw value is always readable, even if a peer with a higher limit wrote it.
    let is_raw = keys.len() == 1 && !representation.is_object();
    let max_bytes = if is_raw { usize::MAX } else { node.config.max_response_bytes() };

    let response = read(context, blocking, &|context| {
        let StoreForKeys { mut store, may_lack_key } = lock_for_keys(node, keys);
        let changes = watch_if_blocking(&mut store, wait_ms);
        if may_lack_key {
            return Ok(Attempt { result: Ok(Response::starting()), changes });
        }

        let allocate =
            &mut |bytes| if bytes <= max_bytes { context.try_allocate(bytes) } else { None };
        let names = node.pod_names();
        let result =
            api::get(&store, keys, representation, preconditions, &names, allocate, wall_ms());
        let result = match result {
            Err(NeedsMemory { bytes }) if bytes > max_bytes => Ok(too_large(bytes, max_bytes)),
            other => other,
        };
        Ok(Attempt { result, changes })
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
) -> Result<Response, Interrupt> {
    let node = context.node();
    let watched = &|| Watched::Prefix(listing.prefix.clone());
    let blocking = wait_ms.map(|wait_ms| Blocking { watched, preconditions, wait_ms });

    read(context, blocking, &|context| {
        let hides_keys = node.lifecycle().hides_restored_keys();
        let mut store = context.store_in_order()?;
        let changes = watch_if_blocking(&mut store, wait_ms);
        if hides_keys {
            return Ok(Attempt { result: Ok(Response::starting()), changes });
        }

        let allocate = &mut |bytes| context.try_allocate(bytes);
        let result =
            api::list(store.in_order(), listing, format, preconditions, allocate, wall_ms());
        Ok(Attempt { result, changes })
    })
}

/// Reads a page of the values under a prefix. The ETag is a *position*: how many changes this store
/// has had. A blocking query that sends a position gets only the changes since then.
pub fn get_values(
    context: &mut RequestContext<'_>,
    query: &PrefixQuery,
    preconditions: &Preconditions,
    wait_ms: Option<u64>,
) -> Result<Response, Interrupt> {
    let prefix = &query.listing.prefix;
    let watched = &|| Watched::Prefix(prefix.clone());
    let blocking = wait_ms.map(|wait_ms| Blocking { watched, preconditions, wait_ms });
    let is_blocking = blocking.is_some();

    read(context, blocking, &|context| attempt_values(context, query, preconditions, is_blocking))
}

fn attempt_values(
    context: &mut RequestContext<'_>,
    query: &PrefixQuery,
    preconditions: &Preconditions,
    is_blocking: bool,
) -> Result<Attempt, Interrupt> {
    // After a wait: the number of changes up to which the client's copy is known to be current.
    let seen = context.watch.as_ref().map(|watch| watch.seen).unwrap_or_default();
    let current_up_to = (seen.finding == Finding::Current).then_some(seen.changes);

    let node = context.node();
    let limits = SizeLimits {
        page_bytes: MAX_PAGE_BYTES.min(node.config.max_response_bytes() / 2),
        response_bytes: node.memory.budget.response_bytes as usize,
    };

    // While the map is still arriving from peers, keeping its keys sorted would slow that down.
    let may_lack_keys = node.may_lack_keys();
    let mut store = if may_lack_keys { node.store() } else { context.store_in_order()? };
    node.keep_changes(&mut store);
    let position = Position::now(&store);
    let changes = position.count;
    if may_lack_keys {
        return Ok(Attempt { result: Ok(Response::starting()), changes });
    }

    let etag = Some(ETag::Position(position));
    if query.client_has_all(&store, current_up_to) || preconditions.client_has(etag) {
        return Ok(Attempt { result: Ok(Response::not_modified(etag)), changes });
    }

    let allocate = &mut |bytes| context.try_allocate(bytes);
    let names = node.pod_names();
    if is_blocking {
        // There is no delta if the client has no position, or if the store has forgotten the
        // changes since then. The client gets a page instead.
        let delta = query.changes(&store, current_up_to, limits, &names, allocate, wall_ms());
        if let Some(result) = delta.transpose() {
            return Ok(Attempt { result, changes });
        }
    }
    let result = query.page(store.in_order(), limits, &names, allocate, wall_ms());
    Ok(Attempt { result, changes })
}

/// Evaluates one feature flag.
pub fn flag(context: &mut RequestContext<'_>, name: &str) -> Result<Response, Interrupt> {
    let node = context.node();
    let key = node.config.flags_prefix.clone() + name;
    let max_bytes = node.config.max_response_bytes();

    read(context, None, &|context| {
        let StoreForKeys { store, may_lack_key } = lock_for_keys(node, std::slice::from_ref(&key));
        if may_lack_key {
            return Err(flags::starting().into());
        }

        let entry = store.find(&key, wall_ms());
        if let Some(flag) = entry {
            node.flag_warnings.check(flag);
        }

        let allocate = &mut |bytes| context.try_allocate(bytes);
        let result = flags::evaluate(entry, &key, name, max_bytes, allocate);
        Ok(Attempt::without_wait(result))
    })
}

/// Evaluates all feature flags.
pub fn all_flags(
    context: &mut RequestContext<'_>,
    preconditions: &Preconditions,
) -> Result<Response, Interrupt> {
    let node = context.node();
    let prefix = &node.config.flags_prefix;
    let max_bytes = node.config.max_response_bytes();

    read(context, None, &|context| {
        if node.may_lack_keys() {
            return Err(flags::starting().into());
        }

        let mut store = context.store_in_order()?;
        let allocate = &mut |bytes| context.try_allocate(bytes);
        let result = flags::evaluate_all(
            store.in_order(),
            prefix,
            preconditions,
            &|flag| node.flag_warnings.check(flag),
            max_bytes,
            allocate,
            wall_ms(),
        );
        Ok(Attempt::without_wait(result))
    })
}

/// Makes attempts until the response has its memory. A blocking query then pauses, unless the
/// response is new to the client or the time is up.
fn read(
    context: &mut RequestContext<'_>,
    blocking: Option<Blocking<'_>>,
    attempt: MakeAttempt<'_>,
) -> Result<Response, Interrupt> {
    let memory = &context.node().memory;
    let (response, changes) = loop {
        let Attempt { result, changes } = attempt(context)?;
        match result {
            Ok(response) => break (response, changes),
            Err(NeedsMemory { bytes }) => context.response_memory.reserve(memory, bytes)?,
        }
    };

    let Some(Blocking { watched, preconditions, wait_ms }) = blocking else { return Ok(response) };
    if !response.keeps_query_waiting(preconditions) || !context.may_wait(wait_ms) {
        return Ok(response);
    }

    context.forbid_body("a blocking query")?;
    let Some(watch) = context.keep_watching(watched, wait_ms) else {
        return Ok(Response::problem(503, "too many blocked requests: try again later"));
    };
    let finding = match response.status {
        304 => Finding::Current,
        503 => Finding::Starting,
        _ => Finding::Nothing,
    };
    watch.seen = Observed { changes, finding };
    Err(Interrupt::Paused(Pause::Watch))
}

/// For a blocking query, has the store log its changes from now on, and returns their number so
/// far. Other reads leave the log off, since it makes writes slower.
fn watch_if_blocking(store: &mut LockedStore<'_>, wait_ms: Option<u64>) -> u64 {
    if wait_ms.is_some() { store.changes.watch() } else { 0 }
}
