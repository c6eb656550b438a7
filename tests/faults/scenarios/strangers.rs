//! Scenario: many strangers at the peer port of a node that takes encrypted calls only.
//!
//! They call from addresses that DNS does not list, so that the node can tell them from members.

use crate::harness::http::Endpoint;
use crate::history::Outcome;
use crate::http;
use crate::load::Clients;
use crate::node::{CLUSTER, Node, PEER_PORT};
use crate::scenario::{FAULT_TIME, Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::setup::Setup;
use crate::target::Target;
use gossip_sidecar::internals::node::Key;
use gossip_sidecar::internals::peer::encryption::{MAX_FRAME_BYTES, Session};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// How many strangers come at a time.
const STRANGERS: usize = 500;
/// From how many addresses they come.
const ADDRESSES: u8 = 100;
/// How often a member's recorded call is replayed in a row.
const REPLAYS: usize = 300;
/// A node opens this many sessions to strangers at once, and then one more in each interval.
const SESSION_BURST: u64 = 32;
const SESSION_INTERVAL: Duration = Duration::from_millis(40);
/// The CPU time that one stranger may cost.
const CPU_LIMIT: Duration = Duration::from_millis(1);
/// How much longer a write may take with strangers than without.
const DELAY_LIMIT: Duration = Duration::from_millis(100);
/// A node logs at most so many lines of one kind a minute.
const LINES_A_MINUTE: u64 = 5;
/// A busy machine delays writes too, so one good attempt out of this many is enough.
const ATTEMPTS: usize = 3;
/// A write takes longer only if a node is cut off.
const TRIP_LIMIT: Duration = Duration::from_secs(10);
/// A node has counted a failed call within this time.
const COUNT_LIMIT: Duration = Duration::from_secs(10);
/// For connecting and for each read and write. A SYN that finds the queue full is repeated after a
/// second.
const SOCKET_LIMIT: Duration = Duration::from_secs(10);

/// The key that the recorded call writes.
const REPLAYED: &str = "replayed";

pub const SCENARIOS: &[Scenario] =
    &[scenario("strangers", "500 strangers at a time stall, replay and send junk", strangers)
        .with(Setup::Encrypted)];

/// All counters of failed calls.
const FAILURES: [&str; 10] = [
    "nFailedInSyncs",
    "nRefusedProtocol",
    "nRefusedCluster",
    "nRefusedSelf",
    "nRefusedBusy",
    "nRefusedGrammar",
    "nRefusedPlain",
    "nRefusedKey",
    "nRefusedUnproven",
    "nRefusedSeal",
];

fn strangers(run: &mut Run) -> Result<Proof, Unfinished> {
    let victim = run.cluster.nodes.len() - 1;
    let member = run.random.usize(..victim);
    let key = run.cluster.key.as_ref().ok_or("the cluster is not encrypted".to_owned())?;
    let ips = run.cluster.network.open_to_strangers(victim, ADDRESSES)?;
    let stage = Stage {
        run,
        victim: &run.cluster.nodes[victim],
        member: &run.cluster.nodes[member],
        addresses: ips.into_iter().map(|ip| (ip, PEER_PORT).into()).collect(),
    };

    let replays = stage.replay(&recorded_call(key))?;
    let siege = stage.siege_without_delay(&openings(key))?;
    check_nothing_was_replayed(run)?;

    let Siege { strangers, cpu_ms_each, counters, besieged, quiet } = siege;
    let Counters { log_lines, busy, unproven, .. } = counters;
    Ok(format!(
        "{strangers} strangers cost {cpu_ms_each:.2} ms each and {log_lines} lines; \
         {busy} were busy, {unproven} unproven, and of {REPLAYS} replays in a row {}; \
         a write took {besieged}, without them {quiet} (p50/p95)",
        replays.unproven,
    ))
}

fn check_nothing_was_replayed(run: &Run) -> Result<(), String> {
    for (index, node) in run.cluster.nodes.iter().enumerate() {
        let response = http::client(node.target.http).get(&format!("/map/{REPLAYED}"));
        let is_absent = response.is_ok_and(|response| response.status == 404);
        ensure(is_absent, || format!("node {index} has what was replayed"))?;
    }
    Ok(())
}

/// Who takes part in the scenario.
struct Stage<'a> {
    run: &'a Run<'a>,
    /// The node that strangers call.
    victim: &'a Node,
    /// The node whose writes have to reach the victim meanwhile.
    member: &'a Node,
    /// Addresses of the victim, each of which is reached from another source address.
    addresses: Vec<SocketAddr>,
}

/// The results of a time in which one crowd of strangers came after another.
struct Siege {
    strangers: u64,
    cpu_ms_each: f64,
    /// What the victim has counted meanwhile.
    counters: Counters,
    besieged: Service,
    /// Right before the siege.
    quiet: Service,
}

impl Stage<'_> {
    /// Replays a call many times. The victim must answer a few, and refuse the rest as busy.
    fn replay(&self, call: &[u8]) -> Result<Counters, String> {
        let before = Counters::of(self.victim);
        let began = Instant::now();
        for &address in self.addresses.iter().cycle().take(REPLAYS) {
            say(address, call).map_err(|error| format!("a replay: {error}"))?;
        }

        let added = self.wait_for_failures(REPLAYS as u64, &before, began)?;
        ensure(added.unproven > 0 && added.busy > 0, || {
            format!("{REPLAYS} replays: {} answered, {} busy", added.unproven, added.busy)
        })?;
        Ok(added)
    }

    /// Repeats the siege until one has not delayed the member's writes.
    fn siege_without_delay(&self, openings: &[Vec<u8>]) -> Result<Siege, String> {
        let mut attempts = 0;
        loop {
            let siege = self.siege(openings)?;
            let Siege { besieged, quiet, .. } = &siege;
            if besieged.percentile(95) <= quiet.percentile(95) + DELAY_LIMIT {
                return Ok(siege);
            }

            attempts += 1;
            ensure(attempts < ATTEMPTS, || {
                format!("a write takes {besieged} with strangers, and {quiet} without")
            })?;
        }
    }

    fn siege(&self, openings: &[Vec<u8>]) -> Result<Siege, String> {
        let quiet = self.measure_service()?;
        let before = Counters::of(self.victim);
        let began = Instant::now();

        let addresses = &self.addresses;
        let should_stop = AtomicBool::new(false);
        let (besieged, strangers) = std::thread::scope(|scope| {
            let crowds = scope.spawn(|| send_crowds(addresses, openings, &should_stop));
            let besieged = self.measure_service();
            should_stop.store(true, Relaxed);
            (besieged, crowds.join().expect("the strangers do not panic"))
        });
        let besieged = besieged?;
        let strangers = strangers?;

        let counters = self.wait_for_failures(strangers, &before, began)?;
        ensure(counters.busy > 0, || "no stranger was refused as busy".into())?;

        let cpu_ms_if_quiet = quiet.cpu_ms as f64 * began.elapsed().div_duration_f64(quiet.took);
        let cpu_ms_each = (counters.cpu_ms as f64 - cpu_ms_if_quiet).max(0.0) / strangers as f64;
        ensure(cpu_ms_each < CPU_LIMIT.as_secs_f64() * 1e3, || {
            format!("{strangers} strangers cost {cpu_ms_each:.2} ms of CPU each")
        })?;
        Ok(Siege { strangers, cpu_ms_each, counters, besieged, quiet })
    }

    /// Waits until the victim has counted this many failed calls since `before` was taken, at the
    /// time `began`. Returns all that it has counted since.
    fn wait_for_failures(
        &self,
        failures: u64,
        before: &Counters,
        began: Instant,
    ) -> Result<Counters, String> {
        let mut added = Counters::default();
        self.run.cluster.wait("the strangers are counted", COUNT_LIMIT, |_| {
            added = Counters::of(self.victim).since(before);
            ensure(added.failures >= failures, || {
                let index = self.victim.target.index;
                format!("node {index} counts {} of {failures} strangers", added.failures)
            })
        })?;

        self.check_rate_limits(&added, began.elapsed())?;
        Ok(added)
    }

    /// Whatever strangers do, the victim opens sessions and logs lines at a limited rate.
    fn check_rate_limits(&self, added: &Counters, elapsed: Duration) -> Result<(), String> {
        let Counters { unproven, log_lines, .. } = *added;

        // Each member may also give up a call of its own, which counts as unproven too.
        let intervals = 1 + elapsed.div_duration_f64(SESSION_INTERVAL) as u64;
        let max_sessions = SESSION_BURST + intervals + self.run.cluster.nodes.len() as u64;
        ensure(unproven <= max_sessions, || {
            format!("{unproven} sessions for strangers in {elapsed:?}, at most {max_sessions}")
        })?;

        let max_lines = LINES_A_MINUTE * (1 + elapsed.as_secs().div_ceil(60));
        ensure(log_lines <= max_lines, || {
            format!("{log_lines} lines about strangers in {elapsed:?}, at most {max_lines}")
        })
    }

    fn measure_service(&self) -> Result<Service, String> {
        let clients = self.run.clients();
        let began = Instant::now();
        let cpu_ms_before = self.victim.cpu_ms();

        let mut trips = Vec::new();
        while began.elapsed() < FAULT_TIME {
            trips.push(trip(&clients, &self.member.target, &self.victim.target)?);
            self.run.cluster.endure(Duration::from_millis(2))?;
        }

        trips.sort();
        Ok(Service { trips, cpu_ms: self.victim.cpu_ms() - cpu_ms_before, took: began.elapsed() })
    }
}

/// Sends one crowd after another, and returns how many strangers came.
fn send_crowds(
    addresses: &[SocketAddr],
    openings: &[Vec<u8>],
    should_stop: &AtomicBool,
) -> Result<u64, String> {
    let mut strangers = 0;
    while !should_stop.load(Relaxed) {
        let replies = crowd(addresses, openings, STRANGERS)
            .map_err(|error| format!("a stranger: {error}"))?;
        strangers += replies.len() as u64;
    }
    Ok(strangers)
}

/// How long a write at one node takes to be readable at another.
fn trip(clients: &Clients, from: &Target, to: &Target) -> Result<Duration, String> {
    let key = clients.unique_key("trip");
    let began = Instant::now();
    let written = clients.put(from, &key, "t");
    ensure(written == Outcome::Acknowledged, || {
        format!("node {} did not take a write: {written:?}", from.index)
    })?;

    let blocking_query = format!("/map/{key}?wait=1s");
    loop {
        let status = match http::client(to.http).get(&blocking_query) {
            Ok(response) if response.status == 200 => return Ok(began.elapsed()),
            Ok(response) => response.status.to_string(),
            Err(error) => error.to_string(),
        };
        ensure(began.elapsed() < TRIP_LIMIT, || {
            format!("node {} has no {key} after {TRIP_LIMIT:?}: {status}", to.index)
        })?;
    }
}

/// How well the victim served for some time.
struct Service {
    /// How long each write of the member took to get there, the shortest first.
    trips: Vec<Duration>,
    cpu_ms: u64,
    took: Duration,
}

impl Service {
    fn percentile(&self, percent: usize) -> Duration {
        self.trips[(self.trips.len() - 1) * percent / 100]
    }
}

impl std::fmt::Display for Service {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [p50, p95] = [50, 95].map(|percent| self.percentile(percent).as_secs_f64() * 1e3);
        write!(f, "{p50:.0}/{p95:.0} ms")
    }
}

/// What calls have cost a node, and what has become of them.
#[derive(Default)]
struct Counters {
    cpu_ms: u64,
    /// All failed calls.
    failures: u64,
    /// Handshakes that were answered and never completed.
    unproven: u64,
    /// Calls that were refused as busy.
    busy: u64,
    log_lines: u64,
}

impl Counters {
    fn of(node: &Node) -> Self {
        let stats = node.stats();
        let count = |name: &str| stats.get(name).and_then(|value| value.parse().ok()).unwrap_or(0);
        Self {
            cpu_ms: node.cpu_ms(),
            failures: FAILURES.into_iter().map(count).sum(),
            unproven: count("nRefusedUnproven"),
            busy: count("nRefusedBusy"),
            log_lines: node.log.lines_with("exchange from") as u64,
        }
    }

    fn since(&self, before: &Self) -> Self {
        Self {
            cpu_ms: self.cpu_ms - before.cpu_ms,
            failures: self.failures - before.failures,
            unproven: self.unproven - before.unproven,
            busy: self.busy - before.busy,
            log_lines: self.log_lines - before.log_lines,
        }
    }
}

// --- what the strangers send ---------------------------------------------------------------------

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64)
}

fn hello() -> String {
    format!("hello 2 {CLUSTER} 00000bad {:012x} 0 0000000000000000\n", now_ms())
}

/// The first message of a member's encrypted call, as an eavesdropper would record it.
fn recorded_call(key: &Key) -> Vec<u8> {
    let record =
        format!("put {:012x}0000-00000bad {} 1\n{REPLAYED}v\n\n", now_ms(), REPLAYED.len());

    let mut frame = vec![0; MAX_FRAME_BYTES];
    let mut session = Session::initiate(key, CLUSTER).expect("the key is valid");
    let length = session.encrypt((hello() + &record).as_bytes(), &mut frame);
    frame[..length.expect("the call is short")].to_vec()
}

/// The first bytes that different strangers send to an encrypted node.
fn openings(key: &Key) -> [Vec<u8>; 8] {
    let nothing = Vec::new();
    let replay = recorded_call(key);
    let half_a_replay = replay[..replay.len() / 2].to_vec();
    let two_replays = replay.repeat(2);
    let other_key = recorded_call(&Key::generate().expect("the system has randomness"));
    let zeros = vec![0; 100];
    let junk = vec![0xff; 5000];
    let plain_call = hello().into_bytes();

    [nothing, half_a_replay, replay, two_replays, other_key, zeros, junk, plain_call]
}

/// Opens `size` connections at once, cycling through addresses and openings. Returns the node's
/// replies.
fn crowd(addresses: &[SocketAddr], openings: &[Vec<u8>], size: usize) -> io::Result<Vec<String>> {
    let calls = addresses.iter().cycle().zip(openings.iter().cycle()).take(size);
    let streams: io::Result<Vec<_>> =
        calls.map(|(&address, opening)| call(address, opening)).collect();
    streams?.into_iter().map(read_until_closed).collect()
}

/// Sends `bytes` and nothing more, and returns the node's reply.
fn say(node: SocketAddr, bytes: &[u8]) -> io::Result<String> {
    let stream = call(node, bytes)?;
    let _ = stream.shutdown(Shutdown::Write);
    read_until_closed(stream)
}

fn call(node: SocketAddr, bytes: &[u8]) -> io::Result<TcpStream> {
    let endpoint =
        Endpoint { address: node, connect_timeout: SOCKET_LIMIT, io_timeout: SOCKET_LIMIT };
    let mut stream = endpoint.connect()?;

    // The node may have refused it already.
    let _ = stream.write_all(bytes);
    Ok(stream)
}

fn read_until_closed(mut stream: TcpStream) -> io::Result<String> {
    let mut reply = Vec::new();
    match stream.read_to_end(&mut reply) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(io::Error::other("the node does not hang up"))
        }
        // A node that has not read everything resets the connection.
        _ => Ok(String::from_utf8_lossy(&reply).into_owned()),
    }
}
