//! DNS, its faults, and the resolver threads of each node.

use super::addresses::{address_of, to_number};
use super::{Event, Simulator, View, node_at};
use gossip_sidecar::internals::core::gossip::Resolution;
use siphasher::sip::SipHasher13;
use std::collections::BTreeMap;
use std::hash::Hasher;
use std::net::SocketAddr;
use std::rc::Rc;

/// The greatest number of DNS names under which the nodes can be listed, that of the serving
/// pods included.
pub(super) const MAX_NAMES: usize = 4;

/// How long Kubernetes takes a dead pod for serving.
const DEATH_NOTICED_US: u64 = 45_000_000;

/// How long a resolver waits for a silent server.
const SILENCE_US: u64 = 3_000_000;

/// How look-ups of a name go wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DnsFault {
    /// SERVFAIL or REFUSED.
    Error,
    /// No reply at all.
    Silence,
    /// NXDOMAIN although the name has pods, as from a stale cache.
    Denial,
}

/// What DNS has really told one node about one name.
#[derive(Default)]
pub(super) struct Resolver {
    /// The last answer that was not an error.
    answer: Option<Rc<[SocketAddr]>>,
    /// The last answer that had an address. A node does not believe an empty one at once.
    last_listing: Option<Rc<[SocketAddr]>>,
    /// When the last look-up ended, or when the one under way times out.
    pub ends_us: u64,
    /// Whether a look-up is under way that will time out.
    is_waiting: bool,
}

impl Resolver {
    pub fn answer(&self) -> Option<&[SocketAddr]> {
        self.answer.as_deref()
    }

    pub fn last_listing(&self) -> &[SocketAddr] {
        self.last_listing.as_deref().unwrap_or_default()
    }
}

/// The answers that the servers repeat.
pub(super) type Caches = BTreeMap<CacheKey, Cached>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CacheKey {
    server: usize,
    service: u32,
    name: usize,
}

pub(super) struct Cached {
    addresses: Vec<SocketAddr>,
    until_us: u64,
}

impl Simulator {
    /// Makes DNS repeat this answer for ever. Meant for a cluster with one server and one name.
    pub fn poison_dns_cache(&mut self, addresses: &[SocketAddr]) {
        let cached = Cached { addresses: addresses.to_vec(), until_us: u64::MAX };
        self.dns_caches.insert(CacheKey { server: 0, service: 0, name: 0 }, cached);
    }

    /// Adds a node's addresses to DNS.
    pub fn list(&mut self, node: usize) {
        self.unlist(node);
        self.listed = self.listed.iter().copied().chain(self.settings.addresses(node)).collect();
    }

    /// Removes a node's addresses from DNS.
    pub fn unlist(&mut self, node: usize) {
        let others = self.listed.iter().copied().filter(|&address| node_at(address) != node);
        self.listed = others.collect();
    }

    /// Makes every look-up fail.
    pub fn break_dns(&mut self) {
        self.dns_faults = [Some(DnsFault::Error); MAX_NAMES];
    }

    /// Ends the faults of all names.
    pub fn repair_dns(&mut self) {
        self.dns_faults = [None; MAX_NAMES];
    }

    /// Breaks a random name in a random way.
    pub(super) fn break_a_name(&mut self) {
        let fault = self.rng.choice([DnsFault::Error, DnsFault::Silence, DnsFault::Denial]);
        self.dns_faults[self.rng.usize(..self.settings.all_names())] = fault;
    }

    /// Runs the look-ups of a node that are due.
    pub(super) fn look_up(&mut self, node: usize, incarnation: u32) {
        if !self.is_running(node, incarnation) || self.now_us < self.nodes[node].look_up_at_us {
            return;
        }

        let uptime_ms = self.uptime_ms(node);
        let mut has_changed = false;
        for name in 0..self.name_count(node) {
            if self.now_us < self.look_up_due_us(node, name) {
                continue;
            }
            if let Some(resolution) = self.resolve(node, name) {
                self.counters.look_ups += 1;
                has_changed |= self.nodes[node].state.record_look_up(name, resolution, uptime_ms);
            }
        }
        self.schedule_look_up(node);

        // The gossip thread starts along with the resolvers.
        let is_first_look_up = self.nodes[node].wait == 0;
        if has_changed || is_first_look_up {
            self.run_gossip(node);
        }
        self.recheck_confirmations(node);
    }

    fn look_up_due_us(&self, node: usize, name: usize) -> u64 {
        let process = &self.nodes[node];
        let due_us = process.started_us + process.state.members.discovery.due_ms(name) * 1000;
        due_us.max(process.resolvers[name].ends_us)
    }

    pub(super) fn schedule_look_up(&mut self, node: usize) {
        let due_times = (0..self.name_count(node)).map(|name| self.look_up_due_us(node, name));
        let at_us = due_times.min().expect("there is a name");
        self.nodes[node].look_up_at_us = at_us;

        let incarnation = self.nodes[node].incarnation;
        self.schedule(at_us.saturating_sub(self.now_us), Event::LookUp { node, incarnation });
    }

    /// Looks up one name. Returns `None` while the resolver waits for a silent server.
    fn resolve(&mut self, node: usize, name: usize) -> Option<Resolution> {
        let is_ready_name = name == self.settings.names;
        let all_addresses = match self.nodes[node].cached_answer.clone() {
            Some(addresses) if !is_ready_name => addresses,
            _ => self.ask_a_server(self.nodes[node].service, name),
        };
        let total = all_addresses.len();
        let mut answer = self.apply_view(node, all_addresses);
        let is_truncated = answer.len() < total;

        let process = &mut self.nodes[node];
        let resolver = &mut process.resolvers[name];
        let has_timed_out = std::mem::take(&mut resolver.is_waiting);
        let fails = has_timed_out || process.look_ups_fail;
        let fault = if fails { Some(DnsFault::Error) } else { self.dns_faults[name] };
        self.counters.failed_look_ups += u64::from(fault.is_some());

        resolver.ends_us = self.now_us;
        match fault {
            Some(DnsFault::Error) => return Some(Resolution::Unknown),
            Some(DnsFault::Silence) => {
                resolver.is_waiting = true;
                resolver.ends_us += SILENCE_US;
                return None;
            }
            Some(DnsFault::Denial) => answer.clear(),
            None => {}
        }

        // Thousands of nodes have no room for a copy each.
        let is_whole_list = *answer == *self.listed;
        resolver.answer = Some(if is_whole_list { self.listed.clone() } else { answer[..].into() });
        if !answer.is_empty() {
            resolver.last_listing.clone_from(&resolver.answer);
        }

        if !is_ready_name && answer.iter().any(|&address| node_at(address) != node) {
            process.life.touch.others_known_ms = Some(process.uptime_ms(self.now_us));
        }
        self.counters.omitting_answers +=
            u64::from(!is_ready_name && !answer.contains(&address_of(node)));
        if answer.is_empty() {
            Some(Resolution::NoRecords)
        } else if is_truncated {
            Some(Resolution::Truncated(answer))
        } else {
            Some(Resolution::Complete(answer))
        }
    }

    /// The addresses that a random server has for a name, from its cache if that is still valid.
    fn ask_a_server(&mut self, service: u32, name: usize) -> Vec<SocketAddr> {
        let servers = self.settings.dns_servers;
        let server = if servers > 1 { self.rng.usize(..servers) } else { 0 };
        let key = CacheKey { server, service, name };

        if self.dns_caches.get(&key).is_none_or(|cached| self.now_us >= cached.until_us) {
            let mut addresses = self.addresses_of_name(name);
            addresses.retain(|&address| self.nodes[node_at(address)].service == service);
            let until_us = self.now_us + self.settings.dns_cache_us;
            self.dns_caches.insert(key, Cached { addresses, until_us });
        }
        self.dns_caches[&key].addresses.clone()
    }

    /// What Kubernetes lists under a name, in any Service.
    fn addresses_of_name(&self, name: usize) -> Vec<SocketAddr> {
        let names = self.settings.names;
        if name == names {
            return self.frozen_serving.clone().unwrap_or_else(|| self.serving());
        }

        let listed = self.frozen_listed.as_ref().unwrap_or(&self.listed);
        listed.iter().copied().filter(|&address| node_at(address) % names == name).collect()
    }

    /// The addresses of the pods that Kubernetes takes for serving.
    fn serving(&self) -> Vec<SocketAddr> {
        let seems_to_serve = |&address: &SocketAddr| {
            let process = &self.nodes[node_at(address)];
            let is_unnoticed = |died_us| self.now_us < died_us + DEATH_NOTICED_US;
            process.is_serving(self.now_us) || process.died_serving_us.is_some_and(is_unnoticed)
        };
        self.listed.iter().copied().filter(seems_to_serve).collect()
    }

    /// Whether the node's latest look-up of the serving pods has failed.
    pub(super) fn is_ready_name_failing(&self, node: usize) -> bool {
        let ready_name = self.settings.names;
        ready_name < self.name_count(node)
            && self.nodes[node].state.members.discovery.failing_since_ms(ready_name).is_some()
    }

    /// Keeps the list of serving pods as it is now, for ever.
    pub fn freeze_serving_pods(&mut self) {
        self.frozen_serving = Some(self.serving());
    }

    /// Keeps the lists of both Services as they are now.
    pub fn stop_control_plane(&mut self) {
        self.freeze_serving_pods();
        self.frozen_listed = Some(self.listed.clone());
    }

    pub fn start_control_plane(&mut self) {
        self.frozen_serving = None;
        self.frozen_listed = None;
    }

    /// The part of the addresses that a node gets to see.
    fn apply_view(&mut self, node: usize, mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
        match self.settings.view {
            View::Full => {}
            View::Drawn(count) => {
                self.rng.shuffle(&mut addresses);
                addresses.truncate(count);
            }
            View::Fixed(count) => {
                addresses.sort_by_cached_key(|&address| {
                    let mut hasher = SipHasher13::new_with_keys(self.settings.seed, node as u64);
                    hasher.write_u32(to_number(address));
                    hasher.finish()
                });
                addresses.truncate(count);
            }
        }
        addresses
    }

    /// Asserts that a node makes a claim about the whole cluster only once all names are answered.
    pub(super) fn check_all_names_answered(&self, node: usize, statement: &str) {
        let resolvers = &self.nodes[node].resolvers[..self.settings.names];
        let is_answered = resolvers.iter().all(|resolver| resolver.answer.is_some());
        assert!(is_answered, "node {node} says that {statement} while DNS does not know");
    }
}
