//! Looks up one name repeatedly, both through the system's resolver and by asking the nameservers
//! directly.
//!
//! The system's resolver is asked first, since it knows hosts files and mDNS. But that resolver
//! cannot tell "no such name" from a failure, and walks the search list every time. With musl it
//! also discards a good A reply if the AAAA reply is bad, and silently truncates long lists.
//!
//! So the nameservers are asked directly too, and one rule decides: **a nameserver's addresses
//! replace those from the system's resolver, unless the name is in /etc/hosts.** Once a nameserver
//! has returned addresses, later look-ups repeat only that query to that nameserver.
//!
//! A nameserver that fails does not undo another's "no such name". But a public resolver denies all
//! names of a cluster. So while a server fails, a denial is only certain if it comes from one that
//! has had the name's addresses before, or else from the first in resolv.conf.

use crate::core::gossip::Resolution;
use crate::peer::dns::etc_files::{SearchOrder, is_in_hosts_file};
use crate::peer::dns::message::DnsReply;
use crate::peer::dns::nameserver_set::{
    HEAD_START, NameserverSet, Replies, RepliesByServer, has_addresses,
};
use crate::peer::dns::nameservers::Family;
use crate::peer::dns::system::{Platform, SystemResolver};
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long the system's resolver gets for a name that only it knows.
const SYSTEM_TIMEOUT: Duration = Duration::from_secs(5);

const IS_MUSL: bool = cfg!(target_env = "musl");

/// musl cuts a longer list of addresses short.
const MUSL_MAX_ADDRESSES: usize = 48;

/// Before 1.2.4, musl returns only what fits into 512 bytes, which is usually this many addresses.
const USUAL_TRUNCATED_ADDRESSES: RangeInclusive<usize> = 26..=30;

/// As few as this may fill those 512 bytes, if names are long and not compressed.
const MIN_TRUNCATED_ADDRESSES: usize = 5;

/// How long one IP family's addresses are kept while only the other family resolves. There has to
/// be a limit, since a family may have been switched off for good.
const KEEP_FAMILY_FOR: Duration = Duration::from_secs(300);

/// Looks up one name repeatedly, and remembers what worked.
pub struct Resolver {
    name: String,
    port: u16,
    platform: Arc<dyn Platform>,
    system: Arc<SystemResolver>,
    /// Follows what resolv.conf said at the last look-up.
    nameserver_set: Arc<NameserverSet>,
    answered_by: AnsweredBy,
    /// The indices of the nameservers that have had addresses for the name.
    informed_servers: Vec<usize>,
    is_first_look_up: bool,
    /// For how many look-ups the question has been a fallback: anything but the first search domain
    /// at the first nameserver. 0 while it is that first choice.
    fallback_uses: u64,
    /// The latest addresses from the nameservers, indexed by [`Family`].
    families: [FamilyAddresses; 2],
}

/// Where the latest addresses came from, and so where the next look-up begins.
enum AnsweredBy {
    Nobody,
    System,
    /// The indices of the full name and of the server in the search order.
    Nameserver {
        name: usize,
        server: usize,
    },
}

struct FamilyAddresses {
    ips: Vec<IpAddr>,
    updated_at: Instant,
}

/// The addresses of a name; none if the name does not exist.
#[derive(Clone, Default)]
struct Found {
    addresses: Vec<SocketAddr>,
    /// Whether addresses may be missing.
    is_truncated: bool,
}

/// Why it is not known whether the name has addresses.
#[derive(Clone, Copy)]
struct LookUpFailure {
    reason: &'static str,
    /// Whether a nameserver that need not know the name has denied it.
    is_denied: bool,
}

type LookUpResult = Result<Found, LookUpFailure>;

impl Resolver {
    /// A resolver for `name`, whose addresses get `port`.
    pub fn new(name: &str, port: u16, platform: Arc<dyn Platform>) -> Self {
        let no_addresses = || FamilyAddresses { ips: Vec::new(), updated_at: Instant::now() };
        Self {
            name: name.to_owned(),
            port,
            system: Arc::new(SystemResolver::new(name, port, platform.clone())),
            nameserver_set: NameserverSet::new(SearchOrder::default(), platform.dns_port()),
            platform,
            answered_by: AnsweredBy::Nobody,
            informed_servers: Vec::new(),
            is_first_look_up: true,
            fallback_uses: 0,
            families: [no_addresses(), no_addresses()],
        }
    }

    /// Calls `report` with the result, and possibly before that with a provisional one. Returns the
    /// number of addresses, or why there are none. `own_ip` is this node's address.
    pub fn look_up(
        &mut self,
        own_ip: Option<IpAddr>,
        report: &mut dyn FnMut(Resolution),
    ) -> Result<usize, &'static str> {
        let result = self.find(own_ip, report);
        self.is_first_look_up = false;

        match result {
            Ok(found) if found.addresses.is_empty() => {
                report(Resolution::NoRecords);
                Err("no such name, or no address")
            }
            Ok(found) => {
                let address_count = found.addresses.len();
                report(found.into_resolution());
                Ok(address_count)
            }
            Err(LookUpFailure { reason, is_denied }) => {
                report(if is_denied { Resolution::Unconfirmed } else { Resolution::Unknown });
                Err(reason)
            }
        }
    }

    fn find(&mut self, own_ip: Option<IpAddr>, report: &mut dyn FnMut(Resolution)) -> LookUpResult {
        self.follow_resolv_conf();

        if is_in_hosts_file(self.platform.open("/etc/hosts"), &self.name) {
            return self.find_in_hosts_file();
        }
        if let Some(found) = self.repeat_question(own_ip) {
            self.system.abandon();
            return Ok(found);
        }

        let mut from_system = self.ask_system(report);

        // The first look-up waits for a dead nameserver, which may outlast a pod's wait for DNS.
        let needs_provisional = self.is_first_look_up && from_system.is_empty();
        let from_nameservers = self.search(own_ip, &mut |provisional| {
            if needs_provisional {
                report(provisional);
            }
        });
        if from_nameservers.as_ref().is_ok_and(|found| !found.addresses.is_empty()) {
            self.system.abandon();
            return from_nameservers;
        }

        // The system's resolver may have finished during the search.
        from_system.extend(self.system.take_answer(Duration::ZERO));
        if from_system.is_empty() {
            return from_nameservers;
        }

        self.answered_by = AnsweredBy::System;
        Ok(Found::from_system(from_system))
    }

    /// Forgets the nameserver if resolv.conf has changed: it may go on answering, wrongly.
    fn follow_resolv_conf(&mut self) {
        let order = SearchOrder::read(self.platform.open("/etc/resolv.conf"), &self.name);
        if order == self.nameserver_set.order {
            return;
        }

        if matches!(self.answered_by, AnsweredBy::Nameserver { .. }) {
            self.answered_by = AnsweredBy::Nobody;
        }
        self.informed_servers.clear();
        self.nameserver_set = NameserverSet::new(order, self.platform.dns_port());
    }

    fn find_in_hosts_file(&mut self) -> LookUpResult {
        let addresses = self.system.resolve(SYSTEM_TIMEOUT);
        if addresses.is_empty() {
            return Err(LookUpFailure { reason: "/etc/hosts gives no address", is_denied: false });
        }

        self.answered_by = AnsweredBy::System;
        let is_truncated = IS_MUSL && addresses.len() == MUSL_MAX_ADDRESSES;
        Ok(Found { addresses, is_truncated })
    }

    /// Repeats the question that worked last time; `None` if a full search is needed.
    fn repeat_question(&mut self, own_ip: Option<IpAddr>) -> Option<Found> {
        let AnsweredBy::Nameserver { name, server } = self.answered_by else {
            return None;
        };
        if self.fallback_uses > 0 {
            self.fallback_uses += 1;
        }

        let replies = self.nameserver_set.ask_one(name, server, self.own_family(own_ip));
        if !has_addresses(&replies) {
            return None;
        }
        let found = self.combine_families(&replies);

        // Before our own record existed, the search may have gone on to the same name in a later
        // search domain, which lists other pods. So while a fallback does not list this node, the
        // search is repeated, with exponential backoff.
        let lists_us = found.addresses.iter().any(|address| Some(address.ip()) == own_ip);
        let is_search_due = !lists_us && self.fallback_uses.is_power_of_two();
        if is_search_due { None } else { Some(found) }
    }

    /// Asks the system's resolver, and reports its answer at once if there is none yet, so that a
    /// slow nameserver does not delay the start.
    fn ask_system(&mut self, report: &mut dyn FnMut(Resolution)) -> Vec<SocketAddr> {
        if matches!(self.answered_by, AnsweredBy::System) {
            // With a mere head start, a name that it is slow to find would come and go. It gets
            // this much time again only if it answers again.
            self.answered_by = AnsweredBy::Nobody;
            return self.system.resolve(SYSTEM_TIMEOUT);
        }

        let addresses = self.system.resolve(HEAD_START);
        if !addresses.is_empty() && matches!(self.answered_by, AnsweredBy::Nobody) {
            let is_truncated = addresses.len() >= MIN_TRUNCATED_ADDRESSES;
            report(Found { addresses: addresses.clone(), is_truncated }.into_resolution());
        }
        addresses
    }

    /// Tries each search domain at the nameservers. While a slow server is awaited, `report` gets
    /// what the others have said.
    fn search(
        &mut self,
        own_ip: Option<IpAddr>,
        report: &mut dyn FnMut(Resolution),
    ) -> LookUpResult {
        let own_family = self.own_family(own_ip);
        let nameserver_set = self.nameserver_set.clone();
        let mut failure: Option<LookUpFailure> = None;

        for index in 0..nameserver_set.order.full_names.len() {
            let replies = nameserver_set.ask(index, own_family, &mut |so_far| {
                if let Some((_, listing)) = first_with_addresses(so_far) {
                    report(self.combine_families(listing).into_resolution());
                } else if so_far.iter().any(|replies| denial(replies, own_family).is_ok()) {
                    report(Resolution::Unconfirmed);
                }
            });

            if let Some((server_index, listing)) = first_with_addresses(&replies) {
                self.remember_question(index, server_index);
                return Ok(self.combine_families(listing));
            }

            // The name is denied only if it is denied in every search domain.
            if let Err(latest) = self.weigh_denials(&replies, own_family) {
                let is_denied = latest.is_denied && failure.is_none_or(|earlier| earlier.is_denied);
                failure = Some(LookUpFailure { is_denied, ..latest });
            }

            // A passing failure of the name that worked is no reason to try the next search domain.
            let has_worked = match self.answered_by {
                AnsweredBy::Nameserver { name, .. } => name == index,
                AnsweredBy::Nobody | AnsweredBy::System => false,
            };
            if has_worked && failure.is_some() {
                break;
            }
        }
        failure.map_or(Ok(Found::default()), Err)
    }

    /// Whether replies without any address show that a full name does not exist.
    fn weigh_denials(
        &self,
        replies: &RepliesByServer,
        own_family: Family,
    ) -> Result<(), LookUpFailure> {
        let mut is_denied = false;
        let mut failure_reason = None;

        for (server, replies) in replies.iter().enumerate() {
            match denial(replies, own_family) {
                Ok(()) if self.should_know_name(server) => return Ok(()),
                Ok(()) => is_denied = true,
                Err(reason) => failure_reason = failure_reason.or(Some(reason)),
            }
        }
        failure_reason.map_or(Ok(()), |reason| Err(LookUpFailure { reason, is_denied }))
    }

    fn should_know_name(&self, server: usize) -> bool {
        if self.informed_servers.is_empty() {
            return server == 0;
        }
        self.informed_servers.contains(&server)
    }

    fn remember_question(&mut self, name: usize, server: usize) {
        let is_first_choice = name == 0 && server == 0;
        self.fallback_uses = if is_first_choice { 0 } else { self.fallback_uses.max(1) };
        self.answered_by = AnsweredBy::Nameserver { name, server };

        if !self.informed_servers.contains(&server) {
            self.informed_servers.push(server);
        }
    }

    /// The IP family of this node. If its address is unknown, that of its peers has to do.
    fn own_family(&self, own_ip: Option<IpAddr>) -> Family {
        let [ipv4, ipv6] = &self.families;
        let is_ipv6 = match own_ip {
            Some(ip) => ip.is_ipv6(),
            None => ipv4.ips.is_empty() && !ipv6.ips.is_empty(),
        };
        if is_ipv6 { Family::Ipv6 } else { Family::Ipv4 }
    }

    /// The addresses of both families. A family whose question has failed keeps its earlier ones.
    fn combine_families(&mut self, replies: &Replies) -> Found {
        let mut addresses = Vec::new();
        for (reply, family) in replies.iter().zip(&mut self.families) {
            let ips = reply.addresses();
            if ips.is_some() || family.updated_at.elapsed() > KEEP_FAMILY_FOR {
                family.ips = ips.unwrap_or_default().to_vec();
                family.updated_at = Instant::now();
            }
            addresses.extend(family.ips.iter().map(|&ip| SocketAddr::new(ip, self.port)));
        }

        let is_truncated = replies.iter().any(|reply| matches!(reply, DnsReply::Truncated(_)));
        Found { addresses, is_truncated }
    }
}

/// The index and the replies of the first server that has addresses.
fn first_with_addresses(replies: &RepliesByServer) -> Option<(usize, &Replies)> {
    let mut servers = replies.iter().enumerate();
    servers.find_map(|(index, replies)| {
        Some((index, replies.as_ref().filter(|it| has_addresses(it))?))
    })
}

/// Whether a server that has given no address denies the name, or else why it has failed. Only the
/// reply for our own family tells.
fn denial(replies: &Option<Replies>, own_family: Family) -> Result<(), &'static str> {
    match replies.as_ref().map(|replies| &replies[own_family as usize]) {
        Some(DnsReply::Complete(_)) => Ok(()),
        Some(DnsReply::Truncated(_)) => Err("the answer needs TCP, which fails"),
        Some(DnsReply::Failed(reason)) => Err(reason),
        _ => Err("no answer from a nameserver"),
    }
}

impl Found {
    /// What the system's resolver has found in DNS. Only the count can hint at a truncation.
    fn from_system(addresses: Vec<SocketAddr>) -> Self {
        let count = addresses.len();
        let is_at_limit = count == MUSL_MAX_ADDRESSES || USUAL_TRUNCATED_ADDRESSES.contains(&count);
        Self { addresses, is_truncated: IS_MUSL && is_at_limit }
    }

    fn into_resolution(self) -> Resolution {
        if self.is_truncated {
            Resolution::Truncated(self.addresses)
        } else {
            Resolution::Complete(self.addresses)
        }
    }
}
