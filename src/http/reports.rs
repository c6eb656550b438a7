//! The responses that describe the node: health, stats, peers, problems and metrics.
//!
//! `/healthz` says that the process is alive, and `/readyz` says that it is ready for requests.
//! These two probes need no token and almost no memory, so any thread can answer them at any time.

use crate::api::response::PLAIN_TEXT;
use crate::api::{Head, ProblemKind, Response, TextFormat, room};
use crate::core::wire::MapStatus;
use crate::node::{self, Node, wall_time};
use std::sync::atomic::Ordering::Relaxed;

const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The response to this head if it is a probe, and otherwise `None`.
pub fn probe_response(node: &Node, head: &Head<'_>) -> Option<Response> {
    match (head.method, head.parts.path) {
        ("GET" | "HEAD", "/healthz") => Some(healthz()),
        ("GET" | "HEAD", "/readyz") => Some(readyz(node)),
        _ => None,
    }
}

pub fn healthz() -> Response {
    Response::ok(PLAIN_TEXT, "ok\n".into())
}

pub fn readyz(node: &Node) -> Response {
    if let Some(reason) = node.not_ready_reason() {
        return Response::problem(503, reason);
    }

    let text = if node.store().is_full() {
        "ready, but full: this pod lacks writes that other pods have (MAX_STORE_BYTES)\n"
    } else if node.defaults_unreadable.load(Relaxed) {
        "ready, but DEFAULTS_DIR cannot be read\n"
    } else {
        "ready\n"
    };
    Response::ok(PLAIN_TEXT, text.into())
}

pub fn stats(node: &Node, format: TextFormat) -> Response {
    Response { room: note_on_room(node), ..Response::text(node::stats(node, format), format) }
}

pub fn peers(node: &Node, format: TextFormat) -> Response {
    Response::text(node::peers_text(&node.state().members, format, node.uptime_ms()), format)
}

pub fn problems(node: &Node, format: TextFormat) -> Response {
    let problems = node::problems(node);
    let body = match format {
        TextFormat::Plain => problems.text(),
        TextFormat::Json => problems.json(),
    };

    // Pipelines gate on the body, so a map that is only nearly full stays out of it.
    let room = if problems.has(ProblemKind::Full) { None } else { note_on_room(node) };
    let lacks_map = node.state().lifecycle.map_status(node.uptime_ms()) != MapStatus::Whole;

    // Nor does an empty start belong in the body, since every first install has one.
    let has_started_empty = node.has_started_empty(&node.store());
    let started_empty_secs = has_started_empty.then(|| node.uptime_ms().div_ceil(1000) as u32);
    Response { room, lacks_map, started_empty_secs, ..Response::text(body, format) }
}

fn note_on_room(node: &Node) -> Option<Box<str>> {
    room::describe_if_nearly_full(&node.store(), wall_time()).map(String::into_boxed_str)
}

pub fn metrics(node: &Node) -> Response {
    Response::ok(PROMETHEUS_TEXT, node::prometheus(node).into_bytes())
}
