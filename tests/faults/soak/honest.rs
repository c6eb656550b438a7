//! Honest clients, which behave as an application would. Each has keys of its own. It writes them
//! through one node, reads them back from there at once, and now and then reads them at another
//! node.

use super::sidecar::Sidecar;
use crate::harness::http::{Connection, Response};
use crate::http;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const CLIENTS_A_NODE: usize = 3;
const KEYS_A_CLIENT: usize = 20;

/// All values of a key have the same length, so that the map does not grow. With the longer ones a
/// request does not fit into the server's read buffer.
const SHORT_BYTES: usize = 100;
const LONG_BYTES: usize = 5_000;

/// One key of so many has long values.
const LONG_KEY_EVERY: usize = 10;

/// One write of so many is also read at another node.
const ELSEWHERE_EVERY: u64 = 10;

/// The pause of a client after each write and its reads.
const PAUSE: Duration = Duration::from_millis(20);

/// A request that is refused for lack of room is repeated for this long, as the docs say.
const REPEAT_FOR: Duration = Duration::from_secs(30);

/// Runs clients of all nodes until `meanwhile` returns. Returns what they saw, and its result.
pub fn run_while<T>(sidecars: &[Sidecar], meanwhile: impl FnOnce() -> T) -> (Record, T) {
    let nodes: Vec<SocketAddr> = sidecars.iter().map(|sidecar| sidecar.http).collect();
    let should_stop = AtomicBool::new(false);

    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for own in 0..nodes.len() {
            for index in 0..CLIENTS_A_NODE {
                let client = Client::new(format!("{own}-{index}"), &nodes, own, &should_stop);
                threads.push(scope.spawn(move || client.run()));
            }
        }

        let result = meanwhile();
        should_stop.store(true, Relaxed);

        let mut record = Record::default();
        for thread in threads {
            record.add(thread.join().expect("no client panics"));
        }
        (record, result)
    })
}

/// Requests whose times are judged together.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Class {
    Read,
    ShortWrite,
    LongWrite,
}

pub const CLASSES: [Class; 3] = [Class::Read, Class::ShortWrite, Class::LongWrite];

impl Class {
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "reads",
            Self::ShortWrite => "writes of 100 B",
            Self::LongWrite => "writes of 5 kB",
        }
    }
}

/// What clients have seen.
#[derive(Default)]
pub struct Record {
    /// How long each request took until it was served.
    served: Vec<(Class, Duration)>,
    /// Requests that were refused at first, by status.
    pub refused: BTreeMap<u16, u64>,
    /// Descriptions of wrong responses.
    pub wrong: Vec<String>,
    /// The latest acknowledged value of each key.
    pub values: BTreeMap<String, Vec<u8>>,
}

impl Record {
    /// The number of requests that were served.
    pub fn requests(&self) -> usize {
        self.served.len()
    }

    pub fn times(&self, wanted: Class) -> Vec<Duration> {
        self.served.iter().filter(|(class, _)| *class == wanted).map(|(_, time)| *time).collect()
    }

    /// `None` if no request of this class was served.
    pub fn percentile(&self, class: Class, percent: usize) -> Option<Duration> {
        let mut times = self.times(class);
        times.sort_unstable();

        let last = times.len().checked_sub(1)?;
        Some(times[last * percent / 100])
    }

    fn add(&mut self, other: Self) {
        self.served.extend(other.served);
        for (status, count) in other.refused {
            *self.refused.entry(status).or_default() += count;
        }
        self.wrong.extend(other.wrong);
        self.values.extend(other.values);
    }
}

/// A percentile as text.
pub fn milliseconds(time: Option<Duration>) -> String {
    match time {
        Some(time) => format!("{:.1} ms", time.as_secs_f64() * 1e3),
        None => "unknown".to_owned(),
    }
}

struct Client<'a> {
    name: String,
    own: SocketAddr,
    others: Vec<SocketAddr>,
    connections: BTreeMap<SocketAddr, Connection>,
    should_stop: &'a AtomicBool,
    record: Record,
}

impl<'a> Client<'a> {
    fn new(name: String, nodes: &[SocketAddr], own: usize, should_stop: &'a AtomicBool) -> Self {
        let others = nodes.iter().copied().filter(|&node| node != nodes[own]).collect();

        Self {
            name,
            own: nodes[own],
            others,
            connections: BTreeMap::new(),
            should_stop,
            record: Record::default(),
        }
    }

    fn run(mut self) -> Record {
        for number in 0.. {
            if self.should_stop.load(Relaxed) {
                break;
            }

            if let Err(error) = self.write_and_read(number) {
                self.record.wrong.push(format!("{} at {}: {error}", self.name, self.own));
                self.connections.clear();
            }

            std::thread::sleep(PAUSE);
        }
        self.record
    }

    fn write_and_read(&mut self, number: u64) -> io::Result<()> {
        let slot = number as usize % KEYS_A_CLIENT;
        let is_long = slot % LONG_KEY_EVERY == 0;
        let (class, length) =
            if is_long { (Class::LongWrite, LONG_BYTES) } else { (Class::ShortWrite, SHORT_BYTES) };
        let key = format!("honest-{}-{slot}", self.name);
        let mut value = format!("{key}-{number}-").into_bytes();
        value.resize(length, b'.');

        let target = format!("/map/{key}");
        let put = self.request(self.own, class, "PUT", &target, &value)?;
        if !matches!(put.status, 201 | 204) {
            self.record.wrong.push(format!("PUT {key}: {}", put.status));
            return Ok(());
        }
        self.record.values.insert(key.clone(), value.clone());

        let get = self.request(self.own, Class::Read, "GET", &target, b"")?;
        if get.status != 200 || get.body != value {
            self.record.wrong.push(format!("GET {key} right after its PUT: {}", get.status));
        }

        if number % ELSEWHERE_EVERY == 0 {
            let other = self.others[(number / ELSEWHERE_EVERY) as usize % self.others.len()];
            let get = self.request(other, Class::Read, "GET", &target, b"")?;
            // That node may have an earlier value of the key, or none yet.
            let is_plausible =
                get.status == 404 || get.body.starts_with(format!("{key}-").as_bytes());
            if !is_plausible {
                self.record.wrong.push(format!("GET {key} from {other}: {}", get.status));
            }
        }
        Ok(())
    }

    /// Sends a request, and repeats it while the node is too busy. Its time counts from the first
    /// try.
    fn request(
        &mut self,
        node: SocketAddr,
        class: Class,
        method: &str,
        target: &str,
        body: &[u8],
    ) -> io::Result<Response> {
        let began = Instant::now();
        loop {
            let mut connection = match self.connections.remove(&node) {
                Some(connection) => connection,
                None => http::open(node)?,
            };
            let response = connection.request(method, target, &[], body)?;
            if response.header("Connection") != Some("close") {
                self.connections.insert(node, connection);
            }

            if matches!(response.status, 408 | 503) && began.elapsed() < REPEAT_FOR {
                *self.record.refused.entry(response.status).or_default() += 1;
                continue;
            }

            self.record.served.push((class, began.elapsed()));
            return Ok(response);
        }
    }
}
