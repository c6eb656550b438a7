//! The operations that change the store.
//!
//! Each locks the store for one call into `api`. Then the write is sent to the peers, and the
//! response waits for as many of them as the client has asked for (`?replicas=`).

use crate::api::problems::ProblemKind;
use crate::api::{self, PairsFormat, Preconditions, ReplicaCount, Replicas, Response, TextFormat};
use crate::core::store::reserve_behind_value;
use crate::http::arrival::{StoreForKeys, lock_for_keys};
use crate::http::context::{Interrupt, RequestContext};
use crate::http::waiting::Pause;
use crate::http::watch::{Watch, Watched};
use crate::node::{LockedStore, Node, wall_time};
use crate::sys::sync::lock;
use std::time::Instant;

/// Writes the body as the value of one key.
pub fn put(
    context: &mut RequestContext<'_>,
    key: &String,
    mut value: Vec<u8>,
    ttl_ms: Option<u64>,
    preconditions: &Preconditions,
    sends_etag: bool,
    replicas: Option<Replicas>,
) -> Result<Response, Interrupt> {
    let node = context.node();
    refuse_while_loading(node)?;

    reserve_behind_value(&mut value, key, ttl_ms.is_some());

    // Preconditions cannot be checked against a key that may still be on its way from a peer.
    let StoreForKeys { mut store, may_lack_key } = lock_for_keys(node, std::slice::from_ref(key));
    if may_lack_key && !preconditions.is_empty() {
        return Ok(Response::starting());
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
    body: Vec<u8>,
    format: PairsFormat,
    ttl_ms: Option<u64>,
    replicas: Option<Replicas>,
) -> Result<Response, Interrupt> {
    let node = context.node();
    refuse_while_loading(node)?;

    let mut pairs = format.read(&body, node.config.max_key_bytes)?;
    drop(body);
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
) -> Result<Response, Interrupt> {
    context.forbid_body("a DELETE")?;

    let StoreForKeys { mut store, may_lack_key } = lock_for_keys(context.node(), keys);
    if may_lack_key {
        return Ok(Response::starting());
    }

    let response = api::delete(&mut store, keys, preconditions, wall_time());
    Ok(replicate(context, store, response, replicas))
}

pub fn delete_prefix(
    context: &mut RequestContext<'_>,
    prefix: &str,
    format: TextFormat,
    replicas: Option<Replicas>,
) -> Result<Response, Interrupt> {
    let node = context.node();
    context.forbid_body("a DELETE")?;
    if node.may_lack_keys() {
        return Ok(Response::starting());
    }

    let mut store = context.store_in_order()?;
    let response = api::delete_prefix(&mut store, prefix, format, wall_time());
    if let Some(keys) = response.deleted {
        lock(&node.deletion_log).note(prefix, keys, node.uptime_ms());
    }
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

/// Unlocks the store after a write. If the write has succeeded, sends it to the peers and begins to
/// watch for the replicas that the client has asked for.
fn replicate(
    context: &mut RequestContext<'_>,
    mut store: LockedStore<'_>,
    response: Response,
    replicas: Option<Replicas>,
) -> Response {
    let revision = store.revision();
    let replaced_value = std::mem::take(&mut store.replaced_buffer);
    drop(store);
    context.buffers.recycle(context.node(), replaced_value);

    if response.status == 507 {
        let incident = "a write was refused with 507 in the last minute";
        context.node().note_incident(ProblemKind::Full, incident);
    }
    if response.status >= 400 {
        return response;
    }

    context.server.links.send_writes();
    let Some(Replicas { wanted, wait_ms }) = replicas else { return response };
    let node = context.node();
    if node.is_replicated(wanted, revision) {
        return response;
    }

    // A refused wait ends like a timeout, since the write has been made either way.
    match context.keep_watching(&|| Watched::Replicas { wanted, revision }, wait_ms) {
        Some(_) => {
            context.server.links.ask_for_confirmations();
            response
        }
        None => unconfirmed(node, wanted, revision, &response),
    }
}

/// Pauses while the request watches for replicas. If too few confirm in time, a 504 replaces the
/// `response`.
pub fn await_replicas(context: &RequestContext<'_>, response: &mut Response) -> Result<(), Pause> {
    let Some(Watch { watched: Watched::Replicas { wanted, revision }, until, .. }) = *context.watch
    else {
        return Ok(());
    };
    if context.node().is_replicated(wanted, revision) {
        return Ok(());
    }
    if Instant::now() < until {
        return Err(Pause::Watch);
    }

    *response = unconfirmed(context.node(), wanted, revision, response);
    Ok(())
}

fn unconfirmed(node: &Node, wanted: ReplicaCount, revision: u64, written: &Response) -> Response {
    let missing = node.missing_replicas(wanted, revision);
    let reason = format!("{missing}; it is kept here, and still goes to all others");
    Response { etag: written.etag, deleted: written.deleted, ..Response::problem(504, reason) }
}
