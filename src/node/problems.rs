//! Finds what is wrong with the node. States are looked at when somebody asks, so they cannot go stale.

use super::members::join_abridged;
use super::state::{CLOCK_WARNING_MS, Node};
use crate::api::problems::{Problem, ProblemKind, ProblemList};
use crate::core::gossip::{Member, Members};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;

/// The current problems of the node.
pub fn problems(node: &Node) -> ProblemList {
    let is_full = node.store().is_full();
    let members = node.members();
    let inspection = Inspection { node, members: &members, is_full, now_ms: node.uptime_ms() };

    let mut list = ProblemList::default();
    for &kind in ProblemKind::ALL {
        let incident = || node.incidents.current(kind, inspection.now_ms).map(Finding::Problem);
        match inspection.find(kind).or_else(incident) {
            Some(Finding::Problem(seen)) => list.current.push(Problem { kind, seen }),
            Some(Finding::Pending(seen)) => list.pending.push(Problem { kind, seen }),
            None => {}
        }
    }
    list
}

/// Each says what was seen.
enum Finding {
    Problem(String),
    Pending(String),
}

struct Inspection<'a> {
    node: &'a Node,
    members: &'a Members<SocketAddr>,
    is_full: bool,
    now_ms: u64,
}

impl Inspection<'_> {
    fn find(&self, kind: ProblemKind) -> Option<Finding> {
        let node = self.node;
        let seen = match kind {
            ProblemKind::NotListed => return self.not_listed(),
            ProblemKind::DnsFailing => return self.dns_failing(),
            ProblemKind::Refused => return self.refused(),
            ProblemKind::PeersUnreachable => {
                return self.failing_peers("no exchange with", |it| !is_refusing(it));
            }
            ProblemKind::NotHeadless => {
                format!("several pods answer at {}", self.members.load_balanced()?)
            }
            ProblemKind::Full if self.is_full => {
                "records from peers are refused, so this pod lacks what others have".to_owned()
            }
            ProblemKind::MemoryLimit => {
                let (limit_kib, needed_mib) = node.memory.shortage()?;
                format!(
                    "the container has {limit_kib} KiB, and these settings need {needed_mib} MiB"
                )
            }
            ProblemKind::ConnectionLimit if node.memory.connections.is_near_limit() => {
                format!(
                    "client connections are at their limit of {}",
                    node.memory.connections.limit()
                )
            }
            ProblemKind::DefaultsUnreadable if node.defaults_unreadable.load(Relaxed) => {
                "DEFAULTS_DIR is missing or cannot be read".to_owned()
            }
            ProblemKind::SecretFileInvalid => {
                let file = node.secrets.files().find(|file| file.is_invalid())?;
                format!("{} is invalid, and what it said before is still used", file.setting())
            }
            ProblemKind::ClockOffset => {
                let offset_ms = self.members.listed_clock_offset_ms();
                let offset_s = (offset_ms >= CLOCK_WARNING_MS).then_some(offset_ms / 1000)?;
                format!("the clock of a peer is {offset_s} s from this pod's")
            }
            _ => return None,
        };
        Some(Finding::Problem(seen))
    }

    /// Every roll-out makes DNS wrong for a while, so some things count only once they outlast that.
    fn once_lasting(&self, since_ms: u64, seen: String) -> Finding {
        let counts_at_ms = since_ms + self.members.discovery.lag_ms();
        match counts_at_ms.saturating_sub(self.now_ms).div_ceil(1000) {
            0 => Finding::Problem(seen),
            left_s => Finding::Pending(format!("{seen}; a problem if it lasts {left_s} s more")),
        }
    }

    fn not_listed(&self) -> Option<Finding> {
        let config = &self.node.config;
        let discovery = &self.members.discovery;
        let lists_nobody =
            discovery.is_answered() && !discovery.lists_us() && self.members.listed().count() == 0;

        let names = join_abridged(config.service.iter().map(|host| host.name.clone()));
        let seen = match config.pod_ip {
            Some(ip) if discovery.omits_us() => format!("DNS does not list {ip} under {names}"),
            None if config.has_service && lists_nobody => format!("DNS lists nobody under {names}"),
            _ => return None,
        };
        Some(self.once_lasting(discovery.unlisted_since_ms(), seen))
    }

    fn dns_failing(&self) -> Option<Finding> {
        let discovery = &self.members.discovery;
        for (index, host) in self.node.config.service.iter().enumerate() {
            if let Some(since_ms) = discovery.failing_since_ms(index) {
                return Some(
                    self.once_lasting(since_ms, format!("look-ups of {} fail", host.name)),
                );
            }
        }

        // The system's first answer counts as truncated for a moment, until it has been checked.
        let seen = || "the answer is truncated, and DNS over TCP fails".to_owned();
        discovery.is_truncated().then(|| self.once_lasting(0, seen()))
    }

    fn refused(&self) -> Option<Finding> {
        let finding = self.failing_peers("refused by", is_refusing);
        if !self.node.lifecycle().is_refused(self.members) {
            return finding;
        }

        // No roll-out gets past this, and the startup probe ends the process before it would count.
        let refusing = self.members.all().iter().filter(|member| is_refusing(member));
        Some(Finding::Problem(format!("not ready, since refused by {}", describe(refusing))))
    }

    /// Of the matching peers, names those that have been failing for too long, or else all that fail.
    fn failing_peers(
        &self,
        what: &str,
        matches: fn(&Member<SocketAddr>) -> bool,
    ) -> Option<Finding> {
        let failing = self.members.listed().filter(|it| it.failures > 0 && matches(it));
        let since_ms = failing.clone().map(|member| member.failing_since_ms).min()?;

        let lag_ms = self.members.discovery.lag_ms();
        let has_lasted = |since_ms: u64| self.now_ms >= since_ms + lag_ms;
        let named = failing.filter(|it| has_lasted(it.failing_since_ms) == has_lasted(since_ms));
        Some(self.once_lasting(since_ms, format!("{what} {}", describe(named))))
    }
}

fn is_refusing(member: &Member<SocketAddr>) -> bool {
    member.refused_at_ms.is_some() || member.failures > 0 && member.last_failure.is_refusal
}

/// The addresses of the peers, and the last error of the first.
fn describe<'a>(peers: impl Iterator<Item = &'a Member<SocketAddr>>) -> String {
    let peers: Vec<_> = peers.collect();
    let addresses = join_abridged(peers.iter().map(|member| member.address.to_string()));
    match peers.iter().find(|member| member.failures > 0) {
        Some(member) => format!("{addresses} ({})", member.last_failure.reason),
        None => addresses,
    }
}
