//! How a node reports on itself: `/stats` and `/metrics`.

mod gauges;

use self::gauges::gauges;
use crate::api::TextFormat;
use crate::api::problems::ProblemKind;
use crate::config::{COMMIT, VERSION};
use crate::core::duration::format_seconds;
use crate::core::gossip::group;
use crate::core::histogram::{DELAY_BOUNDS_MS, Histogram};
use crate::node::metrics::{COUNTERS, LATENCY_BOUNDS_NS, Latencies, Metrics};
use crate::node::problems::problems;
use crate::node::state::Node;
use crate::sys::sync::lock;
use crate::text::json;
use std::fmt::Display;
use std::time::Duration;

const NAME_PREFIX: &str = "gossip_sidecar_";

/// The body of `/stats`, as `name=value` lines or JSON: all counters and gauges, and what
/// identifies the node and its map. The names that k8s-gossipcar has come first and in its order,
/// since this sidecar can replace it.
pub fn stats(node: &Node, format: TextFormat) -> String {
    let mut body = match format {
        TextFormat::Plain => StatsBody::Lines(String::new()),
        TextFormat::Json => StatsBody::Json(Vec::new()),
    };

    body.number("upTimeSecs", node.uptime().as_secs());
    // k8s-gossipcar writes its local time without a zone. This is UTC, in the same format.
    let started_at = humantime::format_rfc3339_millis(node.started_at).to_string();
    body.text("upSince", started_at.trim_end_matches('Z'));

    for row in COUNTERS {
        body.number(row.stat, node.metrics.get(row.counter));
    }
    for gauge in gauges(node) {
        body.number(gauge.stat, gauge.value);
    }

    write_identity(&mut body, node);
    body.finish()
}

fn write_identity(body: &mut StatsBody, node: &Node) {
    let store = node.store();
    let node_id = store.node();
    let map_digest = store.root().xor;
    let defaults_digest = store.defaults().digest();
    let lineage = store.lineage.current().unwrap_or_default();
    drop(store);

    body.text("version", VERSION);
    body.text("node", &format!("{node_id:08x}"));
    body.text("pod", node.config.pod_name.as_deref().unwrap_or_default());
    body.text("cluster", &node.config.cluster);
    body.text("gossipKeys", &node.secrets.fingerprints().join(","));
    body.text("lineage", &lineage.to_string());
    body.text("digest", &format!("{map_digest:016x}"));
    body.text("defaultsDigest", &format!("{defaults_digest:016x}"));
}

/// The body so far.
enum StatsBody {
    Lines(String),
    /// Each name, with its value in JSON.
    Json(Vec<(&'static str, String)>),
}

impl StatsBody {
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

/// The body of `/metrics`, for Prometheus.
pub fn prometheus(node: &Node) -> String {
    let mut out = Exposition::default();
    write_counters(&mut out, &node.metrics);
    write_gauges(&mut out, node);
    write_build_info(&mut out);
    write_key_info(&mut out, node);
    write_problems(&mut out, node);
    write_defaults_info(&mut out, node);
    write_clock_offset(&mut out, node);
    write_propagation_delays(&mut out, &node.metrics);
    write_request_durations(&mut out, &node.metrics);
    out.text
}

fn write_counters(out: &mut Exposition, metrics: &Metrics) {
    for first in COUNTERS.iter().filter(|row| row.begins_family()) {
        out.begin_family(first.family(), "counter", first.help);

        // The rows of a family are not always adjacent in the table.
        for row in COUNTERS.iter().filter(|row| row.family() == first.family()) {
            out.sample(row.series, metrics.get(row.counter));
        }
    }
}

fn write_gauges(out: &mut Exposition, node: &Node) {
    for gauge in gauges(node) {
        let metric_type = if gauge.series.ends_with("_total") { "counter" } else { "gauge" };
        out.begin_family(gauge.series, metric_type, gauge.help);
        out.sample(gauge.series, gauge.value);
    }
}

fn write_build_info(out: &mut Exposition) {
    let help = "the version, commit and architecture of this sidecar, as labels; always 1";
    out.begin_family("build_info", "gauge", help);

    let arch = std::env::consts::ARCH;
    let labels = format!(r#"version="{VERSION}",commit="{COMMIT}",arch="{arch}""#);
    out.sample(&format!("build_info{{{labels}}}"), 1);
}

/// One series per key, so that a single query shows whether a rotation has reached every pod.
fn write_key_info(out: &mut Exposition, node: &Node) {
    let fingerprints = node.secrets.fingerprints();
    if fingerprints.is_empty() {
        return;
    }

    let help = "one series for each key in GOSSIP_KEY_FILE, with use=call for the first; always 1";
    out.begin_family("gossip_key_info", "gauge", help);

    let mode = node.config.key_mode.name();
    for (index, fingerprint) in fingerprints.iter().enumerate() {
        let role = if index == 0 { "call" } else { "accept" };
        let labels = format!(r#"fingerprint="{fingerprint}",use="{role}",mode="{mode}""#);
        out.sample(&format!("gossip_key_info{{{labels}}}"), 1);
    }
}

fn write_problems(out: &mut Exposition, node: &Node) {
    out.begin_family("problem", "gauge", "1 while /problems lists the problem of this name");

    let list = problems(node);
    for &kind in ProblemKind::ALL {
        out.sample(&format!(r#"problem{{name="{}"}}"#, kind.name()), u8::from(list.has(kind)));
    }
}

fn write_defaults_info(out: &mut Exposition, node: &Node) {
    let help = "a hash of the defaults from DEFAULTS_DIR, as a label to compare pods by; always 1";
    out.begin_family("defaults_info", "gauge", help);

    let digest = node.store().defaults().digest();
    out.sample(&format!(r#"defaults_info{{digest="{digest:016x}"}}"#), 1);
}

fn write_clock_offset(out: &mut Exposition, node: &Node) {
    let name = "clock_offset_max_seconds";
    let help = "seconds between this pod's clock and the furthest clock of a peer in DNS; \
                0 if none is known";
    out.begin_family(name, "gauge", help);

    let offset_ms = group::listed_clock_offset_ms(&node.state().members);
    out.sample(name, format_seconds(Duration::from_millis(offset_ms)));
}

fn write_propagation_delays(out: &mut Exposition, metrics: &Metrics) {
    let name = "propagation_delay_seconds";
    let help = "seconds from a write on another pod to its arrival here, by the two pods' clocks";
    out.begin_family(name, "histogram", help);

    let delays = *lock(&metrics.propagation_delays);
    out.histogram(name, "", &delays, &DELAY_BOUNDS_MS, Duration::from_millis);
}

fn write_request_durations(out: &mut Exposition, metrics: &Metrics) {
    let mut latencies = metrics.latencies().peekable();
    if latencies.peek().is_none() {
        return;
    }

    let name = "http_request_duration_seconds";
    let help = "seconds from an HTTP request until its response was ready; \
                blocked requests are left out";
    out.begin_family(name, "histogram", help);

    for Latencies { endpoint, status_class, histogram } in latencies {
        let labels = format!(r#"endpoint="{endpoint}",code="{status_class}""#);
        out.histogram(name, &labels, &histogram, &LATENCY_BOUNDS_NS, Duration::from_nanos);
    }
}

/// Text in the exposition format of Prometheus, version 0.0.4. All series of one name form a
/// family, which shares a type and a help text.
#[derive(Default)]
struct Exposition {
    text: String,
}

impl Exposition {
    /// Begins a family. All its samples have to follow before the next family begins.
    fn begin_family(&mut self, name: &str, metric_type: &str, help: &str) {
        self.text += &format!("# HELP {NAME_PREFIX}{name} {help}\n");
        self.text += &format!("# TYPE {NAME_PREFIX}{name} {metric_type}\n");
    }

    fn sample(&mut self, series: &str, value: impl Display) {
        self.text += &format!("{NAME_PREFIX}{series} {value}\n");
    }

    /// Writes the samples of a histogram, in seconds.
    ///
    /// `labels` is empty, or comma-separated without braces. `to_duration` converts the `bounds`
    /// and the histogram's sum from the unit in which they were recorded.
    fn histogram(
        &mut self,
        name: &str,
        labels: &str,
        histogram: &Histogram,
        bounds: &[u64],
        to_duration: fn(u64) -> Duration,
    ) {
        let cumulative = histogram.cumulative();
        let comma = if labels.is_empty() { "" } else { "," };
        let finite_limits = bounds.iter().map(|&bound| format_seconds(to_duration(bound)));
        for (limit, count) in finite_limits.chain(["+Inf".to_owned()]).zip(cumulative) {
            self.sample(&format!(r#"{name}_bucket{{{labels}{comma}le="{limit}"}}"#), count);
        }

        let braced = if labels.is_empty() { String::new() } else { format!("{{{labels}}}") };
        self.sample(&format!("{name}_sum{braced}"), format_seconds(to_duration(histogram.sum)));
        self.sample(&format!("{name}_count{braced}"), cumulative[bounds.len()]);
    }
}
