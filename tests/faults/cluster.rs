//! The nodes and their network: starting them, healing all faults, and checking whether they agree.

use crate::dns::{Answer, Dns, Query};
use crate::harness::wait::poll;
use crate::history::{Contents, Recorder};
use crate::http;
use crate::network::{self, Network, OTHER_SERVICE, SERVICE};
use crate::node::{Node, Surroundings};
use crate::tally::Tally;
use crate::target::Target;
use crate::wire::{Faults, Wire};
use gossip_sidecar::client::map_target;
use gossip_sidecar::sealing::Key;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// How often a condition is checked.
const POLL_EVERY: Duration = Duration::from_millis(20);
/// A node must be ready within this time after its start.
pub const START_LIMIT: Duration = Duration::from_secs(15);
/// A node at rest looks its peers up every 10 s, and a look-up without an answer takes a few more.
pub const LOOK_UP_LIMIT: Duration = Duration::from_secs(25);
/// Keys read in one request.
const KEYS_A_REQUEST: usize = 50;

/// The settings with which a scenario's nodes are started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Setup {
    /// One cluster with the usual settings.
    Usual,
    /// The same, but started anew, so that no earlier stall has made its nodes use small packets.
    FreshPaths,
    /// One cluster that keeps tombstones for [`SHORT_MEMORY`] only.
    ShortTombstones,
    /// Two clusters of the same size.
    Two,
    /// One cluster whose clocks will differ. Its versions are ahead of time for as long as any of
    /// its processes lives, so that times no longer tell which write wins.
    Clocks,
    /// One cluster that takes sealed calls only, at all of its nodes' addresses.
    Sealed,
    /// One cluster whose first node is listed under [`SERVICE`], and the rest under [`OTHER_SERVICE`].
    TwoNames,
    /// One cluster that is told that DNS caches answers for [`DNS_CACHE_TIME`].
    CachedDns,
    /// One cluster that writes a snapshot every second.
    Snapshots,
    SnapshotsAndShortTombstones,
    SnapshotsAndClocks,
    /// One new pod, to which a scenario adds others. They have volumes, and keep tombstones for
    /// [`FLEETING_MEMORY`].
    Absences,
}

impl Setup {
    /// `TOMBSTONE_TTL`, if tombstones are purged while a fault lasts.
    pub fn tombstone_ttl(self) -> Option<Duration> {
        match self {
            Self::ShortTombstones | Self::SnapshotsAndShortTombstones => Some(SHORT_MEMORY),
            Self::Absences => Some(FLEETING_MEMORY),
            _ => None,
        }
    }

    pub fn has_snapshots(self) -> bool {
        matches!(
            self,
            Self::Snapshots
                | Self::SnapshotsAndShortTombstones
                | Self::SnapshotsAndClocks
                | Self::Absences
        )
    }

    pub fn has_wrong_clocks(self) -> bool {
        matches!(self, Self::Clocks | Self::SnapshotsAndClocks)
    }
}

/// `TOMBSTONE_TTL` of a forgetful cluster.
pub const SHORT_MEMORY: Duration = Duration::from_secs(6);

/// `TOMBSTONE_TTL` where every scenario outlasts it. Half of it still is two rounds.
pub const FLEETING_MEMORY: Duration = Duration::from_secs(4);

/// Longer than a roll-out here and `READY_TIMEOUT` together.
pub const DNS_CACHE_TIME: Duration = Duration::from_secs(18);

/// The nodes and everything between them.
pub struct Cluster {
    // Declared in the order in which they must be dropped: the nodes first, their network last.
    /// The sidecars.
    pub nodes: Vec<Node>,
    /// The network that carries their gossip.
    pub wire: Wire,
    /// Where they look each other up.
    pub dns: Dns,
    /// The namespaces in which they run.
    pub network: Network,
    /// What has happened so far.
    pub tally: Tally,
    pub binary: PathBuf,
    /// Where the logs and histories of failed scenarios are kept, if anywhere.
    pub evidence: Option<PathBuf>,
    pub setup: Setup,
    needs_restart: bool,
    /// The key of a sealed cluster.
    key: Option<Key>,
    next_host: u8,
    interrupted: Arc<AtomicBool>,
}

impl Cluster {
    /// The network, with no node running yet.
    pub fn new(
        nodes: usize,
        binary: PathBuf,
        seed: u64,
        interrupted: Arc<AtomicBool>,
    ) -> Result<Self, String> {
        let mut network = Network::new()?;
        let wire = Wire::new(network.driver(), seed)?;
        let dns = Dns::new((network.driver(), 53).into())
            .map_err(|error| format!("the DNS server: {error}"))?;
        network.make(nodes, wire.port())?;
        for (index, namespace) in network.namespaces.iter().enumerate() {
            wire.attach(namespace.data, Some(network.tunnel(index)));
        }
        let nodes = network
            .namespaces
            .iter()
            .enumerate()
            .map(|(at, namespace)| Node::new(at, namespace.clone()));
        Ok(Self {
            nodes: nodes.collect(),
            wire,
            dns,
            network,
            tally: Tally::default(),
            binary,
            evidence: None,
            setup: Setup::Usual,
            needs_restart: true,
            key: None,
            next_host: 100,
            interrupted,
        })
    }

    /// Makes the nodes run with these settings, and restarts them if they run with others.
    pub fn set_up(&mut self, setup: Setup) -> Result<(), String> {
        if self.setup == setup && !self.needs_restart {
            return Ok(());
        }
        // Unless everything succeeds, the next scenario restarts them.
        self.setup = setup;
        self.needs_restart = true;
        let half = self.nodes.len() / 2;
        for (index, node) in self.nodes.iter_mut().enumerate() {
            if node.try_wait().is_none() && node.is_started() {
                node.kill()?;
            }
            let is_second = setup == Setup::Two && index >= half;
            node.cluster = if is_second { "b" } else { "a" }.into();
        }
        self.dns_is_good();
        let snapshots = network::snapshot_dir(std::process::id());
        let _ = std::fs::remove_dir_all(&snapshots);
        std::fs::create_dir(&snapshots).map_err(|error| format!("{snapshots}: {error}"))?;
        self.key = if setup == Setup::Sealed { Some(network::write_key()?) } else { None };

        // It leaves `needs_restart` set, so that each of these scenarios begins with an empty map.
        if setup == Setup::Absences {
            return self.start_first_alone();
        }

        (0..self.nodes.len()).try_for_each(|index| self.start(index))?;
        self.wait_until_ready()?;
        // A node to which others connect is ready before its first look-up.
        self.wait_until_all_are_known()?;
        self.needs_restart = setup == Setup::FreshPaths;
        Ok(())
    }

    fn start_first_alone(&mut self) -> Result<(), String> {
        for node in &self.nodes {
            node.log.clear();
        }

        let answer = Answer::listing(&[self.nodes[0].namespace.data]);
        self.dns_says(move |_, _| Some(answer.clone()));

        self.start(0)?;
        self.wait_until_ready().map(drop)
    }

    /// Deletes what a node that has ended had saved.
    pub fn delete_volume(&self, index: usize) -> Result<(), String> {
        let volume = volume(index);
        std::fs::remove_dir_all(&volume).map_err(|error| format!("{volume}: {error}"))
    }

    /// Waits until every running node lists all others of its cluster.
    pub fn wait_until_all_are_known(&mut self) -> Result<Duration, String> {
        self.wait_for_each("lists all others", |cluster, node| {
            node.count("peers") as usize + 1 == cluster.size(&node.cluster)
        })
    }

    /// Waits until something holds for every running node, which may take a look-up.
    pub fn wait_for_each(
        &mut self,
        what: &str,
        holds: impl Fn(&Self, &Node) -> bool,
    ) -> Result<Duration, String> {
        self.wait(&format!("each node {what}"), LOOK_UP_LIMIT, |cluster| {
            let other =
                cluster.nodes.iter().find(|node| node.is_started() && !holds(cluster, node));
            other.map_or(Ok(()), |node| Err(format!("node {} does not", node.target.index)))
        })
    }

    /// Makes the next scenario restart all nodes, since this one may have left them broken.
    pub fn restart_before_next(&mut self) {
        self.needs_restart = true;
    }

    /// The key of a sealed cluster.
    pub fn key(&self) -> Option<&Key> {
        self.key.as_ref()
    }

    /// The settings of the processes other than their addresses.
    fn settings(&self, index: usize) -> Vec<(&'static str, String)> {
        let mut settings = vec![("LOG_LEVEL", "info".to_owned())];
        if self.setup == Setup::TwoNames {
            settings.push(("SERVICE_DNS_NAME", format!("{SERVICE},{OTHER_SERVICE}")));
        }
        if self.setup == Setup::CachedDns {
            settings.push(("DNS_CACHE_TIME", format!("{}s", DNS_CACHE_TIME.as_secs())));
        }
        if self.setup.has_snapshots() {
            settings.push(("SNAPSHOT_FILE", format!("{}/map", volume(index))));
        }
        // Pods that are away write their journal as they do by default.
        if self.setup.has_snapshots() && self.setup != Setup::Absences {
            settings.push(("SNAPSHOT_INTERVAL", "1s".into()));
        }
        if let Some(ttl) = self.setup.tombstone_ttl() {
            settings.push(("TOMBSTONE_TTL", format!("{}s", ttl.as_secs())));
        }
        if self.key.is_some() {
            settings.push(("GOSSIP_KEY_FILE", network::key_file(std::process::id())));
            settings.push(("PEER_BIND", "0.0.0.0".into()));
        }
        settings
    }

    /// Starts a node that is not running.
    pub fn start(&mut self, index: usize) -> Result<(), String> {
        self.start_with(index, &[])
    }

    /// Starts a node with more variables in its environment.
    pub fn start_with(&mut self, index: usize, more: &[(&str, &str)]) -> Result<(), String> {
        if self.setup.has_snapshots() {
            let volume = volume(index);
            std::fs::create_dir_all(&volume).map_err(|error| format!("{volume}: {error}"))?;
        }

        let usual = self.settings(index);
        let mut settings: Vec<(&str, &str)> =
            usual.iter().map(|(name, value)| (*name, value.as_str())).collect();
        settings.extend_from_slice(more);
        self.nodes[index].start(&self.binary, &settings)
    }

    /// Waits until all nodes that should run are ready.
    pub fn wait_until_ready(&mut self) -> Result<Duration, String> {
        self.wait("all nodes are ready", START_LIMIT, |cluster| {
            match cluster.nodes.iter().find(|node| node.is_started() && !node.is_ready()) {
                Some(node) => Err(format!("node {} is not", node.target.index)),
                None => Ok(()),
            }
        })
    }

    /// Repeats `look` until it returns `Ok`, and returns how long that took.
    pub fn wait(
        &mut self,
        what: &str,
        limit: Duration,
        mut look: impl FnMut(&mut Self) -> Result<(), String>,
    ) -> Result<Duration, String> {
        let began = Instant::now();
        let outcome = poll(limit, POLL_EVERY, || match look(self) {
            Ok(()) => Ok(Ok(began.elapsed())),
            Err(_) if self.interrupted.load(Relaxed) => Ok(Err("interrupted".into())),
            Err(state) => Err(state),
        });
        outcome.map_err(|state| format!("not within {limit:?}: {what}; at the end: {state}"))?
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

    fn check_interruption(&self) -> Result<(), String> {
        if self.interrupted.load(Relaxed) { Err("interrupted".into()) } else { Ok(()) }
    }

    /// The data addresses of a cluster.
    pub fn addresses(&self, cluster: &str) -> Vec<Ipv4Addr> {
        let members = self.nodes.iter().filter(|node| node.cluster == cluster);
        members.map(|node| node.namespace.data).collect()
    }

    /// How many nodes a cluster has.
    pub fn size(&self, cluster: &str) -> usize {
        self.addresses(cluster).len()
    }

    /// Replaces the answers for the services' names. `fault` gets the index of the node that asks, and
    /// returns `None` for the right answer.
    pub fn dns_says(&self, fault: impl Fn(usize, &Query) -> Option<Answer> + Send + 'static) {
        let peers_of = |node: &Node| (node.namespace.control.into(), self.addresses(&node.cluster));
        let askers: Vec<(IpAddr, Vec<Ipv4Addr>)> = self.nodes.iter().map(peers_of).collect();
        let is_split = self.setup == Setup::TwoNames;
        self.dns.set(move |query| {
            let Some(index) = askers.iter().position(|(ip, _)| *ip == query.from) else {
                return Answer::Refused;
            };
            let all = &askers[index].1;
            let right = match query.name.as_str() {
                SERVICE if is_split => &all[..1],
                SERVICE => all,
                OTHER_SERVICE => &all[1..],
                _ => return Answer::NoSuchName,
            };
            fault(index, query).unwrap_or_else(|| Answer::listing(right))
        });
    }

    /// Makes DNS return the addresses of its own cluster to each node.
    pub fn dns_is_good(&self) {
        self.dns_says(|_, _| None);
    }

    /// Drops all packets between two nodes for which this returns false.
    pub fn connect_only(&self, may_pass: impl Fn(usize, usize) -> bool) {
        let address = |index: usize| self.nodes[index].namespace.data;
        let mut faults = Faults::default();
        for from in 0..self.nodes.len() {
            for to in (0..self.nodes.len()).filter(|&to| !may_pass(from, to)) {
                faults.blocked.insert((address(from), address(to)));
            }
        }
        self.wire.set(faults);
    }

    /// Gives a stopped node an address that no node has had before.
    pub fn readdress(&mut self, index: usize) -> Result<(), String> {
        let old = self.nodes[index].namespace.data;
        let new = self.network.data_address(self.next_host);
        self.next_host += 1;
        self.network.readdress(index, new)?;
        self.wire.attach(old, None);
        self.wire.attach(new, Some(self.network.tunnel(index)));
        self.nodes[index].namespace = self.network.namespaces[index].clone();
        Ok(())
    }

    /// Ends all faults: the network and DNS work, and every node runs in its usual surroundings.
    pub fn heal(&mut self) -> Result<(), String> {
        self.wire.set(Faults::default());
        self.dns.cache_for(Duration::ZERO);
        self.dns_is_good();
        for index in 0..self.nodes.len() {
            let node = &mut self.nodes[index];
            node.surroundings = Surroundings::default();
            if !node.is_started() {
                self.start(index)?;
            } else if node.is_stopped() {
                node.signal("CONT")?;
            }
            self.nodes[index].target.serves.store(true, Relaxed);
        }
        Ok(())
    }

    /// Checks that every node has the same map as the others of its cluster.
    pub fn agree(&self) -> Result<(), String> {
        let mut first: BTreeMap<&str, (usize, (String, String))> = BTreeMap::new();
        for node in &self.nodes {
            let index = node.target.index;
            let mut stats = node.stats();
            let (Some(digest), Some(keys)) = (stats.remove("digest"), stats.remove("keys")) else {
                return Err(format!("node {index} does not answer"));
            };
            let state = (digest, keys);
            let (other, expected) =
                first.entry(&node.cluster).or_insert_with(|| (index, state.clone()));
            if *expected != state {
                return Err(format!(
                    "node {other} has digest and keys {expected:?}, node {index} {state:?}"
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
        let node = &self.nodes[index];
        let mut values = BTreeMap::new();
        for keys in keys.chunks(KEYS_A_REQUEST) {
            let target = map_target(keys.iter().map(String::as_str));
            let answer = http::client(node.target.http)
                .get(&target)
                .map_err(|broken| format!("reading node {index}: {broken}"))?;
            if answer.status == 404 {
                continue;
            }
            let text = String::from_utf8_lossy(&answer.body).into_owned();
            for line in text.lines() {
                let pair = line.split_once('=').ok_or(format!("node {index} says {line:?}"))?;
                values.insert(pair.0.to_owned(), pair.1.to_owned());
            }
        }
        Ok(Contents { node: index, at: recorder.now(), values })
    }

    /// What a node returns for a prefix.
    pub fn map(&self, index: usize, prefix: &str) -> Result<BTreeMap<String, String>, String> {
        let mut values = BTreeMap::new();
        loop {
            let after = values.keys().next_back().map(|key: &String| format!("&after={key}"));
            let after = after.unwrap_or_default();
            let target = format!("/map?prefix={prefix}&limit=1000{after}");
            let server = self.nodes[index].target.http;
            let answer = http::client(server)
                .get(&target)
                .map_err(|broken| format!("reading node {index}: {broken}"))?;
            let text = String::from_utf8_lossy(&answer.body).into_owned();
            for line in text.lines() {
                let pair = line.split_once('=').ok_or(format!("node {index} says {line:?}"))?;
                values.insert(pair.0.to_owned(), pair.1.to_owned());
            }
            if answer.status != 200 || text.lines().count() < 1000 {
                return if answer.status == 200 { Ok(values) } else { Err(text) };
            }
        }
    }

    /// The nodes of a cluster as clients know them.
    pub fn targets(&self, cluster: &str) -> Vec<Arc<Target>> {
        let members = self.nodes.iter().filter(|node| node.cluster == cluster);
        members.map(|node| node.target.clone()).collect()
    }
}

/// The folder in which a node saves its map.
fn volume(index: usize) -> String {
    format!("{}/{index}", network::snapshot_dir(std::process::id()))
}
