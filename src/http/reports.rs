//! The operations that describe the node to its operators: status page, stats, peers, problems
//! and metrics.

use crate::api::Response;
use crate::api::response::HTML;
use crate::api::status_page::MAX_HTML_BYTES;
use crate::http::context::{RequestContext, Server};
use crate::node::{self, Node};

const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

pub fn status_page(context: &mut RequestContext<'_>) -> Result<Response, Response> {
    context.reserve(MAX_HTML_BYTES)?;
    Ok(Response::ok(HTML, node::status_page(context.node()).into_bytes()))
}

pub fn stats(server: &Server, json: bool) -> Response {
    update_waiting_counts(server);
    Response::text(node::stats(&server.node, json), json)
}

pub fn peers(node: &Node, json: bool) -> Response {
    Response::text(node::peers_text(&node.members(), json, node.uptime_ms()), json)
}

pub fn list_problems(node: &Node, json: bool) -> Response {
    let problems = node::problems(node);
    Response::text(if json { problems.json() } else { problems.text() }, json)
}

pub fn metrics(server: &Server) -> Response {
    update_waiting_counts(server);
    Response::ok(PROMETHEUS_TEXT, node::prometheus(&server.node).into_bytes())
}

/// A blocked request does not notice that its client has left, and would still count as waiting.
fn update_waiting_counts(server: &Server) {
    server.watchers.mark_abandoned();
}
