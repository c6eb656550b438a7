//! The whole design in one file: a real node, which forms a group with its own kind or with
//! sidecars.
//!
//! A pool of threads serves the map over HTTP, from a hash map behind a mutex. Every second,
//! another thread looks the peers up in DNS, picks one at random, and runs a blocking *push-pull
//! exchange* with it: the two nodes compare hashes of their maps, and send each other the entries
//! that differ. For each key, both keep the entry with the greater version: the time of the write,
//! and then the writer's id. This file has the threads and sockets. The rules are those of the
//! sidecar's core.
//!
//! ```sh
//! cargo build --example minimal
//! export SERVICE_DNS_NAME=127.0.0.1:7001,127.0.0.1:7002
//! CLIENT_PORT=8001 PEER_PORT=7001 target/debug/examples/minimal &
//! CLIENT_PORT=8002 PEER_PORT=7002 target/debug/examples/minimal &
//! sleep 1; curl -X PUT -d blue 'http://localhost:8001/map?k=sky'
//! sleep 2; curl 'http://localhost:8002/map?k=sky'    # prints sky=blue
//! ```
//!
//! It also takes the sidecar's settings `CLUSTER`, `CLIENT_BIND`, `PEER_BIND` and `TOMBSTONE_TTL`.
//! Its map holds 64 MiB. Clients can only `PUT` and `GET`; deletions and expiry come from sidecars.
//!
//! Deploy the sidecar, not this file. The sidecar pushes a write to its peers in a millisecond
//! instead of waiting for a round. It adds the rest of the API, probes, metrics, snapshots,
//! encryption, tokens, and limits on memory and connections. It also has its own HTTP server, since
//! one bad request can crash `tiny_http`. For that reason this program serves HTTP on loopback
//! only. It refuses to start with a setting for keys, tokens or snapshots.

use gossip_sidecar::internals::core::exchange::{Exchange, ExchangeKind, Next};
use gossip_sidecar::internals::core::gossip::{
    Discovery, Drain, DrainPhase, Environment, Epoch, Failure, FreezeDetector, GossipState,
    HEARTBEAT_MS, NameKind, NodeSettings, Now, ReadyTimeout, Resolution, is_own_address,
};
use gossip_sidecar::internals::core::store::{Limits, Put, Store, WallTime};
use gossip_sidecar::internals::core::wire::{Message, is_cluster_name};
use signal_hook::consts::{SIGINT, SIGTERM};
use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};
use tiny_http::{Method, Request, Response, Server};

const HTTP_THREADS: usize = 4;
const ROUND_MS: u64 = 1_000;
const READY_TIMEOUT_MS: u64 = 10_000;
const DRAIN_TIMEOUT_MS: u64 = 5_000;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// Longer than a sidecar keeps an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

const MAX_KEY_BYTES: usize = 1 << 10;
const MAX_VALUE_BYTES: usize = 1 << 20;
const MAX_STORE_BYTES: u64 = 64 << 20;

/// Ignoring one of these settings would expose or lose a map that its owner believes to be safe.
const REFUSED_SETTINGS: [&str; 6] = [
    "GOSSIP_KEY_FILE",
    "GOSSIP_KEY_MODE",
    "API_TOKEN_FILE",
    "API_READ_TOKEN_FILE",
    "SNAPSHOT_FILE",
    "SNAPSHOT_INTERVAL",
];

type Result<T, E = Box<dyn Error>> = std::result::Result<T, E>;

/// All state, behind one mutex.
struct Node {
    /// The hash map: each key's value and version. A deleted key leaves a *tombstone* for a day.
    store: Store,
    /// The peers that DNS lists, and whether this node has copied the map yet. It also notices if
    /// the node was away for so long that its peers may have dropped tombstones. The node then
    /// holds back its old keys, and drops each key that a peer provably had and now lacks.
    state: GossipState,
    /// Notices that the process was frozen.
    freeze_detector: FreezeDetector,
    own: SocketAddr,
    started: Instant,
    /// When the lock was taken. The core reads no clock itself.
    now: Now,
}

fn main() -> Result<()> {
    refuse_unsupported_settings()?;

    let is_stopping = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(SIGTERM, is_stopping.clone())?;
    signal_hook::flag::register(SIGINT, is_stopping.clone())?;

    let service: String = setting("SERVICE_DNS_NAME", "gossip-sidecar")?;
    let names: Vec<&str> = service.split(',').map(str::trim).collect();
    let own = SocketAddr::new(setting("PEER_BIND", "0.0.0.0")?, setting("PEER_PORT", "46747")?);
    let http = SocketAddr::new(setting("CLIENT_BIND", "127.0.0.1")?, setting("CLIENT_PORT", "80")?);
    if !http.ip().is_loopback() {
        return Err("CLIENT_BIND must be a loopback address".into());
    }

    let node = &Mutex::new(Node::new(own, names.len())?);
    let server = Server::http(http).map_err(|error| format!("{http}: {error}"))?;
    let listener = TcpListener::bind(own).map_err(|error| format!("{own}: {error}"))?;

    thread::scope(|threads| {
        for _ in 0..HTTP_THREADS {
            threads.spawn(|| server.incoming_requests().for_each(|request| serve(node, request)));
        }
        threads.spawn(|| gossip(node, &names, own.port()));
        threads.spawn(|| listen(node, &listener));
        threads.spawn(|| notice_freezes(node));

        while !is_stopping.load(Ordering::Relaxed) {
            thread::sleep(POLL_INTERVAL);
        }
        hand_over(node);
        std::process::exit(0)
    })
}

// --- Gossip ---

/// Each round looks the peers up, and makes the map equal to that of one peer.
fn gossip(node: &Mutex<Node>, names: &[&str], peer_port: u16) {
    loop {
        let answers = names.iter().map(|name| look_up(name, peer_port)).collect();
        let peers = lock(node).begin_round(answers);
        call_all(node, peers);
        lock(node).end_round();

        thread::sleep(Duration::from_millis(fastrand::u64(ROUND_MS / 2..ROUND_MS * 3 / 2)));
    }
}

/// Resolves `HOST:PORT` or `HOST`. A headless Service has one address for each pod.
fn look_up(name: &str, peer_port: u16) -> Resolution {
    match name.to_socket_addrs().or_else(|_| (name, peer_port).to_socket_addrs()) {
        Ok(addresses) => Resolution::Complete(addresses.collect()),
        Err(_) => Resolution::Unknown,
    }
}

fn call_all(node: &Mutex<Node>, peers: Vec<SocketAddr>) {
    thread::scope(|threads| {
        for peer in peers {
            threads.spawn(move || {
                call(node, peer).map_err(|error| lock(node).fail_call(peer, &*error))
            });
        }
    });
}

fn call(node: &Mutex<Node>, peer: SocketAddr) -> Result<()> {
    let epoch = lock(node).heartbeat();
    let tcp = TcpStream::connect_timeout(&peer, PEER_TIMEOUT)?;

    // DNS lists this node too.
    if is_own_address(&[lock(node).own], tcp.local_addr()?.ip(), peer) {
        lock(node).state.members.add_own_address(peer);
        return Ok(());
    }

    // The first exchange is in version 1 of the protocol, which every release speaks. The second,
    // in the version that the peer has offered, brings the receipt that proves deletions later.
    let mut connection = BufReader::new(&tcp);
    let mut previous = None;
    for _ in 0..2 {
        let mut exchange = lock(node).begin_call(peer, previous);
        converse(node, &mut connection, epoch, &mut exchange, Next::Speak)?;
        lock(node).end_call(peer, &exchange);
        previous = Some(exchange);
    }
    Ok(())
}

/// Answers each peer in a thread of its own.
fn listen(node: &Mutex<Node>, listener: &TcpListener) {
    let mut listener_epoch = Epoch::default();
    thread::scope(|threads| {
        for tcp in listener.incoming().flatten() {
            let accepted = {
                let Node { freeze_detector, now, .. } = &mut *lock(node);
                freeze_detector.accept(&mut listener_epoch, now.uptime_ms)
            };
            if let Ok(epoch) = accepted {
                threads.spawn(move || answer(node, &tcp, epoch).map_err(log));
            } else if listener.set_nonblocking(true).is_ok() {
                // Hang up on all calls that have queued up while this process was frozen.
                listener.incoming().map_while(Result::ok).for_each(drop);
                let _ = listener.set_nonblocking(false);
            }
        }
    });
}

/// A caller may use its connection for one exchange after another.
fn answer(node: &Mutex<Node>, tcp: &TcpStream, epoch: Epoch) -> Result<()> {
    let mut connection = BufReader::new(tcp);
    loop {
        tcp.set_read_timeout(Some(IDLE_TIMEOUT))?;
        if connection.fill_buf().unwrap_or_default().is_empty() {
            return Ok(());
        }

        let mut exchange = lock(node).begin_answer();
        converse(node, &mut connection, epoch, &mut exchange, Next::Listen)?;
        lock(node).end_answer(tcp.peer_addr()?.ip(), &exchange);
    }
}

/// Runs one exchange, on either side. The lock is never held while waiting for the peer.
///
/// ```text
/// > hello 1 default ID CLOCK COUNT HASH    the caller's hash of its whole map
/// < row …                                  the hash differs: here are the hashes of 16 parts
/// > list 1 …                               part 1 differs: here are my versions of its keys
/// < put VERSION …                          an entry that the caller lacks, or has an older version
/// of < done …
/// ```
fn converse(
    node: &Mutex<Node>,
    connection: &mut BufReader<&TcpStream>,
    epoch: Epoch,
    exchange: &mut Exchange,
    mut next: Next,
) -> Result<()> {
    let mut tcp = *connection.get_ref();
    tcp.set_nodelay(true)?;
    tcp.set_read_timeout(Some(PEER_TIMEOUT))?;
    tcp.set_write_timeout(Some(PEER_TIMEOUT))?;

    loop {
        next = match next {
            Next::Speak => {
                let piece = exchange.reply(&mut lock(node).store);
                tcp.write_all(&piece.bytes)?;
                piece.next
            }
            Next::Listen => {
                let message = Message::read(connection)?;
                let received = {
                    let Node { store, freeze_detector, now, .. } = &mut *lock(node);
                    let fresh = freeze_detector.check_input(epoch, now.uptime_ms)?;
                    exchange.receive(store, message, fresh, now.wall)
                };

                // Tell the peer why the exchange ends, for example because its `CLUSTER` differs.
                received.inspect_err(|&refusal| {
                    let mut line = Vec::new();
                    Message::Refuse(refusal).write(&mut line);
                    let _ = tcp.write_all(&line);
                })?
            }
            Next::Over => return Ok(()),
        };
    }
}

/// A gap between two heartbeats shows that the process was frozen, and begins a new *epoch*. Input
/// from a connection of an earlier epoch is rejected, since its keys may have been deleted
/// meanwhile.
fn notice_freezes(node: &Mutex<Node>) {
    loop {
        lock(node).heartbeat();
        thread::sleep(Duration::from_millis(HEARTBEAT_MS / 2));
    }
}

/// The last exchange, with every peer. It is repeated until peers have confirmed all writes.
fn hand_over(node: &Mutex<Node>) {
    let drain = {
        let Node { store, state, now, .. } = &mut *lock(node);
        Drain::begin(store, state, now.uptime_ms, DRAIN_TIMEOUT_MS)
    };

    loop {
        let peers = lock(node).state.members.addresses();
        call_all(node, peers);

        let phase = {
            let Node { store, state, now, .. } = &mut *lock(node);
            drain.poll(store, &state.members, now.uptime_ms)
        };
        match phase {
            DrainPhase::Over(reason) => return log(format_args!("exiting: {reason:?}")),
            _ => thread::sleep(POLL_INTERVAL),
        }
    }
}

// --- The map over HTTP ---

/// A status, and a line that explains it.
type Problem = (u16, &'static str);

fn serve(node: &Mutex<Node>, mut request: Request) {
    let (status, body) = match route(node, &mut request) {
        Ok(success) => success,
        Err((status, reason)) => (status, format!("{reason}\n").into_bytes()),
    };
    let _ = request.respond(Response::from_data(body).with_status_code(status));
}

fn route(node: &Mutex<Node>, request: &mut Request) -> Result<(u16, Vec<u8>), Problem> {
    let (path, query) = request.url().split_once('?').unwrap_or((request.url(), ""));
    if path != "/map" {
        return Err((404, "no such path; the only path is /map"));
    }

    // Ignoring a condition would overwrite a value that the client meant to keep.
    let conditions = ["If-Match", "If-None-Match", "If-Unmodified-Since"];
    if conditions.into_iter().any(|name| has_header(request, name)) {
        return Err((422, "conditional requests are not supported; the sidecar has them"));
    }

    let fields = query.split('&').filter(|field| !field.is_empty());
    let has_other_fields = fields.clone().any(|field| !field.starts_with("k="));
    let keys = fields.filter_map(|field| field.strip_prefix("k=")).map(decode_key);
    let keys: Vec<String> = keys.collect::<Result<_, _>>()?;

    match (request.method(), keys.as_slice()) {
        (Method::Get, [_, ..]) => Ok((200, get(node, &keys)?)),
        (Method::Get, []) => Err((422, "no key: GET /map?k=KEY, or several: ?k=A&k=B")),
        (Method::Put, [key]) if !has_other_fields => Ok((put(node, key, request)?, Vec::new())),
        (Method::Put, _) => Err((422, "a PUT takes one key and nothing else: PUT /map?k=KEY")),
        _ => Err((405, "this path supports GET and PUT")),
    }
}

/// Returns a line `KEY=VALUE` for each key that is present.
fn get(node: &Mutex<Node>, keys: &[String]) -> Result<Vec<u8>, Problem> {
    let node = lock(node);
    let now = node.now;

    let mut lines = Vec::new();
    for key in keys {
        match node.store.get(key, now.wall) {
            Some(value) => lines.extend([key.as_bytes(), b"=", value, b"\n"].concat()),
            None if node.state.may_lack_keys(now.uptime_ms) => {
                return Err((503, "starting: the map has not been copied from a peer yet"));
            }
            None => {}
        }
    }
    if lines.is_empty() { Err((404, "none of these keys is present")) } else { Ok(lines) }
}

/// Writes to this node's map only. The peers get the value in later exchanges.
fn put(node: &Mutex<Node>, key: &str, request: &mut Request) -> Result<u16, Problem> {
    // `tiny_http` would pass a chunked body that breaks off as if it were complete.
    if has_header(request, "Transfer-Encoding") {
        return Err((411, "send the value with a Content-Length"));
    }
    let length = request.body_length().unwrap_or(0);
    if length > MAX_VALUE_BYTES {
        return Err((413, "the value is larger than 1 MiB"));
    }

    let mut value = vec![0; length];
    request.as_reader().read_exact(&mut value).map_err(|_| (400, "the body is incomplete"))?;

    let mut node = lock(node);
    let (ttl, wall) = (None, node.now.wall);
    match node.store.put(key, value, ttl, wall) {
        Put::Created(_) => Ok(201),
        Put::Replaced(_) => Ok(204),
        Put::Closed => Err((503, "draining: writes are no longer accepted")),
        Put::Full | Put::EndOfTime => Err((507, "the store cannot take this write")),
    }
}

fn has_header(request: &Request, name: &'static str) -> bool {
    request.headers().iter().any(|header| header.field.equiv(name))
}

fn decode_key(encoded: &str) -> Result<String, Problem> {
    const INVALID: Problem = (400, "a key is percent-encoded UTF-8 of at most 1 KiB");

    let encoded = encoded.replace('+', " ");
    let mut parts = encoded.split('%');
    let mut key = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let (hex, rest) = part.split_at_checked(2).ok_or(INVALID)?;
        key.push(u8::from_str_radix(hex, 16).map_err(|_| INVALID)?);
        key.extend(rest.as_bytes());
    }
    String::from_utf8(key).ok().filter(|key| key.len() <= MAX_KEY_BYTES).ok_or(INVALID)
}

// --- The calls into the core ---

/// Locks the node, and reads the clocks for it.
fn lock(node: &Mutex<Node>) -> MutexGuard<'_, Node> {
    let mut node = node.lock().expect("no thread panics with the lock");
    let wall = WallTime::from_unix_time(UNIX_EPOCH.elapsed().unwrap_or_default());
    let uptime_ms = node.started.elapsed().as_millis() as u64;

    node.now = Now { wall, uptime_ms };
    node.store.note_time(wall, uptime_ms);
    node
}

impl Node {
    fn new(own: SocketAddr, name_count: usize) -> Result<Self> {
        let cluster: Box<str> = setting::<String>("CLUSTER", "default")?.into();
        if !is_cluster_name(&cluster) {
            return Err("CLUSTER must be a name of letters, digits and ._-".into());
        }

        // Sidecars adopt a longer time from their peers, so a typo here would affect the whole
        // group.
        let tombstone_ttl: humantime::Duration = setting("TOMBSTONE_TTL", "24h")?;
        if !(1..=366 * 86_400).contains(&tombstone_ttl.as_secs()) {
            return Err("TOMBSTONE_TTL must be from 1s to 366d".into());
        }

        let tombstone_ttl_ms = tombstone_ttl.as_millis() as u64;
        let limits = Limits { max_store_bytes: MAX_STORE_BYTES, tombstone_ttl_ms };
        let (id, hash_seed) = (fastrand::u32(..), fastrand::u64(..));
        let names = vec![NameKind::Dns; name_count];
        let discovery = Discovery::new(&names, ROUND_MS, Environment::Standalone);
        let ready_timeout = ReadyTimeout::Fixed(READY_TIMEOUT_MS);
        let settings = NodeSettings {
            cluster,
            pod_name: None,
            tombstone_ttl_ms,
            ready_timeout,
            is_guest: false,
        };
        Ok(Self {
            store: Store::new(id, hash_seed, limits),
            state: GossipState::new(settings, discovery),
            freeze_detector: FreezeDetector::default(),
            own,
            started: Instant::now(),
            now: Now::default(),
        })
    }

    /// Returns whom to call: one random peer, or all while this node is starting or has been away.
    fn begin_round(&mut self, answers: Vec<Resolution>) -> Vec<SocketAddr> {
        for (name, answer) in answers.into_iter().enumerate() {
            self.state.record_look_up(name, answer, self.now.uptime_ms);
        }

        let peers = self.state.members.addresses();
        if self.state.params(self.now).is_isolated || !self.state.lifecycle.has_map() {
            return peers;
        }
        fastrand::choice(peers).into_iter().collect()
    }

    /// Makes the node ready if no peer is left to wait for, and drops old tombstones.
    fn end_round(&mut self) {
        if let Some(reason) = self.state.poll_readiness(self.now.uptime_ms) {
            log(format_args!("ready: {reason:?}"));
        }
        while self.state.purge_store(&mut self.store, self.now.wall) > 0 {}
    }

    fn begin_call(&mut self, peer: SocketAddr, previous: Option<Exchange>) -> Exchange {
        let Self { store, state, now, .. } = self;
        let (mut params, known_to_peer) = state.prepare_call(peer, *now);

        let previous = previous.map(|exchange| exchange.summary());
        params.protocol_version = previous.map_or(1, |summary| summary.next_protocol_version);
        params.watermark_level = previous.and_then(|summary| summary.watermark_level);
        Exchange::initiate(params, store, now.wall, ExchangeKind::AntiEntropy, known_to_peer)
    }

    fn end_call(&mut self, peer: SocketAddr, exchange: &Exchange) {
        let effects = self.state.record_call(&mut self.store, peer, exchange, self.now.uptime_ms);
        if let Some(reason) = effects.ready {
            log(format_args!("ready: {reason:?}"));
        }
    }

    fn fail_call(&mut self, peer: SocketAddr, error: &dyn Error) {
        log(format_args!("call to {peer}: {error}"));
        let failure = Failure { reason: error.to_string(), is_refusal: false };
        self.state.members.record_failed_exchange(peer, failure, self.now.uptime_ms);
    }

    fn begin_answer(&mut self) -> Exchange {
        Exchange::respond(self.state.params(self.now))
    }

    fn end_answer(&mut self, caller: IpAddr, exchange: &Exchange) {
        // All pods of a Service listen on the same port. Elsewhere this guess finds no peer.
        let caller = SocketAddr::new(caller.to_canonical(), self.own.port());
        self.state.record_inbound_call(caller, &exchange.summary(), self.now.uptime_ms);
    }

    fn heartbeat(&mut self) -> Epoch {
        self.freeze_detector.heartbeat(self.now.uptime_ms)
    }
}

fn refuse_unsupported_settings() -> Result<()> {
    // To the sidecar, too, an empty variable is unset.
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    if let Some(name) = REFUSED_SETTINGS.into_iter().find(is_set) {
        let reason = "this example has no encryption, tokens or snapshots";
        return Err(format!("{name} is set, but {reason}: unset it, or run the sidecar").into());
    }

    // The sidecar also takes each setting as a flag, such as `--gossip-key-file`.
    if std::env::args_os().skip(1).any(|argument| argument != "serve") {
        return Err("this example takes no flags: set variables, or run the sidecar".into());
    }
    Ok(())
}

fn setting<T: FromStr<Err: Error>>(name: &str, default: &str) -> Result<T> {
    let text = std::env::var(name).unwrap_or(default.into());
    text.parse().map_err(|error| format!("{name}={text}: {error}").into())
}

/// Unlike `eprintln!`, this does not panic if nobody reads the log any more.
fn log(line: impl std::fmt::Display) {
    let _ = writeln!(std::io::stderr(), "{line}");
}
