//! DNS, its faults, and the resolver threads of each node.

use super::{Event, Simulator, View, process_at};
use gossip_sidecar::Resolution;
use siphasher::sip::SipHasher13;
use std::collections::BTreeMap;
use std::hash::Hasher;

/// The most names that the nodes are spread over.
pub(super) const MAX_NAMES: usize = 3;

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
    pub answer: Option<Vec<u32>>,
    /// When the last look-up ended, or when the one under way times out.
    pub ends_us: u64,
    is_waiting: bool,
}

/// The answers that servers repeat, by server, Service and name.
pub(super) type Caches = BTreeMap<(usize, u32, usize), Cached>;

#[derive(Default)]
pub(super) struct Cached {
    addresses: Vec<u32>,
    until_us: u64,
}

impl Simulator {
    /// Makes the only server repeat this answer for ever.
    pub fn poison_dns_cache(&mut self, addresses: &[u32]) {
        let cached = Cached { addresses: addresses.to_vec(), until_us: u64::MAX };
        self.dns_caches.insert((0, 0, 0), cached);
    }

    pub(super) fn change_listing(&mut self, node: usize, is_listed: bool) {
        let others = self.listed.iter().copied().filter(|&other| process_at(other) != node);
        let own = self.settings.addresses(node).filter(|_| is_listed);
        self.listed = others.chain(own).collect();
    }

    /// Makes every look-up fail, or ends all faults of DNS.
    pub fn fail_look_ups(&mut self, fail: bool) {
        self.dns_faults = [fail.then_some(DnsFault::Error); MAX_NAMES];
    }

    /// Breaks a random name in a random way.
    pub(super) fn break_a_name(&mut self) {
        let fault = self.rng.choice([DnsFault::Error, DnsFault::Silence, DnsFault::Denial]);
        self.dns_faults[self.rng.usize(..self.settings.names)] = fault;
    }

    /// Runs the look-ups of a node that are due.
    pub(super) fn look_up(&mut self, node: usize, incarnation: u32) {
        if !self.is_same(node, incarnation) || self.now_us < self.nodes[node].look_up_at_us {
            return;
        }
        let mut has_changed = false;
        for name in 0..self.settings.names {
            if self.now_us < self.look_up_due_us(node, name) {
                continue;
            }
            if let Some(resolution) = self.resolve(node, name) {
                self.counters.look_ups += 1;
                let it = &mut self.nodes[node];
                has_changed |= it.members.looked_up(name, resolution, it.now_ms(self.now_us));
            }
        }
        self.schedule_look_up(node);
        if has_changed {
            self.run_gossip(node);
        } else if !self.exit_if_drained(node) {
            self.confirm_replicas(node);
        }
    }

    fn look_up_due_us(&self, node: usize, name: usize) -> u64 {
        let it = &self.nodes[node];
        (it.started_us + it.members.discovery.due_ms(name) * 1000).max(it.resolvers[name].ends_us)
    }

    pub(super) fn schedule_look_up(&mut self, node: usize) {
        let due = (0..self.settings.names).map(|name| self.look_up_due_us(node, name));
        let at_us = due.min().expect("there is a name");
        self.nodes[node].look_up_at_us = at_us;
        let incarnation = self.nodes[node].incarnation;
        self.schedule(at_us.saturating_sub(self.now_us), Event::LookUp { node, incarnation });
    }

    /// `None` while the resolver waits for a silent server.
    fn resolve(&mut self, node: usize, name: usize) -> Option<Resolution<u32>> {
        let (mut answer, is_truncated) = self.answer(node, name);
        let it = &mut self.nodes[node];
        let resolver = &mut it.resolvers[name];
        resolver.ends_us = self.now_us;
        let fails = std::mem::take(&mut resolver.is_waiting) || it.look_ups_fail;
        let fault = if fails { Some(DnsFault::Error) } else { self.dns_faults[name] };
        self.counters.failed_look_ups += u64::from(fault.is_some());
        match fault {
            Some(DnsFault::Error) => return Some(Resolution::Unknown),
            Some(DnsFault::Silence) => {
                resolver.is_waiting = true;
                resolver.ends_us = self.now_us + SILENCE_US;
                return None;
            }
            Some(DnsFault::Denial) => answer.clear(),
            None => {}
        }
        resolver.answer = Some(answer.clone());
        self.counters.omitting_answers += u64::from(!answer.contains(&(node as u32)));
        Some(match (answer.is_empty(), is_truncated) {
            (true, _) => Resolution::NotYet,
            (false, true) => Resolution::Truncated(answer),
            (false, false) => Resolution::Complete(answer),
        })
    }

    fn ask_a_server(&mut self, service: u32, name: usize) -> Vec<u32> {
        let servers = self.settings.dns_servers;
        let server = if servers > 1 { self.rng.usize(..servers) } else { 0 };
        let cached = self.dns_caches.entry((server, service, name)).or_default();

        if self.now_us >= cached.until_us {
            let is_selected = |&address: &u32| {
                let node = process_at(address);
                node % self.settings.names == name && self.nodes[node].service == service
            };
            cached.addresses = self.listed.iter().copied().filter(is_selected).collect();
            cached.until_us = self.now_us + self.settings.dns_cache_us;
        }
        cached.addresses.clone()
    }

    /// The addresses that a node is shown for a name, and whether there are more.
    fn answer(&mut self, node: usize, name: usize) -> (Vec<u32>, bool) {
        let mut answer = self.ask_a_server(self.nodes[node].service, name);
        let all = answer.len();
        match self.settings.view {
            View::Full => {}
            View::Drawn(most) => {
                self.rng.shuffle(&mut answer);
                answer.truncate(most);
            }
            View::Fixed(most) => {
                let seed = self.settings.seed;
                let rank = |peer: &u32| {
                    let mut hasher = SipHasher13::new_with_keys(seed, node as u64);
                    hasher.write_u32(*peer);
                    hasher.finish()
                };
                answer.sort_by_cached_key(rank);
                answer.truncate(most);
            }
        }
        let is_truncated = answer.len() < all;
        (answer, is_truncated)
    }

    /// Asserts that a node makes a claim about the whole cluster only once every name has answered.
    pub(super) fn check_all_names_answered(&self, node: usize, claim: &str) {
        let resolvers = &self.nodes[node].resolvers[..self.settings.names];
        let is_answered = resolvers.iter().all(|resolver| resolver.answer.is_some());
        assert!(is_answered, "node {node} says that {claim} while DNS does not know");
    }
}
