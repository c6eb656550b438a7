//! How long writes take to be on all nodes, at several rates, beside Redis with as many replicas.
//!
//! Up to 200 writes a second go to one key that a blocking query watches on each node; the others go
//! to keys of their own. A write counts as visible on a node once that node has reported it, or a
//! later one.

use super::sealed::KeyFile;
use super::{Cluster, Node};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

const RATES: [u64; 4] = [10, 50, 200, 1000];

/// The most watched writes a second.
const WATCHED_A_SECOND: u64 = 200;

/// Fewer writes would say nothing of p99.
const MIN_WRITES: u64 = 300;

/// So many keys are written besides, again and again.
const OTHER_KEYS: u64 = 1000;

/// A node has reported the write with this number, at this time.
pub type Seen = (usize, u64, Instant);

/// What takes writes, and says when they are everywhere.
pub trait Target {
    /// Makes a write at one of the nodes: a watched one with its number, or some other.
    fn write(&mut self, watched: Option<u64>, other: u64);
    /// How many nodes report each watched write.
    fn reporters(&self) -> usize;
    /// The CPU time of all processes so far, in ticks of 10 ms.
    fn ticks(&self) -> u64;
    fn processes(&self) -> usize;
}

/// Prints the table, for [`RATES`] if none are given.
pub fn print(binary: &str, sizes: &[usize], rates: &[u64], seconds: u64) {
    let rates = if rates.is_empty() { &RATES } else { rates };
    println!("p50/p99 ms until a write is on all nodes, and CPU a process in % of a core");
    let head: String = rates.iter().map(|rate| format!("{rate:>18}")).collect();
    println!("{:<22}{head}", "writes a second");
    let keys = KeyFile::new();
    for &size in sizes {
        for (name, key_file) in [("sidecar", None), ("sidecar, sealed", Some(&*keys.0))] {
            let cluster = Cluster::start(binary, size, 0, key_file);
            let (mut target, reports) = Sidecars::watched(&cluster.nodes);
            row(&format!("{size} × {name}"), &mut target, &reports, rates, seconds);
        }
        match Redis::start(size) {
            Some((mut redis, reports)) => {
                row(&format!("{size} × Redis"), &mut redis, &reports, rates, seconds)
            }
            None => println!("Redis is not installed (redis-server)"),
        }
    }
}

fn row(
    name: &str,
    target: &mut impl Target,
    reports: &Receiver<Seen>,
    rates: &[u64],
    seconds: u64,
) {
    let mut line = format!("{name:<22}");
    let mut next = 1;
    for &rate in rates {
        let seconds = seconds.max(MIN_WRITES / rate);
        let began = Instant::now();
        let ticks = target.ticks();
        let written = write_for(target, rate, seconds, &mut next);
        let elapsed = began.elapsed().as_secs_f64();
        let percent = (target.ticks() - ticks) as f64 / elapsed / target.processes() as f64;
        let mut ms = latencies(&written, reports, target.reporters());
        ms.sort_by(f64::total_cmp);
        let at = |part: f64| ms[((ms.len() - 1) as f64 * part).round() as usize];
        line += &format!(" {:>17}", format!("{:.2}/{:.2} {percent:.1}%", at(0.5), at(0.99)));
    }
    println!("{line}");
}

/// Writes at an even rate; returns the numbers and times of the watched writes.
pub fn write_for(
    target: &mut impl Target,
    rate: u64,
    seconds: u64,
    next: &mut u64,
) -> Vec<(u64, Instant)> {
    let every = rate.div_ceil(WATCHED_A_SECOND);
    let began = Instant::now();
    let mut written = Vec::new();
    for index in 0..rate * seconds {
        let due = began + Duration::from_micros(index * 1_000_000 / rate);
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        if index % every == 0 {
            written.push((*next, Instant::now()));
            target.write(Some(*next), 0);
            *next += 1;
        } else {
            target.write(None, index % OTHER_KEYS);
        }
    }
    written
}

/// How long each write took to be reported by all nodes, in ms.
pub fn latencies(
    written: &[(u64, Instant)],
    reports: &Receiver<Seen>,
    reporters: usize,
) -> Vec<f64> {
    let last = written.last().expect("something was written").0;
    let mut seen: Vec<Vec<(u64, Instant)>> = vec![Vec::new(); reporters];
    while seen.iter().any(|seen| seen.last().is_none_or(|&(number, _)| number < last)) {
        let report = reports.recv_timeout(Duration::from_secs(60));
        let (node, number, at) = report.expect("each write is reported by all nodes");
        seen[node].push((number, at));
    }
    let latency = |&(number, at): &(u64, Instant)| {
        let on_node = |seen: &Vec<(u64, Instant)>| {
            let first = seen.partition_point(|&(other, _)| other < number);
            seen[first].1.saturating_duration_since(at)
        };
        let everywhere = seen.iter().map(on_node).max().expect("there is a node");
        everywhere.as_secs_f64() * 1e3
    };
    written.iter().map(latency).collect()
}

fn connect(address: SocketAddr) -> BufReader<TcpStream> {
    let stream = TcpStream::connect(address).expect("it listens");
    stream.set_nodelay(true).expect("the socket is open");
    BufReader::new(stream)
}

/// Sends a request, and returns the status, the entity tag and the body.
fn http(
    connection: &mut BufReader<TcpStream>,
    request: &str,
) -> std::io::Result<(u16, String, String)> {
    connection.get_mut().write_all(request.as_bytes())?;
    let mut status = 0;
    let mut tag = String::new();
    let mut length = 0;
    loop {
        let mut line = String::new();
        if connection.read_line(&mut line)? == 0 {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
        let line = line.trim_end();
        let header = line.to_ascii_lowercase();
        if line.is_empty() {
            break;
        } else if let Some(rest) = header.strip_prefix("http/1.1 ") {
            status = rest[..3].parse().expect("there is a status");
        } else if let Some(rest) = header.strip_prefix("content-length: ") {
            length = rest.parse().expect("it is a number");
        } else if header.starts_with("etag: ") {
            tag = line["etag: ".len()..].to_owned();
        }
    }
    let mut body = vec![0; length];
    connection.read_exact(&mut body)?;
    Ok((status, tag, String::from_utf8_lossy(&body).into_owned()))
}

/// Reports each value of the watched key on a node, until the node ends.
fn watch(address: SocketAddr, index: usize, seen: &Sender<Seen>) {
    let mut connection = connect(address);
    let mut tag = String::new();
    loop {
        let condition =
            if tag.is_empty() { String::new() } else { format!("If-None-Match: {tag}\r\n") };
        let request =
            format!("GET /map/watched?wait=30s HTTP/1.1\r\nHost: localhost\r\n{condition}\r\n");
        let Ok((status, new_tag, body)) = http(&mut connection, &request) else { return };
        let at = Instant::now();
        if status == 200 {
            tag = new_tag;
            let number = body.parse().expect("it is a number");
            if seen.send((index, number, at)).is_err() {
                return;
            }
        }
    }
}

/// The nodes of a cluster.
pub struct Sidecars<'a> {
    nodes: &'a [Node],
    connections: Vec<BufReader<TcpStream>>,
}

impl<'a> Sidecars<'a> {
    /// Each node reports the watched writes from now on.
    pub fn watched(nodes: &'a [Node]) -> (Self, Receiver<Seen>) {
        let (seen, reports) = channel();
        for (index, node) in nodes.iter().enumerate() {
            let http = node.http;
            let seen = seen.clone();
            std::thread::spawn(move || watch(http, index, &seen));
        }
        let connections = nodes.iter().map(|node| connect(node.http)).collect();
        (Self { nodes, connections }, reports)
    }
}

impl Target for Sidecars<'_> {
    fn write(&mut self, watched: Option<u64>, other: u64) {
        let (key, value) = match watched {
            Some(number) => ("watched".to_owned(), number.to_string()),
            None => (format!("other-{other}"), "v".to_owned()),
        };
        let index = fastrand::usize(..self.connections.len());
        let length = value.len();
        let request = format!(
            "PUT /map?k={key} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{value}"
        );
        let (status, ..) = http(&mut self.connections[index], &request).expect("it responds");
        assert!([201, 204].contains(&status), "{status}");
    }

    fn reporters(&self) -> usize {
        self.nodes.len()
    }

    fn ticks(&self) -> u64 {
        self.nodes.iter().map(|node| node.cost().0).sum()
    }

    fn processes(&self) -> usize {
        self.nodes.len()
    }
}

/// A primary and its replicas. A replica reports by a keyspace notification.
struct Redis {
    servers: Vec<Child>,
    primary: BufReader<TcpStream>,
}

impl Redis {
    fn start(count: usize) -> Option<(Self, Receiver<Seen>)> {
        let mut servers = Vec::new();
        let mut addresses: Vec<SocketAddr> = Vec::new();
        for _ in 0..count {
            let free = TcpListener::bind("127.0.0.1:0").expect("a port is free");
            let address = free.local_addr().expect("it is bound");
            drop(free);
            let mut command = Command::new("redis-server");
            command.args(["--port", &address.port().to_string(), "--bind", "127.0.0.1"]);
            command.args(["--save", "", "--appendonly", "no", "--repl-diskless-sync-delay", "0"]);
            command.args(["--notify-keyspace-events", "K$"]);
            // A replica keeps what it was sent at first in a file there.
            command.args(["--dir", std::env::temp_dir().to_str()?]);
            command.args(["--dbfilename", &format!("cluster-example-{}.rdb", address.port())]);
            if let Some(primary) = addresses.first() {
                command.args(["--replicaof", "127.0.0.1", &primary.port().to_string()]);
            }
            servers.push(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().ok()?);
            super::wait("Redis listens", || TcpStream::connect(address).is_ok());
            addresses.push(address);
        }
        let mut redis = Self { servers, primary: connect(addresses[0]) };
        // `WAIT` counts a replica that does not stream yet, unless there is a write to wait for.
        let replicas = count - 1;
        let have_all = |redis: &mut Self| {
            redis.command(&format!("WAIT {replicas} 100\r\n")) == format!(":{replicas}")
        };
        super::wait("the replicas connect", || have_all(&mut redis));
        redis.write(None, 0);
        super::wait("the replicas follow", || have_all(&mut redis));
        let (seen, reports) = channel();
        for (index, &address) in addresses[1..].iter().enumerate() {
            let mut connection = connect(address);
            let subscribe = b"SUBSCRIBE __keyspace@0__:watched\r\n";
            connection.get_mut().write_all(subscribe).expect("it reads");
            let mut line = String::new();
            // The reply ends with the number of subscriptions.
            while !line.starts_with(':') {
                line.clear();
                assert!(connection.read_line(&mut line).expect("it responds") > 0, "closed");
            }
            let seen = seen.clone();
            std::thread::spawn(move || {
                let mut number = 0;
                for line in connection.lines().map_while(Result::ok) {
                    if line == "set" {
                        number += 1;
                        let _ = seen.send((index, number, Instant::now()));
                    }
                }
            });
        }
        Some((redis, reports))
    }

    fn command(&mut self, command: &str) -> String {
        self.primary.get_mut().write_all(command.as_bytes()).expect("it reads");
        let mut line = String::new();
        self.primary.read_line(&mut line).expect("it responds");
        line.trim_end().to_owned()
    }
}

impl Target for Redis {
    fn write(&mut self, watched: Option<u64>, other: u64) {
        let reply = match watched {
            Some(number) => self.command(&format!("SET watched {number}\r\n")),
            None => self.command(&format!("SET other-{other} v\r\n")),
        };
        assert_eq!(reply, "+OK");
    }

    fn reporters(&self) -> usize {
        self.servers.len() - 1
    }

    fn ticks(&self) -> u64 {
        self.servers.iter().map(|server| super::cost(server.id()).0).sum()
    }

    fn processes(&self) -> usize {
        self.servers.len()
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        for server in &mut self.servers {
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}
