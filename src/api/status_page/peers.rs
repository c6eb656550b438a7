//! The peers on the status page, and whether each has the same map as this pod.

use super::text::pod_name;
use crate::api::pod_names::PodNames;
use crate::core::gossip::{Member, Members};
use crate::text::encoding::Sink;
use crate::text::units::readable_duration;

/// The most rows of the table. Peers that agree come last, so they are omitted first.
const MAX_SHOWN_PEERS: usize = 12;

/// A difference that exchanges have not removed in this time is no longer just a transfer.
const LASTING_DIFFERENCE_MS: u64 = 10_000;

const COLUMN_TITLES: &str = "<tr><th>Address<th>Pod<th>State<th class=number>Last exchange\
                             <th class=\"number optional\">Clock</tr>\n";

/// Stands in a cell whose content is not known.
const UNKNOWN: &str = "–";

#[derive(PartialEq, Eq)]
enum PeerState {
    Unknown,
    Failing,
    Differs,
    CatchingUp,
    /// The last exchange has made the stores equal, or found them so. The page calls this "agrees",
    /// which is less than [`Process::found_no_difference`](crate::core::gossip::Process).
    NoDifferenceLeft,
}

impl PeerState {
    /// Under writes, most exchanges begin with a difference. What counts is whether one is left.
    fn of(peer: &Member, uptime_ms: u64) -> Self {
        if peer.is_failing() {
            return Self::Failing;
        }
        let Some(process) = peer.process() else { return Self::Unknown };

        match process.incomplete_since_ms() {
            None => Self::NoDifferenceLeft,
            Some(since_ms) if uptime_ms < since_ms + LASTING_DIFFERENCE_MS => Self::CatchingUp,
            Some(_) => Self::Differs,
        }
    }
}

pub fn write_peers(out: &mut String, members: &Members, names: &PodNames, uptime_ms: u64) {
    out.push_str("<h2>Peers</h2>\n");
    let peers = members.all();
    if peers.is_empty() {
        return out.push_str("<p>No other pod is listed in DNS.</p>\n");
    }

    let agrees = |peer: &&Member| PeerState::of(peer, uptime_ms) == PeerState::NoDifferenceLeft;
    let agreeing = peers.iter().filter(agrees);
    let others = peers.iter().filter(|peer| !agrees(peer));
    writeln!(out, "<p>{} of {} agree with this pod.</p>", agreeing.clone().count(), peers.len());

    write!(out, "<table>{COLUMN_TITLES}");
    for peer in others.chain(agreeing).take(MAX_SHOWN_PEERS) {
        write_row(out, peer, names, uptime_ms);
    }
    out.push_str("</table>\n");

    let omitted = peers.len().saturating_sub(MAX_SHOWN_PEERS);
    if omitted > 0 {
        writeln!(out, "<p>And {omitted} more, all of them in <a href=peers>/peers</a>.</p>");
    }
}

fn write_row(out: &mut String, peer: &Member, names: &PodNames, uptime_ms: u64) {
    let pod = peer.node().map(|node| pod_name(node, None, names));
    write!(out, "<tr><td class=name>{}", peer.address);
    write!(out, "<td class=pod>{}", pod.as_deref().unwrap_or(UNKNOWN));

    match PeerState::of(peer, uptime_ms) {
        PeerState::Unknown => out.push_str("<td>unknown"),
        PeerState::Failing => write!(out, "<td class=r>failed ×{}", peer.health.failures()),
        PeerState::Differs => out.push_str("<td class=a>differs"),
        PeerState::CatchingUp => out.push_str("<td>catching up"),
        PeerState::NoDifferenceLeft => out.push_str("<td class=g>agrees"),
    }

    let last_exchange = last_exchange(peer, uptime_ms);
    write!(out, "<td class=number>{}", last_exchange.as_deref().unwrap_or(UNKNOWN));

    let offset = clock_offset(peer);
    writeln!(out, "<td class=\"number optional\">{}</tr>", offset.as_deref().unwrap_or(UNKNOWN));
}

fn last_exchange(peer: &Member, uptime_ms: u64) -> Option<String> {
    let elapsed_ms = uptime_ms.saturating_sub(peer.process()?.exchanged_at_ms);
    Some(format!("{} ago", readable_duration(elapsed_ms)))
}

fn clock_offset(peer: &Member) -> Option<String> {
    let offset_ms = peer.process()?.clock_offset_ms?;
    let sign = if offset_ms < 0 { "−" } else { "+" };
    Some(format!("{sign}{}", readable_duration(offset_ms.unsigned_abs())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::exchange::{Claimed, Completeness, Counted, Summary, Verified};
    use crate::core::gossip::Failure;
    use std::net::SocketAddr;

    fn address(number: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], number))
    }

    fn listed(count: u16) -> Members {
        let mut members = Members::default();
        members.set_listed(&(0..count).map(address).collect::<Vec<_>>(), 0);
        members
    }

    fn exchange(peer: u16, completeness: Completeness) -> Summary {
        let clock_offset_ms = Some(-700);
        Summary {
            completeness,
            claimed: Claimed { node: Some(peer.into()), ..Claimed::default() },
            verified: Verified { clock_offset_ms, ..Verified::default() },
            ..Summary::default()
        }
    }

    fn section(members: &Members, uptime_ms: u64) -> String {
        let mut out = String::new();
        write_peers(&mut out, members, &PodNames::default(), uptime_ms);
        out
    }

    #[test]
    fn a_peer_that_does_not_agree_comes_first() {
        let mut members = listed(20);
        for peer in 0..20 {
            let completeness =
                if peer == 18 { Completeness::Incomplete } else { Completeness::Complete };
            members.record_exchange(Some(address(peer)), &exchange(peer, completeness), 4_000);
        }
        members.record_failed_exchange(address(19), Failure::default(), 5_000);
        members.record_failed_exchange(address(19), Failure::default(), 5_000);

        let shown = section(&members, 64_000);
        assert!(shown.contains("18 of 20 agree") && shown.contains("And 8 more"), "{shown}");

        let rows: Vec<&str> = shown.lines().filter(|row| row.starts_with("<tr><td")).collect();
        assert_eq!(rows.len(), MAX_SHOWN_PEERS);
        assert!(
            rows[0].contains("00000012<td class=a>differs<td class=number>1 min ago"),
            "{shown}"
        );
        assert!(rows[1].contains("<td class=r>failed ×2"), "{shown}");
        assert!(rows[2].contains("<td class=g>agrees") && rows[2].contains("−700 ms"), "{shown}");
    }

    #[test]
    fn only_a_difference_that_outlasts_its_exchanges_is_amber() {
        let mut members = listed(1);
        for (completeness, now, state) in [
            (Completeness::Complete, 0, "<td class=g>agrees"),
            (Completeness::CutShort, 20_000, "<td>catching up"),
            (Completeness::Incomplete, 29_999, "<td>catching up"),
            (Completeness::Incomplete, 30_000, "<td class=a>differs"),
            (Completeness::Complete, 31_000, "<td class=g>agrees"),
        ] {
            let with_writes = Summary {
                counted: Counted { taken: 3, given: 2, ..exchange(0, completeness).counted },
                ..exchange(0, completeness)
            };
            members.record_exchange(Some(address(0)), &with_writes, now);
            assert!(section(&members, now).contains(state), "{state} at {now}");
        }
    }

    #[test]
    fn a_pod_that_has_met_nobody_says_so() {
        assert!(section(&listed(0), 0).contains("No other pod is listed in DNS."));
        assert!(section(&listed(1), 0).contains("<td class=pod>–<td>unknown<td class=number>–"));
    }
}
