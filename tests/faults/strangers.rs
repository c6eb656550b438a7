//! Scenario: many strangers at the peer port of a node that takes sealed calls only.
//!
//! They call from addresses that DNS does not list, so that the node can tell them from members.

use crate::attacker::peer_port::{REPLAYED, crowd, openings, recorded_call, say};
use crate::cluster::Setup;
use crate::history::{Kind, Outcome};
use crate::http;
use crate::load::Common;
use crate::node::PEER_PORT;
use crate::scenarios::{Proof, Run, Scenario, Unfinished, ensure, usual};
use crate::target::Target;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// How many come at a time.
const STRANGERS: usize = 500;
/// From so many addresses.
const ADDRESSES: u8 = 100;
/// First messages that are replayed in a row.
const REPLAYS: usize = 300;
/// Sessions that a node opens to strangers: so many at once, and then one this often.
const SESSIONS: (u64, Duration) = (32, Duration::from_millis(40));
/// What a stranger may cost.
const CPU_LIMIT: Duration = Duration::from_millis(1);
/// How much longer a write may take with them than without.
const DELAY_LIMIT: Duration = Duration::from_millis(100);
/// A node logs at most so many lines of one kind a minute.
const LINES_A_MINUTE: u64 = 5;
/// A busy machine delays writes too, so one good attempt out of this many is enough.
const ATTEMPTS: usize = 3;
/// Longer than anything but a node that is cut off.
const TRIP_LIMIT: Duration = Duration::from_secs(10);
const COUNT_LIMIT: Duration = Duration::from_secs(10);
const COUNT_EVERY: Duration = Duration::from_millis(20);

/// The scenario of this file.
pub const SCENARIOS: &[Scenario] =
    &[usual("strangers", "500 strangers at a time stall, replay and send junk", strangers)
        .with(Setup::Sealed)];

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

/// Sends one crowd after another until `ends`; returns how many strangers came.
fn besiege(
    addresses: &[SocketAddr],
    openings: &[Vec<u8>],
    ends: &AtomicBool,
) -> Result<u64, String> {
    let mut came = 0;
    while !ends.load(Relaxed) {
        came += crowd(addresses, openings, STRANGERS)
            .map_err(|error| format!("a stranger: {error}"))?
            .len() as u64;
    }
    Ok(came)
}

/// How long a write at one node takes to be readable at another.
fn trip(common: &Common, from: &Target, to: &Target) -> Result<Duration, String> {
    let key = format!("{}-trip-{}", common.prefix, common.recorder.now());
    let began = Instant::now();
    let written = common.ask(from, Kind::Put, &key, Some("t".into()));
    ensure(written == Outcome::Acknowledged, || {
        format!("node {} did not take a write: {written:?}", from.index)
    })?;
    let target = format!("/map/{key}?wait=1s");
    loop {
        let status = match http::client(to.http).get(&target) {
            Ok(answer) if answer.status == 200 => return Ok(began.elapsed()),
            Ok(answer) => answer.status.to_string(),
            Err(broken) => broken.to_string(),
        };
        ensure(began.elapsed() < TRIP_LIMIT, || {
            format!("node {} has no {key} after {TRIP_LIMIT:?}: {status}", to.index)
        })?;
    }
}

/// Trips and CPU time of a node.
struct Service {
    trips: Vec<Duration>,
    cpu_ms: u64,
    took: Duration,
}

impl Service {
    fn measure(run: &Run, from: usize, to: usize) -> Result<Self, String> {
        let [source, node] = [from, to].map(|index| &run.cluster.nodes[index]);
        let common = &run.loads[0].common;
        let began = Instant::now();
        let cpu_ms = node.cpu_ms();
        let mut trips = Vec::new();
        while began.elapsed() < run.time {
            trips.push(trip(common, &source.target, &node.target)?);
            run.cluster.endure(Duration::from_millis(2))?;
        }
        trips.sort();
        Ok(Self { trips, cpu_ms: node.cpu_ms() - cpu_ms, took: began.elapsed() })
    }

    fn percentile(&self, percent: usize) -> Duration {
        self.trips[(self.trips.len() - 1) * percent / 100]
    }
}

impl std::fmt::Display for Service {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [median, most] = [50, 95].map(|percent| self.percentile(percent).as_secs_f64() * 1e3);
        write!(f, "{median:.0}/{most:.0} ms")
    }
}

/// What a node has counted, and what it has cost.
#[derive(Clone, Copy)]
struct Account {
    at: Instant,
    cpu_ms: u64,
    /// Failed calls.
    failures: u64,
    /// Handshakes that were answered and never completed.
    unproven: u64,
    busy: u64,
    lines: u64,
}

impl Account {
    fn of(run: &Run, index: usize) -> Self {
        let node = &run.cluster.nodes[index];
        let stats = node.stats();
        let number = |name: &str| stats.get(name).and_then(|value| value.parse().ok()).unwrap_or(0);
        Self {
            at: Instant::now(),
            cpu_ms: node.cpu_ms(),
            failures: FAILURES.iter().map(|name| number(name)).sum(),
            unproven: number("nRefusedUnproven"),
            busy: number("nRefusedBusy"),
            lines: node.log.lines_with("exchange from") as u64,
        }
    }

    /// Waits until so many more calls have failed, and returns what was added.
    fn after(&self, run: &mut Run, index: usize, failures: u64) -> Result<Self, String> {
        let before = *self;
        let mut added = before;
        for _ in 0..COUNT_LIMIT.as_millis() / COUNT_EVERY.as_millis() {
            let now = Self::of(run, index);
            added = Self {
                at: now.at,
                cpu_ms: now.cpu_ms - before.cpu_ms,
                failures: now.failures - before.failures,
                unproven: now.unproven - before.unproven,
                busy: now.busy - before.busy,
                lines: now.lines - before.lines,
            };
            if added.failures >= failures {
                // The pace is the same whatever the strangers do. A member may give up a call of its own.
                let elapsed = now.at - before.at;
                let earned = SESSIONS.0 + 1 + (elapsed.as_nanos() / SESSIONS.1.as_nanos()) as u64;
                let most = earned + run.cluster.nodes.len() as u64;
                let Self { unproven, lines, .. } = added;
                ensure(unproven <= most, || {
                    format!("{unproven} sessions for strangers in {elapsed:?}, at most {most}")
                })?;
                let most = LINES_A_MINUTE * (1 + elapsed.as_secs().div_ceil(60));
                ensure(lines <= most, || {
                    format!("{lines} lines about strangers in {elapsed:?}, at most {most}")
                })?;
                return Ok(added);
            }
            run.cluster.endure(COUNT_EVERY)?;
        }
        Err(format!("node {index} counts {} of {failures} strangers", added.failures))
    }
}

fn strangers(run: &mut Run) -> Result<Proof, Unfinished> {
    let nodes = run.cluster.nodes.len();
    let member = run.random.usize(..nodes - 1);
    let victim = nodes - 1;
    let key = run.cluster.key().ok_or("the cluster is not sealed".to_owned())?.clone();
    let openings = openings(&key, "a");
    let call = recorded_call(&key, "a");
    let ips = run.cluster.network.open_to_strangers(victim, ADDRESSES)?;
    let addresses: Vec<SocketAddr> = ips.into_iter().map(|ip| (ip, PEER_PORT).into()).collect();

    let before = Account::of(run, victim);
    for &address in addresses.iter().cycle().take(REPLAYS) {
        say(address, &call).map_err(|error| format!("a replay: {error}"))?;
    }
    let replays = before.after(run, victim, REPLAYS as u64)?;
    ensure(replays.unproven > 0 && replays.busy > 0, || {
        format!("{REPLAYS} replays: {} answered, {} busy", replays.unproven, replays.busy)
    })?;

    let mut attempts = 0;
    let siege = loop {
        attempts += 1;
        let siege = Siege::lay(run, member, victim, &addresses, &openings)?;
        let [with, without] = [&siege.service, &siege.quiet].map(|service| service.percentile(95));
        if with <= without + DELAY_LIMIT {
            break siege;
        }
        ensure(attempts < ATTEMPTS, || {
            let Siege { service, quiet, .. } = &siege;
            format!("a write takes {service} with strangers, and {quiet} without")
        })?;
    };
    let target = format!("/map/{REPLAYED}");
    for node in &run.cluster.nodes {
        let index = node.target.index;
        let answer = http::client(node.target.http).get(&target);
        ensure(answer.is_ok_and(|answer| answer.status == 404), || {
            format!("node {index} has what was replayed")
        })?;
    }
    let Siege { came, cost_ms, account, service, quiet } = siege;
    let Account { lines, busy, unproven, .. } = account;
    Ok(format!(
        "{came} strangers cost {cost_ms:.2} ms each and {lines} lines; {busy} were busy, {unproven} unproven, and of {REPLAYS} replays in a row {}; a write took {service}, without them {quiet} (p50/p95)",
        replays.unproven,
    ))
}

/// A member's writes while strangers come, beside those before.
struct Siege {
    came: u64,
    /// CPU time for each of them.
    cost_ms: f64,
    account: Account,
    service: Service,
    quiet: Service,
}

impl Siege {
    fn lay(
        run: &mut Run,
        member: usize,
        victim: usize,
        addresses: &[SocketAddr],
        openings: &[Vec<u8>],
    ) -> Result<Self, String> {
        let quiet = Service::measure(run, member, victim)?;
        let before = Account::of(run, victim);
        let ends = AtomicBool::new(false);
        let (service, came) = std::thread::scope(|scope| {
            let crowds = scope.spawn(|| besiege(addresses, openings, &ends));
            let service = Service::measure(run, member, victim);
            ends.store(true, Relaxed);
            let came = crowds.join().map_err(|_| "the strangers panicked".to_owned())?;
            Ok::<_, String>((service?, came?))
        })?;
        let account = before.after(run, victim, came)?;
        ensure(account.busy > 0, || "no stranger was refused as busy".into())?;
        let usual_ms = quiet.cpu_ms as f64 * (account.at - before.at).div_duration_f64(quiet.took);
        let cost_ms = (account.cpu_ms as f64 - usual_ms).max(0.0) / came as f64;
        ensure(cost_ms < CPU_LIMIT.as_secs_f64() * 1e3, || {
            format!("{came} strangers cost {cost_ms:.2} ms of CPU each")
        })?;
        Ok(Self { came, cost_ms, account, service, quiet })
    }
}
