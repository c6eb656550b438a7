//! The nodes and everything between them: starting them, breaking and healing their network and
//! their DNS, waiting for them, and reading their maps.

use crate::dns::{Answer, Dns, Query};
use crate::harness::http::Response;
use crate::harness::wait::poll;
use crate::history::Contents;
use crate::network::{Network, OTHER_SERVICE, SERVICE};
use crate::node::{Node, Surroundings};
use crate::recorder::Recorder;
use crate::scenario::ensure;
use crate::setup::{DNS_CACHE_TIME, SMALL_MAP_BYTES, Setup};
use crate::tally::Tally;
use crate::target::Target;
use crate::wire::{Faults, Link, Wire};
use crate::{http, machine};
use gossip_sidecar::internals::cli::map_target;
use gossip_sidecar::internals::node::Key;
use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// A node must be ready within this time after its start.
pub const START_LIMIT: Duration = Duration::from_secs(15);

/// A node at rest looks its peers up every 10 s, and a look-up without an answer takes a few more.
pub const LOOK_UP_LIMIT: Duration = Duration::from_secs(25);

const POLL_EVERY: Duration = Duration::from_millis(20);

/// How many keys one request names, and how many a page of a listing has.
const KEYS_A_REQUEST: usize = 50;
const KEYS_A_PAGE: usize = 1000;

const DNS_PORT: u16 = 53;

/// All nodes of a run.
pub struct Cluster {
    // Declared in the order in which they must be dropped: the nodes first, their network last.
    pub nodes: Vec<Node>,
    pub wire: Wire,
    pub dns: Dns,
    pub network: Network,
    pub tally: Tally,
    pub binary: PathBuf,
    /// Where the logs and histories of failed scenarios are kept, if anywhere.
    pub evidence: Option<PathBuf>,
    pub setup: Setup,
    /// The key of an encrypted cluster.
    pub key: Option<Key>,
    /// Whether the next scenario gets new processes even if it has the same setup.
    needs_restart: bool,
    interrupted: Arc<AtomicBool>,
}

/// Starting nodes.
impl Cluster {
    /// Creates the network. No node runs yet.
    pub fn new(
        size: usize,
        binary: PathBuf,
        seed: u64,
        interrupted: Arc<AtomicBool>,
    ) -> Result<Self, String> {
        let mut network = Network::new()?;
        let wire = Wire::new(network.driver(), seed)?;
        let dns = Dns::new((network.driver(), DNS_PORT).into())
            .map_err(|error| format!("the DNS server: {error}"))?;
        network.add_namespaces(size, wire.port())?;

        let mut nodes = Vec::new();
        for (index, namespace) in network.namespaces.iter().enumerate() {
            wire.attach(namespace.data, network.tunnel(index));
            nodes.push(Node::new(index, namespace.clone()));
        }

        Ok(Self {
            nodes,
            wire,
            dns,
            network,
            tally: Tally::default(),
            binary,
            evidence: None,
            setup: Setup::Usual,
            key: None,
            needs_restart: true,
            interrupted,
        })
    }

    /// Makes the nodes run with this setup, and restarts them if they run with another.
    pub fn set_up(&mut self, setup: Setup) -> Result<(), String> {
        if self.setup == setup && !self.needs_restart {
            return Ok(());
        }
        self.setup = setup;
        // This stays set unless everything succeeds.
        self.needs_restart = true;

        self.kill_all()?;
        self.heal_dns();
        empty_all_volumes()?;
        self.key = if setup == Setup::Encrypted { Some(write_new_key()?) } else { None };

        if setup.has_absences() {
            self.start_first_alone()?;
        } else {
            self.start_all()?;
        }
        // Each scenario of these setups needs processes without a past.
        self.needs_restart = setup == Setup::Fresh || setup.has_absences();
        Ok(())
    }

    /// Makes the next scenario restart all nodes, since this one may have left them broken.
    pub fn restart_before_next(&mut self) {
        self.needs_restart = true;
    }

    fn kill_all(&mut self) -> Result<(), String> {
        for node in &mut self.nodes {
            // A process may have ended without anybody noticing.
            node.try_wait();
            if node.is_started() {
                node.kill()?;
            }
        }
        Ok(())
    }

    fn start_all(&mut self) -> Result<(), String> {
        for index in 0..self.nodes.len() {
            self.start(index)?;
        }

        self.wait_until_ready()?;
        // A node to which others connect is ready before its first look-up.
        self.wait_until_all_are_known()
    }

    fn start_first_alone(&mut self) -> Result<(), String> {
        for node in &self.nodes {
            node.log.clear();
        }

        self.list_only(|index| index == 0);
        self.start(0)?;
        self.wait_until_ready()?;
        Ok(())
    }

    /// Starts a node that is not running.
    pub fn start(&mut self, index: usize) -> Result<(), String> {
        self.start_with(index, &[])
    }

    /// Starts a node with more variables in its environment.
    pub fn start_with(&mut self, index: usize, more: &[(&str, &str)]) -> Result<(), String> {
        if self.setup.has_snapshots() {
            let volume = self.volume(index);
            fs::create_dir_all(&volume).map_err(|error| format!("{volume}: {error}"))?;
        }

        let of_setup = self.settings_of_setup(index);
        let mut settings: Vec<(&str, &str)> =
            of_setup.iter().map(|(name, value)| (*name, value.as_str())).collect();
        settings.extend_from_slice(more);
        self.nodes[index].start(&self.binary, &settings)
    }

    fn settings_of_setup(&self, index: usize) -> Vec<(&'static str, String)> {
        let workers = if index.is_multiple_of(2) { 4 } else { 1 };
        let mut settings =
            vec![("LOG_LEVEL", "info".to_owned()), ("HTTP_THREADS", workers.to_string())];
        if self.setup == Setup::TwoNames {
            settings.push(("SERVICE_DNS_NAME", format!("{SERVICE},{OTHER_SERVICE}")));
        }
        if self.setup == Setup::CachedDns {
            settings.push(("DNS_CACHE_TIME", format!("{}s", DNS_CACHE_TIME.as_secs())));
        }
        if self.setup == Setup::Encrypted {
            settings.push(("GOSSIP_KEY_FILE", machine::key_file()));
            settings.push(("PEER_BIND", "0.0.0.0".into()));
        }

        if self.setup.has_snapshots() {
            settings.push(("SNAPSHOT_FILE", format!("{}/map", self.volume(index))));
            // The other setups test the journal, and so keep the default interval.
            if self.setup == Setup::Snapshots {
                settings.push(("SNAPSHOT_INTERVAL", "1s".into()));
            }
        }
        if self.setup == Setup::SmallMap {
            settings.push(("MAX_STORE_BYTES", SMALL_MAP_BYTES.to_string()));
        }
        if let Some(ttl) = self.setup.tombstone_ttl() {
            settings.push(("TOMBSTONE_TTL", format!("{}s", ttl.as_secs())));
        }
        settings
    }

    /// The folder in which a node saves its map.
    pub fn volume(&self, index: usize) -> String {
        let owner = if self.setup == Setup::SharedVolume { 0 } else { index };
        format!("{}/{owner}", machine::snapshot_dir())
    }

    /// Deletes what a node that has ended had saved.
    pub fn delete_volume(&self, index: usize) -> Result<(), String> {
        let volume = self.volume(index);
        fs::remove_dir_all(&volume).map_err(|error| format!("{volume}: {error}"))
    }
}

/// Which nodes there are.
impl Cluster {
    pub fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_started())
    }

    /// The nodes as clients know them.
    pub fn targets(&self) -> Vec<Arc<Target>> {
        self.nodes.iter().map(|node| node.target.clone()).collect()
    }

    /// The data addresses of the nodes.
    pub fn addresses(&self) -> Vec<Ipv4Addr> {
        self.nodes.iter().map(|node| node.namespace.data).collect()
    }
}

/// Waiting. Each wait ends with an error if the run is interrupted.
impl Cluster {
    /// Repeats `check` until it returns `Ok`, and returns how long that took.
    pub fn wait(
        &self,
        what: &str,
        limit: Duration,
        mut check: impl FnMut(&Self) -> Result<(), String>,
    ) -> Result<Duration, String> {
        let began = Instant::now();
        poll(limit, POLL_EVERY, || if self.is_interrupted() { Ok(()) } else { check(self) })
            .map_err(|state| format!("not within {limit:?}: {what}; at the end: {state}"))?;

        self.check_interruption()?;
        Ok(began.elapsed())
    }

    /// Waits until something holds for every running node, which may take a look-up.
    pub fn wait_for_each(
        &self,
        what: &str,
        holds: impl Fn(&Node) -> bool,
    ) -> Result<Duration, String> {
        self.wait(&format!("each node {what}"), LOOK_UP_LIMIT, |cluster| {
            match cluster.running().find(|node| !holds(node)) {
                Some(node) => Err(format!("node {} does not", node.target.index)),
                None => Ok(()),
            }
        })
    }

    /// Waits until all running nodes are ready.
    pub fn wait_until_ready(&self) -> Result<Duration, String> {
        self.wait("all nodes are ready", START_LIMIT, |cluster| {
            cluster.running().try_for_each(Node::check_ready)
        })
    }

    /// Waits until every running node lists all others.
    pub fn wait_until_all_are_known(&self) -> Result<(), String> {
        self.wait_for_each("lists all others", |node| node.known_nodes() == self.nodes.len())?;
        Ok(())
    }

    /// Waits until a blocked link has dropped more than `before` packets in all.
    pub fn wait_for_blocked_packets(&self, before: u64, limit: Duration) -> Result<(), String> {
        self.wait("packets are dropped", limit, |cluster| {
            if cluster.wire.counts().blocked > before { Ok(()) } else { Err("none was".into()) }
        })?;
        Ok(())
    }

    /// Lets a fault last.
    pub fn endure(&self, time: Duration) -> Result<(), String> {
        let began = Instant::now();
        while began.elapsed() < time {
            self.check_interruption()?;
            std::thread::sleep(POLL_EVERY.min(time.saturating_sub(began.elapsed())));
        }
        Ok(())
    }

    pub fn is_interrupted(&self) -> bool {
        self.interrupted.load(Relaxed)
    }

    fn check_interruption(&self) -> Result<(), String> {
        if self.is_interrupted() { Err("interrupted".into()) } else { Ok(()) }
    }
}

/// Faults of DNS and of the network.
impl Cluster {
    /// Replaces the answers for the services' names. `fault` gets the index of the node that asks,
    /// and returns `None` for the right answer.
    pub fn override_dns(&self, fault: impl Fn(usize, &Query) -> Option<Answer> + Send + 'static) {
        let askers: Vec<IpAddr> =
            self.nodes.iter().map(|node| node.namespace.control.into()).collect();
        let members = self.addresses();
        let has_two_names = self.setup == Setup::TwoNames;

        self.dns.set(move |query| {
            let Some(asker) = askers.iter().position(|ip| *ip == query.from) else {
                return Answer::Refused;
            };
            let right = match query.name.as_str() {
                SERVICE if has_two_names => &members[..1],
                SERVICE => &members[..],
                OTHER_SERVICE => &members[1..],
                _ => return Answer::NoSuchName,
            };
            fault(asker, query).unwrap_or_else(|| Answer::listing(right))
        });
    }

    /// Makes DNS list, to everybody, only the nodes for whose index this returns true.
    pub fn list_only(&self, is_listed: impl Fn(usize) -> bool) {
        let listed = self.nodes.iter().filter(|node| is_listed(node.target.index));
        let answer = Answer::Addresses(listed.map(|node| node.namespace.data.into()).collect());
        self.override_dns(move |_, _| Some(answer.clone()));
    }

    /// Makes DNS list all nodes.
    pub fn heal_dns(&self) {
        self.override_dns(|_, _| None);
    }

    /// Drops all packets from one node to another, by index, for which this returns false.
    pub fn connect_only(&self, may_pass: impl Fn(usize, usize) -> bool) {
        let mut faults = Faults::default();
        for from in &self.nodes {
            for to in &self.nodes {
                if !may_pass(from.target.index, to.target.index) {
                    faults
                        .blocked
                        .insert(Link { from: from.namespace.data, to: to.namespace.data });
                }
            }
        }
        self.wire.set(faults);
    }

    /// Ends all faults: the network and DNS work, and every node runs.
    pub fn heal(&mut self) -> Result<(), String> {
        self.wire.heal();
        self.dns.cache_for(Duration::ZERO);
        self.heal_dns();

        for index in 0..self.nodes.len() {
            self.nodes[index].surroundings = Surroundings::default();
            self.start_or_resume(index)?;
            self.nodes[index].target.set_serves(true);
        }
        Ok(())
    }

    /// Gets a node running, whether it has ended, is frozen or runs already.
    pub fn start_or_resume(&mut self, index: usize) -> Result<(), String> {
        let node = &self.nodes[index];
        if !node.is_started() {
            self.start(index)
        } else if node.is_frozen() {
            node.resume()
        } else {
            Ok(())
        }
    }
}

/// What the nodes have.
impl Cluster {
    /// The sum of a counter of `/stats` over all nodes.
    pub fn sum(&self, name: &str) -> u64 {
        self.nodes.iter().map(|node| node.count(name)).sum()
    }

    /// Checks that all nodes have the same map.
    ///
    /// Equal digests prove that. Unequal ones may differ only in the tombstone of a short-lived key
    /// that was deleted early, which each node purges when its own rounds have reached every peer.
    pub fn check_agreement(&self) -> Result<(), String> {
        let expected = digest_and_keys(&self.nodes[0])?;

        for (index, node) in self.nodes.iter().enumerate().skip(1) {
            let found = digest_and_keys(node)?;
            if found != expected && self.map(index, "")? != self.map(0, "")? {
                return Err(format!(
                    "node 0 has digest and keys {expected:?}, node {index} {found:?}"
                ));
            }
        }
        Ok(())
    }

    /// Reads a node's values of these keys.
    pub fn contents(
        &self,
        index: usize,
        keys: &[String],
        recorder: &Recorder,
    ) -> Result<Contents, String> {
        let mut values = BTreeMap::new();
        for keys in keys.chunks(KEYS_A_REQUEST) {
            let response = self.read(index, &map_target(keys.iter().map(String::as_str)))?;
            if response.status != 404 {
                values.extend(parse_pairs(index, &response)?);
            }
        }
        Ok(Contents { node: index, read_at: recorder.now(), values })
    }

    /// Reads all of a node's keys with this prefix, and their values.
    pub fn map(&self, index: usize, prefix: &str) -> Result<BTreeMap<String, String>, String> {
        let mut values = BTreeMap::new();
        loop {
            let mut target = format!("/map?prefix={prefix}&limit={KEYS_A_PAGE}");
            if let Some((last_key, _)) = values.last_key_value() {
                target += &format!("&after={last_key}");
            }

            let response = self.read(index, &target)?;
            ensure(response.status == 200, || format!("node {index} says {response:?}"))?;

            let page = parse_pairs(index, &response)?;
            let is_last_page = page.len() < KEYS_A_PAGE;
            values.extend(page);
            if is_last_page {
                return Ok(values);
            }
        }
    }

    fn read(&self, index: usize, target: &str) -> Result<Response, String> {
        let client = http::client(self.nodes[index].target.http);
        client.get(target).map_err(|error| format!("reading node {index}: {error}"))
    }
}

fn digest_and_keys(node: &Node) -> Result<(String, String), String> {
    let mut stats = node.stats();
    let both = stats.remove("digest").zip(stats.remove("keys"));
    both.ok_or_else(|| format!("node {} does not answer", node.target.index))
}

/// The lines `KEY=VALUE` in a response of the node with this index.
fn parse_pairs(index: usize, response: &Response) -> Result<Vec<(String, String)>, String> {
    let parse = |line: &str| match line.split_once('=') {
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => Err(format!("node {index} says {line:?}")),
    };
    String::from_utf8_lossy(&response.body).lines().map(parse).collect()
}

fn empty_all_volumes() -> Result<(), String> {
    let folder = machine::snapshot_dir();
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir(&folder).map_err(|error| format!("{folder}: {error}"))
}

fn write_new_key() -> Result<Key, String> {
    let path = machine::key_file();
    let key = Key::generate().ok_or("the system gives no randomness")?;
    fs::write(&path, key.to_base64() + "\n").map_err(|error| format!("{path}: {error}"))?;
    Ok(key)
}
