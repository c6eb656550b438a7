//! Peer discovery: the threads that periodically look up the names in `SERVICE_DNS_NAME` and
//! `READY_DNS_NAME`, and update the node's list of members. A name is identified by its index in
//! the combined list of both settings.

mod resolver;
mod cluster_domain;
mod system;
mod etc_files;
mod nameserver_set;
mod nameservers;
mod message;

pub use cluster_domain::ClusterDomain;
pub use resolver::Resolver;
pub use system::Platform;

use crate::config::Host;
use crate::core::gossip::{Event, Resolution};
use crate::node::{Counter, Node, Problem, ProblemKind};
use crate::sys::sync::lock;
use crate::sys::threads::supervise;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;
use system::OperatingSystem;

/// Failures are not logged right after the start, since the first pods run before DNS lists them.
const FIRST_WARNING_AFTER: Duration = Duration::from_secs(2);
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Starts a thread for each name, so that a look-up that hangs delays no other name.
pub fn start(node: &Arc<Node>) -> io::Result<()> {
    let hosts = node.config.service.iter().chain(&node.config.ready_service);
    for (name_index, host) in hosts.enumerate() {
        if let Some(address) = literal_address(host) {
            record_look_up(node, name_index, Resolution::Complete(vec![address]));
        } else {
            let node = node.clone();
            let host = host.clone();
            supervise("resolve", move || keep_resolving(&node, name_index, &host))?;
        }
    }
    Ok(())
}

/// See [`ClusterDomain::real_name`]. All names share one test of the domain.
pub fn real_name(written: &str, is_pod_listed: bool) -> String {
    static DOMAIN: LazyLock<Mutex<ClusterDomain>> =
        LazyLock::new(|| Mutex::new(ClusterDomain::new(Arc::new(OperatingSystem))));
    lock(&DOMAIN).real_name(written, is_pod_listed)
}

/// All addresses of a host, or the problem that hides them.
pub fn look_up_once(host: &Host) -> Result<Vec<SocketAddr>, Problem> {
    if let Some(address) = literal_address(host) {
        return Ok(vec![address]);
    }

    let mut answer = Resolution::Unknown;
    let mut resolver = Resolver::new(&host.name, host.port, Arc::new(OperatingSystem));
    let failure = resolver.look_up(None, &mut |resolution| answer = resolution).err();

    let kind = match answer {
        Resolution::Complete(mut addresses) if failure.is_none() => {
            addresses.sort_unstable();
            addresses.dedup();
            return Ok(addresses);
        }
        Resolution::NoRecords | Resolution::Unconfirmed => ProblemKind::NotListed,
        _ => ProblemKind::DnsFailing,
    };
    Err(Problem::new(kind, failure.unwrap_or("the answer is truncated").to_owned()))
}

/// What the nameservers say of a name that the system's resolver has failed to find. Unlike that
/// resolver, this tells "no such name" from a failure, and fetches a long answer over TCP.
pub fn ask_nameservers(name: &str, port: u16, own_ip: Option<IpAddr>) -> Resolution {
    struct WithoutSystemResolver;
    impl Platform for WithoutSystemResolver {
        fn resolve(&self, _name: &str, _port: u16) -> Vec<SocketAddr> {
            Vec::new()
        }
    }

    let mut answer = Resolution::Unknown;
    let mut resolver = Resolver::new(name, port, Arc::new(WithoutSystemResolver));
    let outcome = resolver.look_up(own_ip, &mut |resolution| answer = resolution);

    if let (Err(reason), Resolution::Unknown | Resolution::Unconfirmed) = (outcome, &answer) {
        log::warn!("look-up of {name} fails: {reason}");
    }
    answer
}

/// The address of a host whose name is an IP address.
fn literal_address(host: &Host) -> Option<SocketAddr> {
    let ip = host.name.parse().ok()?;
    Some(SocketAddr::new(ip, host.port))
}

fn keep_resolving(node: &Node, name_index: usize, host: &Host) {
    let is_ready_name = name_index >= node.config.service.len();
    let mut resolver = Resolver::new(&host.name, host.port, Arc::new(OperatingSystem));
    let mut log = LookUpLog { name: host.name.clone(), warned_at: None, has_worked: false };

    loop {
        let is_listed = node.state().members.discovery.lists_us();
        let name = real_name(&host.name, is_listed);
        if name != log.name {
            log::info!("{} stands for {name} in this cluster", host.name);
            resolver = Resolver::new(&name, host.port, Arc::new(OperatingSystem));
            lock(&node.dns_names)[name_index].clone_from(&name);
            log.name = name;
        }

        let own_ip = node.advertise_address.get().map(SocketAddr::ip);
        let record = &mut |resolution| record_look_up(node, name_index, resolution);
        match resolver.look_up(own_ip, record) {
            // It is normal for a while that no pod is ready. What lasts becomes a problem.
            _ if is_ready_name => {}
            Ok(address_count) => log.note_success(address_count),
            Err(reason) => {
                log.note_failure(node, reason);
                node.metrics.count(Counter::FailedLookUps);
            }
        }

        node.wait_for_look_up(name_index);
    }
}

/// Hands a result to the members. Only a change wakes the gossip thread.
fn record_look_up(node: &Node, name_index: usize, resolution: Resolution) {
    // A sidecar started without any settings has no cluster to miss, and many desktop resolvers
    // answer its single-label default name with an error. So an error counts as "no such name".
    let expects_group = node.config.expects_group();
    let resolution = match resolution {
        Resolution::Unknown | Resolution::Unconfirmed if !expects_group => Resolution::NoRecords,
        Resolution::Complete(addresses) if !could_list_this_pod(node, &addresses) => {
            Resolution::Foreign(addresses)
        }
        unchanged => unchanged,
    };

    let has_changed = node.state().record_look_up(name_index, resolution, node.uptime_ms());
    if has_changed {
        node.send_event(Event::Changed);
    }
    node.recheck_confirmations();
}

/// Whether any of the addresses has the IP family and the port of this pod.
fn could_list_this_pod(node: &Node, addresses: &[SocketAddr]) -> bool {
    let Some(pod_ip) = node.config.pod_ip else { return false };

    addresses.iter().any(|address| {
        address.is_ipv4() == pod_ip.is_ipv4()
            && address.port() == node.config.peer_bind_addresses[0].port()
    })
}

/// Logs that the look-ups of one name fail, and when they work again.
struct LookUpLog {
    name: String,
    /// The uptime at the latest warning, until a look-up succeeds.
    warned_at: Option<Duration>,
    has_worked: bool,
}

impl LookUpLog {
    fn note_success(&mut self, address_count: usize) {
        if self.warned_at.take().is_some() {
            let name = &self.name;
            let again = if self.has_worked { " again" } else { "" };
            log::info!(
                "look-up of SERVICE_DNS_NAME works{again}: {name}: {address_count} addresses"
            );
        }
        self.has_worked = true;
    }

    fn note_failure(&mut self, node: &Node, reason: &str) {
        let next_warning_at = match self.warned_at {
            Some(warned_at) => warned_at + WARN_EVERY,
            None => FIRST_WARNING_AFTER,
        };
        let uptime = node.uptime();
        if uptime < next_warning_at {
            return;
        }
        self.warned_at = Some(uptime);

        let effect = if self.has_worked {
            "keeping the previous addresses"
        } else if node.state().members.all().is_empty() {
            "this pod knows no other pod, so its writes are not replicated"
        } else {
            "only the other names in SERVICE_DNS_NAME are used"
        };
        log::warn!("look-up of SERVICE_DNS_NAME fails: {}: {reason}; {effect}", self.name);
    }
}
