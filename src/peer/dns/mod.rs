//! Looking up the names of `SERVICE_DNS_NAME`.
//!
//! The system's resolver comes first, since it knows hosts files and mDNS. But it has no deadline, cannot
//! tell "no such name" from a failure, and walks the search list every time. With musl it also drops a
//! good A reply over a bad AAAA reply, and cuts long lists short without saying so. So the nameservers
//! are asked directly too, and once that works, later look-ups repeat just the question that did.

mod nameservers;
mod message;

use crate::config::Host;
use crate::core::gossip::{Event, Resolution};
use crate::core::sort::sort;
use crate::node::{Counter, Node};
use crate::sys::sync::lock;
use crate::sys::threads::supervise;
use message::DnsReply;
use nameservers::{SearchOrder, ask, search_order, visit_lines};
use std::fs::File;
use std::io::{self, Read};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::ops::RangeInclusive;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long the system's resolver gets before the nameservers are asked.
const SYSTEM_HEAD_START: Duration = Duration::from_millis(300);
/// How long it gets for a name that the nameservers do not know.
const SYSTEM_TIMEOUT: Duration = Duration::from_secs(5);

/// musl returns at most 48 addresses, and before 1.2.4 only what fits into 512 bytes. That is usually
/// about 28, but can be far fewer if names are long and not compressed.
const MUSL_MAX_ADDRESSES: usize = 48;
const USUAL_TRUNCATED_ADDRESSES: RangeInclusive<usize> = 26..=30;
const MIN_TRUNCATED_ADDRESSES: usize = 5;
const IS_MUSL: bool = cfg!(target_env = "musl");

/// How long one family's addresses are kept while only the other resolves: it may be switched off for good.
const KEEP_FAMILY_FOR: Duration = Duration::from_secs(300);

/// Failures are not logged right after the start, since the first pods run before their records exist.
const FIRST_WARNING_AFTER: Duration = Duration::from_secs(2);
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Starts a thread for each name, so that a silent one delays no other.
pub fn start(node: &Arc<Node>) -> io::Result<()> {
    for (index, host) in node.config.service.iter().enumerate() {
        let node = node.clone();
        match host.name.parse() {
            Ok(ip) => {
                looked_up(&node, index, Resolution::Complete(vec![SocketAddr::new(ip, host.port)]))
            }
            Err(_) => supervise("resolve", move || keep_resolving(&node, index))?,
        }
    }
    Ok(())
}

/// All addresses of a host, or why they are unknown.
pub fn look_up_once(host: &Host) -> Result<Vec<SocketAddr>, &'static str> {
    if let Ok(ip) = host.name.parse() {
        return Ok(vec![SocketAddr::new(ip, host.port)]);
    }

    let mut answer = Resolution::Unknown;
    let mut resolver = Resolver::new(&host.name, host.port, Arc::new(OperatingSystem));
    resolver.look_up(None, &mut |resolution| answer = resolution)?;
    let Resolution::Complete(mut addresses) = answer else { return Err("the answer is truncated") };
    sort(&mut addresses);
    addresses.dedup();
    Ok(addresses)
}

fn keep_resolving(node: &Node, index: usize) {
    let name = &node.config.service[index].name;
    let port = node.config.service[index].port;
    let mut resolver = Resolver::new(name, port, Arc::new(OperatingSystem));
    let mut warned_at = None;
    let mut has_worked = false;
    loop {
        let own = node.advertise_address.get().map(SocketAddr::ip);
        let result = resolver.look_up(own, &mut |resolution| looked_up(node, index, resolution));
        let may_warn = node.age() >= warned_at.map_or(FIRST_WARNING_AFTER, |at| at + WARN_EVERY);
        match result {
            Ok(found) if warned_at.take().is_some() => {
                let again = if has_worked { " again" } else { "" };
                log::info!("look-up of SERVICE_DNS_NAME works{again}: {name}: {found} addresses");
            }
            Err(reason) if may_warn => {
                warned_at = Some(node.age());
                let effect = match node.members().all().len() {
                    _ if has_worked => "keeping the previous addresses",
                    0 => "this pod knows no other, and its writes stay here",
                    _ => "only the other names are in use",
                };
                log::warn!("look-up of SERVICE_DNS_NAME fails: {name}: {reason}; {effect}");
            }
            _ => {}
        }
        has_worked |= result.is_ok();
        node.metrics.add(Counter::FailedLookUps, result.is_err().into());
        wait_for_look_up(node, index);
    }
}

/// Reports a look-up of `config.service[name]`. Only a change wakes the gossip thread.
fn looked_up(node: &Node, name: usize, mut resolution: Resolution<SocketAddr>) {
    // A sidecar started without any settings has no cluster to miss, and many desktop resolvers
    // answer its single-label default name with an error.
    let is_standalone = !node.config.has_service && node.config.pod_ip.is_none();
    if is_standalone && resolution == Resolution::Unknown {
        resolution = Resolution::NotYet;
    }
    if let Resolution::Complete(addresses) = &mut resolution {
        let could_be_ours = |address: &SocketAddr| {
            let is_same_family =
                node.config.pod_ip.is_some_and(|ip| ip.is_ipv4() == address.is_ipv4());
            is_same_family && address.port() == node.config.peer[0].port()
        };
        if !addresses.iter().any(could_be_ours) {
            resolution = Resolution::Foreign(std::mem::take(addresses));
        }
    }

    let has_changed = node.members().looked_up(name, resolution, node.uptime_ms());
    if has_changed {
        node.tell(Event::Changed);
    } else {
        node.recheck_blocked_writes();
    }
}

/// Blocks until the next look-up of `config.service[name]` is due.
fn wait_for_look_up(node: &Node, name: usize) {
    let mut members = node.members();
    while let wait_ms @ 1.. = members.discovery.due_ms(name).saturating_sub(node.uptime_ms()) {
        let woken = node.look_up_rescheduled.wait_timeout(members, Duration::from_millis(wait_ms));
        members = woken.unwrap_or_else(PoisonError::into_inner).0;
    }
}

/// What a [`Resolver`] needs from the machine. Tests bring their own.
pub trait Platform: Send + Sync {
    /// Asks the system's resolver; empty if that fails.
    fn resolve(&self, name: &str, port: u16) -> Vec<SocketAddr> {
        (name, port).to_socket_addrs().map(Iterator::collect).unwrap_or_default()
    }

    /// Opens a file; an empty one if that fails.
    fn open(&self, path: &str) -> Box<dyn Read> {
        match File::open(path) {
            Ok(file) => Box::new(file),
            Err(_) => Box::new(io::empty()),
        }
    }

    /// The port of the nameservers.
    fn dns_port(&self) -> u16 {
        53
    }
}

struct OperatingSystem;

impl Platform for OperatingSystem {}

/// Looks up one name repeatedly, and remembers what worked.
pub struct Resolver {
    system: Arc<SystemResolver>,
    /// The full names and the nameservers to try, as of the last look-up.
    order: SearchOrder,
    /// The full name and the nameserver that last gave addresses.
    source: Option<(Vec<u8>, IpAddr)>,
    /// The latest IPv4 and IPv6 addresses from the nameservers, and when they came.
    families: [(Vec<IpAddr>, Instant); 2],
    /// Whether the latest addresses came from the system's resolver alone.
    is_system_only: bool,
    /// How often `source` was used; 0 if it is the first full name at the first nameserver.
    fallback_uses: u64,
}

impl Resolver {
    /// A resolver for `name`, whose addresses get `port`.
    pub fn new(name: &str, port: u16, platform: Arc<dyn Platform>) -> Self {
        let name = name.to_owned();
        let call = Mutex::new(SystemLookUp::Idle);
        let system = Arc::new(SystemResolver { name, port, platform, call, done: Condvar::new() });
        let families = [(); 2].map(|()| (Vec::new(), Instant::now()));
        let order = SearchOrder::default();
        Self { system, order, source: None, families, is_system_only: false, fallback_uses: 0 }
    }

    /// Calls `report` with the result, and before that with the system's answer while it is being
    /// checked. Returns the number of addresses, or why there are none. `own` is this node's address.
    pub fn look_up(
        &mut self,
        own: Option<IpAddr>,
        report: &mut dyn FnMut(Resolution<SocketAddr>),
    ) -> Result<usize, &'static str> {
        let (resolution, result) = match self.find(own, report) {
            Ok((found, _)) if found.is_empty() => {
                (Resolution::NotYet, Err("no such name, or no address"))
            }
            Ok((found, is_truncated)) => (resolution(found.clone(), is_truncated), Ok(found.len())),
            Err(reason) => (Resolution::Unknown, Err(reason)),
        };
        report(resolution);
        result
    }

    fn find(
        &mut self,
        own: Option<IpAddr>,
        report: &mut dyn FnMut(Resolution<SocketAddr>),
    ) -> LookUpResult {
        self.follow_resolv_conf();
        let is_local = self.system.is_in_hosts_file();
        self.fallback_uses += u64::from(self.fallback_uses > 0);
        if let Some((name, server)) = self.source.clone().filter(|_| !is_local) {
            if let Ok((found, is_truncated)) = self.ask(&name, server, own) {
                // A list without this node may belong to the same name in a later search domain, found
                // before our own record existed. So the search is repeated, with exponential backoff.
                let lists_us = found.iter().any(|address| Some(address.ip()) == own);
                if !found.is_empty() && (lists_us || !self.fallback_uses.is_power_of_two()) {
                    self.system.abandon();
                    return Ok((found, is_truncated));
                }
            }
        }
        let needs_system = std::mem::take(&mut self.is_system_only) || is_local;
        let mut system =
            self.system.resolve(if needs_system { SYSTEM_TIMEOUT } else { SYSTEM_HEAD_START });
        if !system.is_empty() && !needs_system && self.source.is_none() {
            report(resolution(system.clone(), system.len() >= MIN_TRUNCATED_ADDRESSES));
        }
        let direct = if is_local { Err("/etc/hosts gives no address") } else { self.search(own) };
        // Unlike musl, other systems have sources besides DNS, and those take precedence.
        let agrees = |address| IS_MUSL || system.is_empty() || system.contains(address);
        if direct.as_ref().is_ok_and(|(found, _)| found.iter().any(agrees)) {
            self.system.abandon();
            return direct;
        }
        system.extend(self.system.wait(Duration::ZERO));
        if system.is_empty() {
            return direct;
        }
        self.source = None;
        self.is_system_only = true;
        let fills_packet = !is_local && USUAL_TRUNCATED_ADDRESSES.contains(&system.len());
        let is_truncated = IS_MUSL && (fills_packet || system.len() == MUSL_MAX_ADDRESSES);
        Ok((system, is_truncated))
    }

    /// Forgets what worked if resolv.conf has changed: the old nameserver may go on answering, wrongly.
    fn follow_resolv_conf(&mut self) {
        let order = search_order(self.system.platform.open("/etc/resolv.conf"), &self.system.name);
        if order != self.order {
            self.order = order;
            self.source = None;
        }
    }

    /// Tries each full name at each nameserver. The name is absent only if all of them say so: a public
    /// resolver denies the names of a cluster.
    fn search(&mut self, own: Option<IpAddr>) -> LookUpResult {
        let (names, servers) = self.order.clone();
        let mut result = Ok((Vec::new(), false));
        for name in &names {
            for &server in &servers {
                match self.ask(name, server, own) {
                    Ok((found, _)) if found.is_empty() => {}
                    Err(reason) => result = Err(reason),
                    found => {
                        let is_first = *name == names[0] && server == servers[0];
                        self.fallback_uses = if is_first { 0 } else { self.fallback_uses.max(1) };
                        self.source = Some((name.clone(), server));
                        return found;
                    }
                }
            }
            // A transient failure of the name that worked is no reason to try the next search domain.
            if result.is_err() && self.source.as_ref().is_some_and(|(known, _)| known == name) {
                break;
            }
        }
        result
    }

    /// Combines a server's A and AAAA replies. If both lack addresses, the one for our IP family decides.
    fn ask(&mut self, name: &[u8], server: IpAddr, own: Option<IpAddr>) -> LookUpResult {
        let only_ipv6 = self.families[0].0.is_empty() && !self.families[1].0.is_empty();
        let needed = usize::from(own.map_or(only_ipv6, |own| own.is_ipv6()));
        let replies = ask(SocketAddr::new(server, self.system.platform.dns_port()), name, needed);
        if replies.iter().filter_map(DnsReply::addresses).all(<[_]>::is_empty) {
            return match replies[needed] {
                DnsReply::Complete(_) => Ok((Vec::new(), false)),
                DnsReply::Truncated(_) => Err("the answer needs TCP, which fails"),
                DnsReply::Failed(reason) => Err(reason),
                _ => Err("no answer from a nameserver"),
            };
        }
        let mut found = Vec::new();
        for (reply, family) in replies.iter().zip(&mut self.families) {
            if reply.addresses().is_some() || family.1.elapsed() > KEEP_FAMILY_FOR {
                *family = (reply.addresses().unwrap_or_default().to_vec(), Instant::now());
            }
            found.extend(family.0.iter().map(|&ip| SocketAddr::new(ip, self.system.port)));
        }
        Ok((found, replies.iter().any(|reply| matches!(reply, DnsReply::Truncated(_)))))
    }
}

/// The addresses and whether some are missing, or why they are unknown.
type LookUpResult = Result<(Vec<SocketAddr>, bool), &'static str>;

fn resolution(found: Vec<SocketAddr>, is_truncated: bool) -> Resolution<SocketAddr> {
    if is_truncated { Resolution::Truncated(found) } else { Resolution::Complete(found) }
}

/// The system's resolver, with a deadline: it runs in a second thread, one call at a time.
struct SystemResolver {
    name: String,
    port: u16,
    platform: Arc<dyn Platform>,
    call: Mutex<SystemLookUp>,
    done: Condvar,
}

enum SystemLookUp {
    Idle,
    Running,
    /// Still running, but a newer answer has come from the nameservers.
    Abandoned,
    Done(Vec<SocketAddr>),
}

impl SystemResolver {
    fn is_in_hosts_file(&self) -> bool {
        let mut is_listed = false;
        visit_lines(self.platform.open("/etc/hosts"), &mut |mut words| {
            is_listed |= words.any(|word| word.eq_ignore_ascii_case(&self.name));
        });
        is_listed
    }

    /// Starts a call unless an earlier one is still outstanding, and waits for it.
    fn resolve(self: &Arc<Self>, timeout: Duration) -> Vec<SocketAddr> {
        let this = self.clone();
        let run = move || {
            let found = this.platform.resolve(&this.name, this.port);
            let mut call = lock(&this.call);
            let is_useful = matches!(*call, SystemLookUp::Running) && !found.is_empty();
            *call = if is_useful { SystemLookUp::Done(found) } else { SystemLookUp::Idle };
            this.done.notify_one();
        };
        let mut call = lock(&self.call);
        let was_idle = matches!(*call, SystemLookUp::Idle);
        if was_idle {
            *call = SystemLookUp::Running;
        }
        drop(call);

        // A pod that is out of threads does without the deadline.
        if was_idle && supervise("getaddrinfo", run.clone()).is_err() {
            run();
        }
        self.wait(timeout)
    }

    /// Takes the answer of the outstanding call; empty if there is none in time.
    fn wait(&self, timeout: Duration) -> Vec<SocketAddr> {
        let is_running = |call: &mut _| matches!(call, SystemLookUp::Running);
        let waited = self.done.wait_timeout_while(lock(&self.call), timeout, is_running);
        let (mut call, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let SystemLookUp::Done(found) = &mut *call else { return Vec::new() };
        let found = std::mem::take(found);
        *call = SystemLookUp::Idle;
        found
    }

    fn abandon(&self) {
        let mut call = lock(&self.call);
        let is_running = matches!(*call, SystemLookUp::Running | SystemLookUp::Abandoned);
        *call = if is_running { SystemLookUp::Abandoned } else { SystemLookUp::Idle };
    }
}
