//! The sidecars that are measured. Each has an address of its own in 127.0.0.0/8.

use crate::harness::http::{Endpoint, Response, request_bytes};
use crate::harness::listen_settings;
use crate::harness::process::Process;
use crate::harness::wait::poll;
use gossip_sidecar::internals::cli::map_target;
use gossip_sidecar::internals::node::Key;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

const HTTP_PORT: u16 = 8080;
pub const PEER_PORT: u16 = 46747;

/// The benchmark gives up if anything takes longer.
const HANG_LIMIT: Duration = Duration::from_secs(120);

/// How often a condition is checked, which is the resolution of the times that [`wait`] returns.
const POLL_EVERY: Duration = Duration::from_millis(1);

/// Nodes that know each other.
pub struct Cluster {
    pub nodes: Vec<Node>,
    _dead: Vec<DeadAddress>,
}

impl Cluster {
    /// Starts `live` nodes that are also told of `dead` addresses, and waits until all are ready.
    pub fn start(binary: &str, live: usize, dead: usize, key_file: Option<&KeyFile>) -> Self {
        let ips = unused_ips(live + dead);
        let (live_ips, dead_ips) = ips.split_at(live);

        let dead = dead_ips.iter().map(|&ip| DeadAddress::occupy(ip)).collect();
        let nodes: Vec<Node> =
            live_ips.iter().map(|&ip| Node::start(binary, ip, &ips, key_file)).collect();

        wait("all are ready", || nodes.iter().all(Node::is_ready));
        Self { nodes, _dead: dead }
    }

    /// Whether all nodes have the same map.
    pub fn agrees(&self) -> bool {
        let first = self.nodes[0].stat("digest");
        first.is_some() && self.nodes.iter().all(|node| node.stat("digest") == first)
    }

    /// The sum of a counter of `/stats` over all nodes.
    pub fn sum(&self, name: &str) -> u64 {
        self.nodes.iter().map(|node| node.count(name)).sum()
    }
}

pub struct Node {
    pub http: Endpoint,
    pub process: Process,
}

impl Node {
    /// Starts a node at `ip`, without waiting for it. With a key file it encrypts its exchanges.
    pub fn start(
        binary: &str,
        ip: Ipv4Addr,
        all_ips: &[Ipv4Addr],
        key_file: Option<&KeyFile>,
    ) -> Self {
        let http = SocketAddr::from((ip, HTTP_PORT));
        let peer = SocketAddr::from((ip, PEER_PORT));
        let all_ips: Vec<String> = all_ips.iter().map(Ipv4Addr::to_string).collect();

        let mut command = Command::new(binary);
        command
            .envs(listen_settings(http, peer))
            .env("SERVICE_DNS_NAME", all_ips.join(","))
            .env("CLUSTER", "measured")
            .env("SYNC_INTERVAL", "1s")
            .env("DRAIN_TIMEOUT", "0s")
            .env("LOG_LEVEL", "error");
        if let Some(key_file) = key_file {
            command.env("GOSSIP_KEY_FILE", &key_file.path);
        }

        let process = Process::spawn(&mut command, |line| eprintln!("{line}"));
        Self { http: endpoint(http), process: process.expect("the program starts") }
    }

    /// Whether a GET of this target succeeds.
    pub fn serves(&self, target: &str) -> bool {
        self.http.get(target).is_ok_and(|response| response.status == 200)
    }

    pub fn is_ready(&self) -> bool {
        self.serves("/readyz")
    }

    /// Writes a value over a new connection, which must succeed.
    pub fn write(&self, key: &str, value: &[u8]) {
        let response = self.http.request("PUT", &map_target([key]), &[], value);
        assert_written(&response.expect("the node responds"));
    }

    /// Requests a feed of the keys with this prefix. The whole response is yet to be read.
    pub fn open_feed(&self, prefix: &str) -> TcpStream {
        let target = format!("/map?prefix={prefix}");
        let request = request_bytes("GET", &target, &[("Accept", "text/event-stream")], &[]);

        let mut feed = self.http.connect().expect("the node listens");
        feed.write_all(&request).expect("the node reads");
        feed
    }

    /// A number in `/stats`; 0 if the node does not respond.
    pub fn count(&self, name: &str) -> u64 {
        self.stat(name).and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    fn stat(&self, name: &str) -> Option<String> {
        self.http.stats()?.remove(name)
    }
}

/// The number in a line of a feed such as `data: {"key":"k","value":"7",…}`.
pub fn number_in_event(line: &str) -> Option<usize> {
    let (_, rest) = line.split_once("\"value\":\"")?;
    let (value, _) = rest.split_once('"')?;
    value.parse().ok()
}

pub fn assert_written(response: &Response) {
    assert!(matches!(response.status, 201 | 204), "a write is refused: {response:?}");
}

/// An address that drops packets, like that of a pod that no longer exists: a listener whose
/// backlog is full and never accepted.
struct DeadAddress {
    _listener: TcpListener,
    _backlog: Vec<TcpStream>,
}

impl DeadAddress {
    fn occupy(ip: Ipv4Addr) -> Self {
        let address = SocketAddr::from((ip, PEER_PORT));
        let listener = TcpListener::bind(address).expect("the port is free");

        let mut backlog = Vec::new();
        while let Ok(stream) = TcpStream::connect_timeout(&address, Duration::from_millis(100)) {
            backlog.push(stream);
        }
        Self { _listener: listener, _backlog: backlog }
    }
}

/// A file with a new key for encrypted exchanges. It is removed when dropped.
pub struct KeyFile {
    path: PathBuf,
}

impl KeyFile {
    pub fn new() -> Self {
        let path = std::env::temp_dir().join(format!("cluster-{}.keys", std::process::id()));
        let key = Key::generate().expect("there is randomness");
        std::fs::write(&path, key.to_base64() + "\n").expect("the folder can be written");
        Self { path }
    }
}

impl Drop for KeyFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Consecutive addresses in a random loopback network, which is very likely unused.
pub fn unused_ips(count: usize) -> Vec<Ipv4Addr> {
    let second = fastrand::u8(20..220);
    let third = fastrand::u8(1..250);
    (1..=count).map(|host| Ipv4Addr::new(127, second, third, host as u8)).collect()
}

pub fn endpoint(address: SocketAddr) -> Endpoint {
    Endpoint { address, connect_timeout: HANG_LIMIT, io_timeout: HANG_LIMIT }
}

/// Waits until the condition holds, and returns how long that took.
pub fn wait(what: &str, mut condition: impl FnMut() -> bool) -> Duration {
    let began = Instant::now();
    let outcome = poll(HANG_LIMIT, POLL_EVERY, || if condition() { Ok(()) } else { Err(()) });
    assert!(outcome.is_ok(), "timed out waiting until {what}");
    began.elapsed()
}
