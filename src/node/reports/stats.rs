//! Renders `/stats`: all counters and gauges, and what identifies the node and its map.
//!
//! The names that k8s-gossipcar has come first and in its order, since this sidecar can replace it.

use super::gauges::gauges;
use crate::api::{TextFormat, json};
use crate::config::VERSION;
use crate::node::metrics::COUNTERS;
use crate::node::state::Node;

/// The body of `/stats`, as `name=value` lines or JSON.
pub fn stats(node: &Node, format: TextFormat) -> String {
    let mut output = match format {
        TextFormat::Plain => Output::Lines(String::new()),
        TextFormat::Json => Output::Json(Vec::new()),
    };

    output.number("upTimeSecs", node.uptime().as_secs());
    // k8s-gossipcar writes its local time without a zone. This is UTC, in the same format.
    let started_at = humantime::format_rfc3339_millis(node.started_at).to_string();
    output.text("upSince", started_at.trim_end_matches('Z'));

    for row in COUNTERS {
        output.number(row.stat, node.metrics.get(row.counter));
    }
    for gauge in gauges(node) {
        output.number(gauge.stat, gauge.value);
    }

    write_identity(&mut output, node);
    output.finish()
}

fn write_identity(output: &mut Output, node: &Node) {
    let store = node.store();
    let node_id = store.node();
    let map_digest = store.root().xor;
    let defaults_digest = store.defaults().digest();
    drop(store);

    output.text("version", VERSION);
    output.text("node", &format!("{node_id:08x}"));
    output.text("pod", node.config.pod_name.as_deref().unwrap_or_default());
    output.text("cluster", &node.config.cluster);
    output.text("gossipKeys", &node.secrets.fingerprints().join(","));
    output.text("digest", &format!("{map_digest:016x}"));
    output.text("defaultsDigest", &format!("{defaults_digest:016x}"));
}

/// The body so far.
enum Output {
    Lines(String),
    /// Each name, with its value in JSON.
    Json(Vec<(&'static str, String)>),
}

impl Output {
    fn number(&mut self, name: &'static str, value: u64) {
        match self {
            Self::Lines(_) => self.text(name, &value.to_string()),
            Self::Json(properties) => properties.push((name, value.to_string())),
        }
    }

    fn text(&mut self, name: &'static str, value: &str) {
        match self {
            Self::Lines(lines) => lines.extend([name, "=", value, "\n"]),
            Self::Json(properties) => properties.push((name, json::quoted(value))),
        }
    }

    fn finish(self) -> String {
        match self {
            Self::Lines(lines) => lines,
            Self::Json(properties) => json::object(&properties) + "\n",
        }
    }
}
