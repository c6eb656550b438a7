//! Honest clients, as an application would be one: each has keys of its own, which it writes through one
//! node, reads at once from there, and at times from another.

use crate::harness::http::{Connection, Response};
use crate::http;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const KEYS: usize = 20;

/// All values of a key have the same length, so that the map does not grow. With the longer ones a
/// request does not fit into the server's read buffer.
const SHORT_BYTES: usize = 100;
const LONG_BYTES: usize = 5_000;

/// One key of so many has long values.
const LONG_KEY_EVERY: usize = 10;

/// How often another node is asked, in writes.
const ELSEWHERE_EVERY: u64 = 10;

const PAUSE: Duration = Duration::from_millis(20);

/// A request that is refused for lack of room is repeated for this long, as the docs say.
const REPEAT_FOR: Duration = Duration::from_secs(30);

/// What a client has seen.
#[derive(Default)]
pub struct Record {
    /// How long requests took until they were served, in microseconds: reads, short writes, long ones.
    pub times: [Vec<u32>; 3],
    /// Requests that were refused at first, by status.
    pub refused: BTreeMap<u16, u64>,
    /// Wrong responses.
    pub wrong: Vec<String>,
    /// The latest acknowledged value of each key.
    pub values: BTreeMap<String, Vec<u8>>,
}

pub const CLASSES: [&str; 3] = ["reads", "writes of 100 B", "writes of 5 kB"];

impl Record {
    pub fn add(&mut self, other: Self) {
        for (all, times) in self.times.iter_mut().zip(other.times) {
            all.extend(times);
        }
        for (status, count) in other.refused {
            *self.refused.entry(status).or_default() += count;
        }
        self.wrong.extend(other.wrong);
        self.values.extend(other.values);
    }

    pub fn count(&self) -> usize {
        self.times.iter().map(Vec::len).sum()
    }
}

pub struct Client<'a> {
    name: String,
    own: SocketAddr,
    others: Vec<SocketAddr>,
    connections: BTreeMap<SocketAddr, Connection>,
    ends: &'a AtomicBool,
    record: Record,
}

impl<'a> Client<'a> {
    pub fn new(name: String, nodes: &[SocketAddr], own: usize, ends: &'a AtomicBool) -> Self {
        let others = nodes.iter().copied().filter(|&node| node != nodes[own]).collect();
        let (connections, record) = Default::default();
        Self { name, own: nodes[own], others, connections, ends, record }
    }

    pub fn run(mut self) -> Record {
        for number in 0.. {
            if self.ends.load(Relaxed) {
                break;
            }
            if let Err(error) = self.write_and_read(number) {
                self.record.wrong.push(format!("{} at {}: {error}", self.name, self.own));
                self.connections.clear();
            }
            // The pace of the load.
            std::thread::sleep(PAUSE);
        }
        self.record
    }

    fn write_and_read(&mut self, number: u64) -> io::Result<()> {
        let slot = number as usize % KEYS;
        let is_long = slot % LONG_KEY_EVERY == 0;
        let (class, length) = if is_long { (2, LONG_BYTES) } else { (1, SHORT_BYTES) };
        let key = format!("honest-{}-{slot}", self.name);
        let mut value = format!("{key}-{number}-").into_bytes();
        value.resize(length, b'.');
        let target = format!("/map/{key}");
        let put = self.ask(self.own, class, "PUT", &target, &value)?;
        if !matches!(put.status, 201 | 204) {
            self.record.wrong.push(format!("PUT {key}: {}", put.status));
            return Ok(());
        }
        self.record.values.insert(key.clone(), value.clone());
        let get = self.ask(self.own, 0, "GET", &target, b"")?;
        if get.status != 200 || get.body != value {
            self.record.wrong.push(format!("GET {key} right after its PUT: {}", get.status));
        }
        if number % ELSEWHERE_EVERY == 0 {
            let other = self.others[(number / ELSEWHERE_EVERY) as usize % self.others.len()];
            let get = self.ask(other, 0, "GET", &target, b"")?;
            // It may have an earlier value, or none yet.
            let is_own = get.status == 404 || get.body.starts_with(format!("{key}-").as_bytes());
            if !is_own {
                self.record.wrong.push(format!("GET {key} from {other}: {}", get.status));
            }
        }
        Ok(())
    }

    /// One request, repeated while it is refused for a while. Its time counts from the first try.
    fn ask(
        &mut self,
        node: SocketAddr,
        class: usize,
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
            self.record.times[class].push(began.elapsed().as_micros() as u32);
            return Ok(response);
        }
    }
}
