//! The health probes: `/healthz` says that the process is alive, `/readyz` that it should get work.
//!
//! A probe needs no token and next to no memory, so any thread can answer it at any time.

use crate::api::response::PLAIN_TEXT;
use crate::api::{Head, Response};
use crate::node::Node;
use std::sync::atomic::Ordering::Relaxed;

/// The response to this head if it is a probe, and otherwise `None`.
pub fn probe_response(node: &Node, head: &Head<'_>) -> Option<Response> {
    let path = head.split_target().path;
    match (head.method, path) {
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
        "ready, but full: this pod lacks what others have (MAX_STORE_BYTES)\n"
    } else if node.defaults_unreadable.load(Relaxed) {
        "ready, but DEFAULTS_DIR cannot be read\n"
    } else {
        "ready\n"
    };
    Response::ok(PLAIN_TEXT, text.into())
}
