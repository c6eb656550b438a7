//! The operations that describe the node to its operators: status page, stats, peers, problems
//! and metrics.

use crate::api::response::HTML;
use crate::api::status_page::MAX_HTML_BYTES;
use crate::api::{Response, TextFormat};
use crate::http::context::{Interrupt, RequestContext};
use crate::http::waiting::Pause;
use crate::node::{self, Node};

const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// `try_render` returns `None` after each step but the last.
pub fn page(
    context: &mut RequestContext<'_>,
    try_render: &dyn Fn(&Node) -> Option<String>,
) -> Result<Response, Interrupt> {
    // The reservation is kept from one step to the next.
    if context.response_memory.room() < MAX_HTML_BYTES {
        context.response_memory.reserve(&context.node().memory, MAX_HTML_BYTES)?;
    }

    let page = try_render(context.node()).ok_or(Interrupt::Paused(Pause::Step))?;
    Ok(Response::ok(HTML, page.into_bytes()))
}

pub fn stats(node: &Node, format: TextFormat) -> Response {
    Response::text(node::stats(node, format), format)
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

pub fn metrics(node: &Node) -> Response {
    Response::ok(PROMETHEUS_TEXT, node::prometheus(node).into_bytes())
}

/// Reserves the memory of a report, whose length is known only once it is written.
pub fn reserve_for(
    context: &mut RequestContext<'_>,
    report: Response,
) -> Result<Response, Interrupt> {
    if report.body.len() > context.response_memory.room() {
        context
            .response_memory
            .reserve_spare_first(&context.node().memory, report.body.capacity())?;
    }
    Ok(report)
}
