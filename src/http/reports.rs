//! The operations that describe the node to its operators: status page, stats, peers, problems
//! and metrics.

use crate::api::response::HTML;
use crate::api::status_page::MAX_HTML_BYTES;
use crate::api::{Response, TextFormat};
use crate::http::context::{RequestContext, Server};
use crate::node::{self, Node};

const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

pub fn status_page(context: &mut RequestContext<'_>) -> Result<Response, Response> {
    context.reserve(MAX_HTML_BYTES)?;
    Ok(Response::ok(HTML, node::status_page(context.node()).into_bytes()))
}

pub fn stats(server: &Server, format: TextFormat) -> Response {
    update_waiting_counts(server);
    Response::text(node::stats(&server.node, format), format)
}

pub fn peers(node: &Node, format: TextFormat) -> Response {
    Response::text(node::peers_text(&node.members(), format, node.uptime_ms()), format)
}

pub fn list_problems(node: &Node, format: TextFormat) -> Response {
    let problems = node::problems(node);
    let body = match format {
        TextFormat::Plain => problems.text(),
        TextFormat::Json => problems.json(),
    };
    Response::text(body, format)
}

pub fn metrics(server: &Server) -> Response {
    update_waiting_counts(server);
    Response::ok(PROMETHEUS_TEXT, node::prometheus(&server.node).into_bytes())
}

/// A blocked request does not notice that its client has left, and would still count as waiting.
fn update_waiting_counts(server: &Server) {
    server.watchers.mark_abandoned();
}
