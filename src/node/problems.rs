//! Finds what is wrong with the node, for `/problems`, the metrics and the status page.
//!
//! The node's state is inspected anew each time somebody asks, so the list cannot go stale. Events
//! that leave no state behind are looked up among the node's incidents instead.

use super::members::join_abridged;
use super::memory::Shortage;
use super::state::Node;
use super::warnings::CLOCK_WARNING_MS;
use crate::api::problems::{Problem, ProblemKind, ProblemList};
use crate::core::gossip::{Doubt, Member, Members};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;

/// A change that has been due for this long, and is not on disk, is a problem.
const MAX_OVERDUE_S: u64 = 30;

/// The current problems of the node.
pub fn problems(node: &Node) -> ProblemList {
    let is_full = node.store().is_full();
    let overdue_save =
        node.is_save_overdue.load(Relaxed).then(|| describe_overdue_save(node)).flatten();
    let members = node.members();
    let uptime_ms = node.uptime_ms();
    let inspection = Inspection { node, members: &members, is_full, overdue_save, uptime_ms };

    let mut list = ProblemList::default();
    for &kind in ProblemKind::ALL {
        match inspection.find_in_state(kind).or_else(|| inspection.find_incident(kind)) {
            Some(Symptom::Problem(seen)) => list.current.push(Problem { kind, seen }),
            Some(Symptom::Pending(seen)) => list.pending.push(Problem { kind, seen }),
            None => {}
        }
    }
    list
}

/// Says that changes have not reached the disk for too long and why, if that is so.
pub fn describe_overdue_save(node: &Node) -> Option<String> {
    let overdue_s = node.store().unsaved.overdue_ms() / 1000;
    if overdue_s < MAX_OVERDUE_S {
        return None;
    }

    let failure = node.incidents.current(ProblemKind::SnapshotFailing, node.uptime_ms());
    let cause = failure.as_deref().unwrap_or("the volume of SNAPSHOT_FILE hangs, or is very slow");
    Some(format!("changes have been waiting for the disk for {overdue_s} s: {cause}"))
}

/// Something that is wrong, with a description of what was seen.
enum Symptom {
    Problem(String),
    /// Normal during a roll-out, and a problem only if it lasts.
    Pending(String),
}

/// One look at a node.
struct Inspection<'a> {
    node: &'a Node,
    members: &'a Members<SocketAddr>,
    is_full: bool,
    overdue_save: Option<String>,
    uptime_ms: u64,
}

impl Inspection<'_> {
    fn find_in_state(&self, kind: ProblemKind) -> Option<Symptom> {
        match kind {
            ProblemKind::NotListed => self.not_listed(),
            ProblemKind::DnsFailing => self.dns_failing(),
            ProblemKind::NotHeadless => self.not_headless(),
            ProblemKind::Refused => self.refused(),
            ProblemKind::KeysMissing => self.keys_missing(),
            ProblemKind::PeersUnreachable if !self.is_link_slow() => self.peers_unreachable(),
            ProblemKind::SlowLink if self.is_link_slow() => self.peers_unreachable(),
            ProblemKind::ClockOffset => self.clock_offset(),
            ProblemKind::SnapshotFailing => self.overdue_save.clone().map(Symptom::Problem),
            ProblemKind::Full => self.full(),
            ProblemKind::MemoryLimit => self.memory_limit(),
            ProblemKind::ConnectionLimit => self.connection_limit(),
            ProblemKind::DefaultsUnreadable => self.defaults_unreadable(),
            ProblemKind::SecretFileInvalid => self.secret_file_invalid(),
            // The other kinds occur only as incidents.
            _ => None,
        }
    }

    fn find_incident(&self, kind: ProblemKind) -> Option<Symptom> {
        self.node.incidents.current(kind, self.uptime_ms).map(Symptom::Problem)
    }

    fn not_listed(&self) -> Option<Symptom> {
        let config = &self.node.config;
        let discovery = &self.members.discovery;
        let lists_nobody =
            discovery.is_answered() && !discovery.lists_us() && self.members.listed().count() == 0;

        let names = join_abridged(config.service.iter().map(|host| host.name.clone()));
        let seen = match config.pod_ip {
            Some(ip) if discovery.omits_us() => format!("DNS does not list {ip} under {names}"),
            None if config.is_service_set && lists_nobody => {
                format!("DNS lists nobody under {names}")
            }
            _ => return None,
        };
        Some(self.problem_once_lasting(discovery.unlisted_since_ms(), seen))
    }

    fn dns_failing(&self) -> Option<Symptom> {
        let discovery = &self.members.discovery;
        for (index, host) in self.node.config.service.iter().enumerate() {
            if let Some(since_ms) = discovery.failing_since_ms(index) {
                let seen = format!("look-ups of {} fail", host.name);
                return Some(self.problem_once_lasting(since_ms, seen));
            }
        }
        if !discovery.is_truncated() {
            return None;
        }

        // The grace period runs from the start of the process, because the first answer comes from
        // the system's resolver and counts as truncated until it has been checked.
        let seen = "the answer is truncated, and DNS over TCP fails".to_owned();
        let process_start_ms = 0;
        Some(self.problem_once_lasting(process_start_ms, seen))
    }

    fn not_headless(&self) -> Option<Symptom> {
        let address = self.members.load_balanced()?;
        Some(Symptom::Problem(format!("several pods answer at {address}")))
    }

    fn refused(&self) -> Option<Symptom> {
        let blocks_readiness = self.node.lifecycle().is_refused(self.members);
        if !blocks_readiness {
            return self.failing_peers("refused by", is_refusing);
        }

        // A refusal that blocks readiness gets no grace period: the roll-out is stuck, and the
        // startup probe would end the process before that period was over.
        let refusing = self.members.all().iter().filter(|member| is_refusing(member));
        Some(Symptom::Problem(format!("not ready, since refused by {}", describe(refusing))))
    }

    fn keys_missing(&self) -> Option<Symptom> {
        let circumstance = match self.node.lifecycle().doubt()? {
            Doubt::UnreachedPod => "another pod was listed but had not sent the map",
            Doubt::SilentDns => "DNS did not answer",
        };
        Some(Symptom::Problem(format!(
            "keys may be missing: this pod became ready by a timeout while {circumstance}"
        )))
    }

    fn peers_unreachable(&self) -> Option<Symptom> {
        self.failing_peers("no exchange with", |member| !is_refusing(member))
    }

    fn is_link_slow(&self) -> bool {
        self.node.transfers.is_link_slow(self.uptime_ms)
    }

    fn clock_offset(&self) -> Option<Symptom> {
        let offset_ms = self.members.listed_clock_offset_ms();
        if offset_ms < CLOCK_WARNING_MS {
            return None;
        }

        let offset_s = offset_ms / 1000;
        Some(Symptom::Problem(format!("the clock of a peer is {offset_s} s from this pod's")))
    }

    fn full(&self) -> Option<Symptom> {
        let seen = "records from peers are refused, so this pod lacks what others have";
        self.is_full.then(|| Symptom::Problem(seen.to_owned()))
    }

    fn memory_limit(&self) -> Option<Symptom> {
        let Shortage { limit_kib, needed_mib } = self.node.memory.shortage()?;
        Some(Symptom::Problem(format!(
            "the container has {limit_kib} KiB, and these settings need {needed_mib} MiB"
        )))
    }

    fn connection_limit(&self) -> Option<Symptom> {
        let connections = &self.node.memory.connections;
        if !connections.is_near_limit() {
            return None;
        }

        let limit = connections.limit();
        Some(Symptom::Problem(format!("client connections are at their limit of {limit}")))
    }

    fn defaults_unreadable(&self) -> Option<Symptom> {
        let seen = "DEFAULTS_DIR is missing or cannot be read";
        self.node.defaults_unreadable.load(Relaxed).then(|| Symptom::Problem(seen.to_owned()))
    }

    fn secret_file_invalid(&self) -> Option<Symptom> {
        let file = self.node.secrets.files().find(|file| file.is_invalid())?;
        let seen = format!("{} is invalid, and what it said before is still used", file.setting());
        Some(Symptom::Problem(seen))
    }

    /// Reports the listed peers that match `is_selected` and with which exchanges fail. Once the
    /// grace period of some of them is over, only those are named.
    fn failing_peers(
        &self,
        lead_in: &str,
        is_selected: fn(&Member<SocketAddr>) -> bool,
    ) -> Option<Symptom> {
        let selected = self.members.listed().filter(|peer| is_selected(peer));
        let failing = selected.filter_map(|peer| Some((peer, peer.failing()?.since_ms)));
        let earliest_ms = failing.clone().map(|(_, since_ms)| since_ms).min()?;

        let is_pending = self.grace_left_ms(earliest_ms) > 0;
        let named = failing
            .filter(|&(_, since_ms)| is_pending || self.grace_left_ms(since_ms) == 0)
            .map(|(peer, _)| peer);
        Some(self.problem_once_lasting(earliest_ms, format!("{lead_in} {}", describe(named))))
    }

    /// A symptom that is pending during its grace period, and a problem afterwards.
    fn problem_once_lasting(&self, since_ms: u64, seen: String) -> Symptom {
        match self.grace_left_ms(since_ms).div_ceil(1000) {
            0 => Symptom::Problem(seen),
            left_s => Symptom::Pending(format!("{seen}; a problem if it lasts {left_s} s more")),
        }
    }

    /// What is left of the grace period of a symptom that was first seen at `since_ms`. Every
    /// roll-out makes DNS wrong for a while, so the period lasts as long as DNS may lag behind.
    fn grace_left_ms(&self, since_ms: u64) -> u64 {
        let ends_at_ms = since_ms + self.members.discovery.lag_ms();
        ends_at_ms.saturating_sub(self.uptime_ms)
    }
}

fn is_refusing(member: &Member<SocketAddr>) -> bool {
    let is_incompatible = member.refused_at_ms.is_some();
    let has_refused_last_exchange = member.failing().is_some_and(|streak| streak.latest.is_refusal);
    is_incompatible || has_refused_last_exchange
}

/// The addresses of the peers, followed by the latest error of the first peer that has one.
fn describe<'a>(peers: impl Iterator<Item = &'a Member<SocketAddr>>) -> String {
    let peers: Vec<_> = peers.collect();
    let addresses = join_abridged(peers.iter().map(|peer| peer.address.to_string()));

    match peers.iter().find_map(|peer| peer.failing()) {
        Some(streak) => format!("{addresses} ({})", streak.latest.reason),
        None => addresses,
    }
}
