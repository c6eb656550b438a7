//! Writes at an even rate, and measures how long each takes to be on all nodes.
//!
//! Up to 200 writes a second set one *watched* key to a rising number, and each node reports when
//! it has a new number there. The other writes only add load. A write counts as visible on a node
//! once that node has reported its number or a higher one.

use crate::cluster::{Cluster, assert_written, number_in_event};
use crate::harness::http::{Connection, Endpoint};
use crate::harness::process::Process;
use crate::samples::{Samples, cpu_time};
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

pub const WATCHED_KEY: &str = "watched";
const MAX_WATCHED_WRITES_A_SECOND: u64 = 200;

/// The writes that are not watched go to this many keys, again and again.
const OTHER_KEYS: u64 = 1000;

const REPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// Processes that replicate what is written to them: sidecars, or Redis.
pub trait System {
    fn write(&mut self, key: &str, value: &str);

    /// Starts a watcher for each process that writes are replicated to, and returns their number.
    fn watch(&self, reports: &Sender<Report>) -> usize;

    fn processes(&self) -> Vec<&Process>;

    /// The CPU time that one process has used so far, on average.
    fn mean_cpu_time(&self) -> Duration {
        let processes = self.processes();
        let count = processes.len() as u32;
        processes.into_iter().map(cpu_time).sum::<Duration>() / count
    }
}

/// A watcher has seen the write with this number.
#[derive(Clone, Copy)]
pub struct Report {
    pub watcher: usize,
    pub number: u64,
    pub seen_at: Instant,
}

pub struct WatchedWrite {
    number: u64,
    sent_at: Instant,
}

/// The client that writes to a system, and the watchers that report to it.
pub struct Load<S> {
    pub system: S,
    watchers: usize,
    reports: Receiver<Report>,
    last_number: u64,
}

impl<S: System> Load<S> {
    pub fn new(system: S) -> Self {
        let (sender, reports) = channel();
        let watchers = system.watch(&sender);
        Self { system, watchers, reports, last_number: 0 }
    }

    /// Makes `rate` writes a second, and returns the watched ones.
    pub fn write_for(&mut self, rate: u64, seconds: u64) -> Vec<WatchedWrite> {
        let watch_every = rate.div_ceil(MAX_WATCHED_WRITES_A_SECOND);
        let began = Instant::now();
        let mut watched = Vec::new();

        for index in 0..rate * seconds {
            let due = began + Duration::from_micros(index * 1_000_000 / rate);
            std::thread::sleep(due.saturating_duration_since(Instant::now()));

            if index % watch_every == 0 {
                self.last_number += 1;
                watched.push(WatchedWrite { number: self.last_number, sent_at: Instant::now() });
                self.system.write(WATCHED_KEY, &self.last_number.to_string());
            } else {
                self.system.write(&format!("other-{}", index % OTHER_KEYS), "v");
            }
        }
        watched
    }

    /// How long each of these writes took to be visible to all watchers.
    pub fn latencies(&self, writes: &[WatchedWrite]) -> Samples {
        let reports_by_watcher = self.collect_reports();

        let mut latencies = Samples::default();
        for write in writes {
            let seen_at = |reports: &Vec<Report>| {
                let first = reports.partition_point(|report| report.number < write.number);
                reports[first].seen_at
            };
            let seen_by_all_at = reports_by_watcher.iter().map(seen_at).max();
            let seen_by_all_at = seen_by_all_at.expect("there is a watcher");
            latencies.push(seen_by_all_at.saturating_duration_since(write.sent_at));
        }
        latencies
    }

    /// Receives reports until each watcher has seen the last write.
    fn collect_reports(&self) -> Vec<Vec<Report>> {
        let is_complete = |reports: &Vec<Report>| {
            reports.last().is_some_and(|report| report.number >= self.last_number)
        };

        let mut reports_by_watcher = vec![Vec::new(); self.watchers];
        while !reports_by_watcher.iter().all(is_complete) {
            let report = self.reports.recv_timeout(REPORT_TIMEOUT).expect("all report each write");
            reports_by_watcher[report.watcher].push(report);
        }
        reports_by_watcher
    }
}

/// How a client of a sidecar learns of a write.
#[derive(Clone, Copy)]
pub enum Watch {
    /// The counterpart of a subscription in Redis.
    Feed,
    /// A new request after each write.
    LongPoll,
}

/// A cluster that takes each write at a random node.
pub struct Sidecars<'a> {
    cluster: &'a Cluster,
    watch: Watch,
    /// One for each node.
    connections: Vec<Connection>,
}

impl<'a> Sidecars<'a> {
    pub fn new(cluster: &'a Cluster, watch: Watch) -> Self {
        let connections = cluster.nodes.iter().map(|node| node.http.open().expect("it listens"));
        Self { cluster, watch, connections: connections.collect() }
    }
}

impl System for Sidecars<'_> {
    fn write(&mut self, key: &str, value: &str) {
        let index = fastrand::usize(..self.connections.len());
        let target = format!("/map?k={key}");
        let response = self.connections[index].request("PUT", &target, &[], value.as_bytes());
        assert_written(&response.expect("the node responds"));
    }

    fn watch(&self, reports: &Sender<Report>) -> usize {
        for (watcher, node) in self.cluster.nodes.iter().enumerate() {
            let reports = reports.clone();
            match self.watch {
                Watch::Feed => {
                    let feed = node.open_feed(WATCHED_KEY);
                    std::thread::spawn(move || follow_feed(feed, watcher, &reports));
                }
                Watch::LongPoll => {
                    let http = node.http;
                    std::thread::spawn(move || keep_polling(http, watcher, &reports));
                }
            }
        }
        self.cluster.nodes.len()
    }

    fn processes(&self) -> Vec<&Process> {
        self.cluster.nodes.iter().map(|node| &node.process).collect()
    }
}

/// Reports each value in a feed of the watched key, until the node ends.
fn follow_feed(feed: TcpStream, watcher: usize, reports: &Sender<Report>) {
    for line in BufReader::new(feed).lines().map_while(Result::ok) {
        let seen_at = Instant::now();
        if let Some(number) = number_in_event(&line) {
            let _ = reports.send(Report { watcher, number: number as u64, seen_at });
        }
    }
}

/// Reports each value of the watched key on a node, until the node ends.
fn keep_polling(http: Endpoint, watcher: usize, reports: &Sender<Report>) {
    let mut connection = http.open().expect("the node listens");
    let target = format!("/map/{WATCHED_KEY}?wait=30s");
    let mut known_etag: Option<String> = None;

    loop {
        let condition = known_etag.as_deref().map(|etag| ("If-None-Match", etag));
        let Ok(response) = connection.request("GET", &target, condition.as_slice(), &[]) else {
            return;
        };
        let seen_at = Instant::now();
        if response.status != 200 {
            continue;
        }

        known_etag = response.header("ETag").map(str::to_owned);
        let number = response.text().parse().expect("the value is a number");
        if reports.send(Report { watcher, number, seen_at }).is_err() {
            return;
        }
    }
}
