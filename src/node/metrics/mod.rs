//! The counters and histograms that a node's threads record into. `node::reports` renders them.

mod counters;

pub use counters::{COUNTERS, Counter};

use crate::api::Operation;
use crate::core::histogram::Histogram;
use crate::core::wire::Refusal;
use crate::sys::sync::lock;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The upper bounds of the buckets for request latencies: 0.1 ms to 1 s.
pub const LATENCY_BOUNDS_NS: [u64; 5] =
    [100_000, 1_000_000, 10_000_000, 100_000_000, 1_000_000_000];

/// The values of the `endpoint` label, in the order of [`RequestKind`].
const ENDPOINTS: [&str; 7] = ["get", "put", "form", "delete", "keys", "state", "unknown"];

/// The values of the `code` label.
const STATUS_CLASSES: [&str; 4] = ["2xx", "3xx", "4xx", "5xx"];

pub struct Metrics {
    counters: [AtomicU64; COUNTERS.len()],
    /// How old the records from peers were on arrival, in milliseconds.
    pub propagation_delays: Mutex<Histogram>,
    /// Indexed by endpoint, and then by status class.
    latencies: [[Mutex<Histogram>; STATUS_CLASSES.len()]; ENDPOINTS.len()],
}

/// The latencies of the requests to one endpoint that ended with one class of status.
pub struct Latencies {
    pub endpoint: &'static str,
    pub status_class: &'static str,
    pub histogram: Histogram,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            counters: [const { AtomicU64::new(0) }; COUNTERS.len()],
            propagation_delays: Mutex::default(),
            latencies: Default::default(),
        }
    }
}

impl Metrics {
    /// Adds one to the counter.
    pub fn count(&self, counter: Counter) {
        self.add(counter, 1);
    }

    pub fn add(&self, counter: Counter, number: u64) {
        self.counters[counter as usize].fetch_add(number, Relaxed);
    }

    pub fn get(&self, counter: Counter) -> u64 {
        self.counters[counter as usize].load(Relaxed)
    }

    pub fn count_refusal(&self, refusal: Refusal) {
        self.count(match refusal {
            Refusal::Protocol => Counter::RefusedProtocol,
            Refusal::Cluster => Counter::RefusedCluster,
            Refusal::OwnAddress => Counter::RefusedOwnAddress,
            Refusal::Busy => Counter::RefusedBusy,
            Refusal::Grammar => Counter::RefusedGrammar,
        });
    }

    pub fn count_completed_exchange(&self, is_encrypted: bool) {
        self.count(if is_encrypted { Counter::SealedSyncs } else { Counter::PlainSyncs });
    }

    /// Records how long it took until a response was ready.
    pub fn record_request(&self, kind: RequestKind, status: u16, latency: Duration) {
        let class_index = match status {
            ..300 => 0,
            300..400 => 1,
            400..500 => 2,
            500.. => 3,
        };

        let histogram = &self.latencies[kind as usize][class_index];
        lock(histogram).record(latency.as_nanos() as u64, &LATENCY_BOUNDS_NS);
    }

    /// The latencies for each pair of endpoint and status class that has occurred.
    pub fn latencies(&self) -> impl Iterator<Item = Latencies> {
        let all = ENDPOINTS.iter().zip(&self.latencies).flat_map(|(endpoint, by_class)| {
            STATUS_CLASSES.iter().zip(by_class).map(|(status_class, histogram)| Latencies {
                endpoint,
                status_class,
                histogram: *lock(histogram),
            })
        });
        all.filter(|latencies| latencies.histogram != Histogram::default())
    }
}

/// The groups of requests whose latencies are recorded apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestKind {
    Get,
    Put,
    Form,
    Delete,
    Keys,
    /// Status, metrics and probes.
    State,
    /// Rejected before it was routed.
    Unknown,
}

impl RequestKind {
    pub fn of(operation: &Operation) -> Self {
        use Operation::*;
        match operation {
            Get { .. } | GetValues { .. } | Feed { .. } | Flag { .. } | Flags { .. } => Self::Get,
            Put { .. } => Self::Put,
            PutForm { .. } => Self::Form,
            Delete { .. } | DeletePrefix { .. } => Self::Delete,
            List { .. } => Self::Keys,
            StatusPage | Stats { .. } | Peers { .. } | Problems { .. } => Self::State,
            SearchPage { .. } | Metrics | Healthz | Readyz => Self::State,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_counted_under_its_kind_and_status_class() {
        let metrics = Metrics::default();
        metrics.record_request(RequestKind::Put, 204, Duration::from_micros(100));
        metrics.record_request(RequestKind::Put, 201, Duration::from_secs(2));
        metrics.record_request(RequestKind::Unknown, 599, Duration::from_nanos(1));
        metrics.record_request(RequestKind::Get, 304, Duration::ZERO);

        let all: Vec<_> = metrics.latencies().collect();
        let labels: Vec<_> = all.iter().map(|row| (row.endpoint, row.status_class)).collect();
        assert_eq!(labels, [("get", "3xx"), ("put", "2xx"), ("unknown", "5xx")]);

        let puts = &all[1].histogram;
        assert_eq!(puts.cumulative()[..6], [1, 1, 1, 1, 1, 2]);
        assert_eq!(puts.sum, 2_000_100_000);
    }
}
