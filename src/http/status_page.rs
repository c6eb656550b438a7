//! Gathers the data for the status page, holding one lock at a time. `api::status_page` turns the
//! data into HTML.
//!
//! Sorting the keys and finding the latest writes may take many short steps. After each step the
//! request pauses, so that other requests can run, and then starts the page over.

use crate::api::response::HTML;
use crate::api::status_page::{self as page, MAX_HTML_BYTES, MAX_LATEST, Overview, View};
use crate::api::{Response, room};
use crate::config::VERSION;
use crate::http::connection::HttpConnection;
use crate::http::pause::{Interrupt, Pause, TimeSlice};
use crate::http::reads::lock_if_arrived;
use crate::node::{self, LockedStore, Node, wall_time};
use crate::sys::sync::lock;

pub fn respond(
    node: &Node,
    view: &View,
    connection: &mut HttpConnection,
    time_slice: TimeSlice,
) -> Result<Response, Interrupt> {
    time_slice.allow(|| *view != View::Front)?;

    // The reservation is kept during the pauses.
    let memory = connection.response_memory();
    if memory.room() < MAX_HTML_BYTES {
        memory.reserve(MAX_HTML_BYTES)?;
    }

    // The buffer may have been used before.
    let mut buffer = memory.try_allocate(MAX_HTML_BYTES).unwrap_or_default();
    buffer.clear();
    let mut html = String::from_utf8(buffer).expect("an empty buffer is UTF-8");

    begin(&mut html, node, view);
    write_sections(&mut html, node, view)?;
    page::end(&mut html);
    Ok(Response::ok(HTML, html.into_bytes()))
}

fn begin(out: &mut String, node: &Node, view: &View) {
    let problems = node::problems(node).current;
    let not_ready = node.not_ready_reason();

    let store = node.store();
    let room = room::describe_if_nearly_full(&store, wall_time());
    let overview = Overview {
        pod: node.config.pod_name.as_deref().unwrap_or_default(),
        node: store.node(),
        cluster: &node.config.cluster,
        version: VERSION,
        uptime_ms: node.uptime_ms(),
        not_ready,
        is_full: store.is_full(),
        problems: &problems,
        keys: store.live(),
        bytes: store.bytes(),
        max_bytes: store.write_limit().bytes,
        tombstone_bytes: store.totals().tombstone_bytes,
        room: room.as_deref(),
    };
    drop(store);

    page::begin(out, view, &overview);
}

fn write_sections(out: &mut String, node: &Node, view: &View) -> Result<(), Pause> {
    match view {
        View::Front => write_front(out, node)?,
        View::List(listing) => {
            let mut store = lock_indexed(node)?;
            let indexed = store.as_mut().map(|store| store.indexed());
            page::write_list(out, listing, indexed, &node.pod_names(), wall_time());
        }
        View::Key(key) => {
            let store = lock_if_arrived(node, std::slice::from_ref(key));
            page::write_key(out, key, store.as_deref(), &node.pod_names(), wall_time());
        }
    }
    Ok(())
}

fn write_front(out: &mut String, node: &Node) -> Result<(), Pause> {
    let mut store = lock_indexed(node)?;
    page::write_top_level(out, store.as_mut().map(|store| store.indexed()), wall_time());
    drop(store);

    let store = lock_with_latest_writes(node)?;
    page::write_latest(out, store.as_deref(), &node.pod_names(), wall_time());
    drop(store);

    let state = node.state();
    page::write_peers(out, &state.members, &node.pod_names(), node.uptime_ms());
    drop(state);

    let delays = *lock(&node.metrics.propagation_delays);
    page::write_delays(out, &delays);
    Ok(())
}

/// `None` while the map is still arriving: a list would lack keys, and show defaults in their
/// place.
fn lock_indexed(node: &Node) -> Result<Option<LockedStore<'_>>, Pause> {
    if node.may_lack_keys() {
        return Ok(None);
    }
    node.try_indexed_store().map(Some).ok_or(Pause::Others)
}

/// `None` while the store has keys from a snapshot that peers may have deleted.
fn lock_with_latest_writes(node: &Node) -> Result<Option<LockedStore<'_>>, Pause> {
    if node.state().lifecycle.hides_restored_keys() {
        return Ok(None);
    }

    let mut store = node.try_purged_store().ok_or(Pause::Others)?;
    if store.find_newest(MAX_LATEST) { Ok(Some(store)) } else { Err(Pause::Others) }
}
