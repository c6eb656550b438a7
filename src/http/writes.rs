//! The operations that change the store.
//!
//! Each locks the store for one call into `api`. Then the write is sent to the peers, and the
//! response waits for as many of them as the client has asked for (`?replicas=`).

use crate::api::problems::ProblemKind;
use crate::api::{self, PairsFormat, Preconditions, Replicas, Response, TextFormat};
use crate::core::store::reserve_behind_value;
use crate::http::arrival::{StoreForKeys, lock_for_keys};
use crate::http::context::RequestContext;
use crate::node::{LockedStore, Node, Observed, Watched, wall_time};
use std::time::{Duration, Instant};

/// Writes the body as the value of one key.
pub fn put(
    context: &mut RequestContext<'_>,
    key: &String,
    ttl_ms: Option<u64>,
    preconditions: &Preconditions,
    sends_etag: bool,
    replicas: Option<Replicas>,
) -> Result<Response, Response> {
    let node = context.node();
    refuse_while_loading(node)?;

    let mut value = context.take_body();
    reserve_behind_value(&mut value, key, ttl_ms.is_some());

    // Preconditions cannot be checked against a key that may still be on its way from a peer.
    let StoreForKeys { mut store, may_lack_key } = lock_for_keys(node, std::slice::from_ref(key));
    if may_lack_key && !preconditions.is_empty() {
        return Err(Response::starting());
    }

    let mut response = api::put(&mut store, key, value, ttl_ms, preconditions, wall_time());
    if !sends_etag {
        response.etag = None;
    }
    Ok(replicate(context, store, response, replicas))
}

/// Writes all keys and values of the body.
pub fn put_form(
    context: &mut RequestContext<'_>,
    format: PairsFormat,
    ttl_ms: Option<u64>,
    replicas: Option<Replicas>,
) -> Result<Response, Response> {
    let node = context.node();
    refuse_while_loading(node)?;

    let mut pairs = format.read(&context.take_body(), node.config.max_key_bytes)?;
    for (key, value) in &mut pairs {
        reserve_behind_value(value, key, ttl_ms.is_some());
    }

    let mut store = node.store();
    let response = api::put_form(&mut store, pairs, ttl_ms, wall_time());
    Ok(replicate(context, store, response, replicas))
}

pub fn delete(
    context: &mut RequestContext<'_>,
    keys: &[String],
    preconditions: &Preconditions,
    replicas: Option<Replicas>,
) -> Result<Response, Response> {
    context.forbid_body("a DELETE")?;

    let StoreForKeys { mut store, may_lack_key } = lock_for_keys(context.node(), keys);
    if may_lack_key {
        return Err(Response::starting());
    }

    let response = api::delete(&mut store, keys, preconditions, wall_time());
    Ok(replicate(context, store, response, replicas))
}

pub fn delete_prefix(
    context: &mut RequestContext<'_>,
    prefix: &str,
    format: TextFormat,
    replicas: Option<Replicas>,
) -> Result<Response, Response> {
    let node = context.node();
    context.forbid_body("a DELETE")?;
    if node.may_lack_keys() {
        return Err(Response::starting());
    }

    let mut store = node.store_in_order();
    let response = api::delete_prefix(&mut store, prefix, format, wall_time());
    Ok(replicate(context, store, response, replicas))
}

/// Refuses a write while the node is still reading its snapshot.
fn refuse_while_loading(node: &Node) -> Result<(), Response> {
    // The first check spares a running node the lock that the second takes.
    if node.may_lack_keys() && node.lifecycle().is_loading() {
        return Err(Response::starting());
    }
    Ok(())
}

/// Unlocks the store after a write. If the write has succeeded, sends it to the peers and waits
/// for the replicas that the client has asked for.
fn replicate(
    context: &mut RequestContext<'_>,
    mut store: LockedStore<'_>,
    response: Response,
    replicas: Option<Replicas>,
) -> Response {
    let revision = store.revision();
    let replaced_value = std::mem::take(&mut store.replaced_buffer);
    drop(store);
    context.recycle(replaced_value);

    if response.status == 507 {
        let incident = "a write was refused with 507 in the last minute";
        context.node().note_incident(ProblemKind::Full, incident);
    }
    if response.status >= 400 {
        return response;
    }

    (context.server.send_writes)();
    match replicas {
        Some(replicas) => await_replicas(context, replicas, revision, response),
        None => response,
    }
}

/// Returns `response` once enough peers hold the store's `revision`, or a 504 if they do not in
/// time.
fn await_replicas(
    context: &mut RequestContext<'_>,
    replicas: Replicas,
    revision: u64,
    response: Response,
) -> Response {
    let node = context.node();
    let watched = Watched::Replicas { replicas, revision };
    let until = Instant::now() + Duration::from_millis(replicas.wait_ms);

    loop {
        if node.is_replicated(replicas.wanted, revision) {
            return response;
        }
        if Instant::now() >= until {
            break;
        }

        // A refused wait ends like a timeout, since the write has been made either way.
        let waited = context.wait(&watched, Observed::default(), until);
        if waited.is_err() {
            break;
        }
    }

    let missing = node.missing_replicas(replicas.wanted, revision);
    let reason = format!("{missing}; it is kept here, and still goes to all others");
    Response { etag: response.etag, deleted: response.deleted, ..Response::problem(504, reason) }
}
