//! The table of members on the status page.
//!
//! A *member* is an address at which this node contacts a peer. Its *process* is the sidecar that
//! last answered there. A member *agrees* if the last exchange with it found both maps equal.

use super::overview::pod_name_or_id;
use super::units::readable_duration;
use crate::api::encoding::Sink;
use crate::api::pod_names::PodNames;
use crate::core::gossip::{Member, Members, Process};
use std::net::SocketAddr;

/// The most rows of the table. Members that agree come last, so they are omitted first.
pub const MAX_SHOWN_MEMBERS: usize = 12;

const TABLE_HEAD: &str =
    "<tr><th>Address<th>Node<th>State<th class=n>Last exchange<th class=\"n h\">Clock</tr>\n";

/// Stands in a cell whose content is not known.
const UNKNOWN: &str = "–";

/// The section about the members, as HTML.
pub fn members_section(members: &Members<SocketAddr>, names: &PodNames, uptime_ms: u64) -> String {
    let rows: Vec<Row<'_>> = members
        .all()
        .iter()
        .map(|member| Row { member, process: member.process.as_deref() })
        .collect();
    if rows.is_empty() {
        return "<p>No other pod is listed in DNS.</p>\n".to_owned();
    }

    let agreeing = rows.iter().filter(|row| row.agrees());
    let others = rows.iter().filter(|row| !row.agrees());
    let agreeing_count = agreeing.clone().count();
    let mut out = format!("<p>{agreeing_count} of {} agree with this node.</p>\n", rows.len());

    write!(out, "<table>{TABLE_HEAD}");
    for row in others.chain(agreeing).take(MAX_SHOWN_MEMBERS) {
        row.write(&mut out, names, uptime_ms);
    }
    out.push_str("</table>\n");

    let omitted = rows.len().saturating_sub(MAX_SHOWN_MEMBERS);
    if omitted > 0 {
        writeln!(out, "<p>And {omitted} more, all of them in <a href=peers>/peers</a>.</p>");
    }
    out
}

struct Row<'a> {
    member: &'a Member<SocketAddr>,
    process: Option<&'a Process>,
}

impl Row<'_> {
    fn agrees(&self) -> bool {
        !self.member.is_failing() && self.process.is_some_and(|process| process.agreed)
    }

    fn write(&self, out: &mut String, names: &PodNames, uptime_ms: u64) {
        let node = self.member.node().map(|node| pod_name_or_id(node, names));
        let last_exchange = self.last_exchange(uptime_ms);
        let clock_offset = self.clock_offset();

        write!(out, "<tr><td class=k>{}", self.member.address);
        write!(out, "<td class=w>{}", node.as_deref().unwrap_or(UNKNOWN));
        self.write_state_cell(out);
        write!(out, "<td class=n>{}", last_exchange.as_deref().unwrap_or(UNKNOWN));
        writeln!(out, "<td class=\"n h\">{}</tr>", clock_offset.as_deref().unwrap_or(UNKNOWN));
    }

    fn write_state_cell(&self, out: &mut String) {
        if self.member.is_failing() {
            write!(out, "<td class=r>failed ×{}", self.member.failures());
        } else if self.process.is_none() {
            out.push_str("<td>unknown");
        } else if self.agrees() {
            out.push_str("<td class=g>agrees");
        } else {
            out.push_str("<td class=a>differs");
        }
    }

    fn last_exchange(&self, uptime_ms: u64) -> Option<String> {
        let elapsed_ms = uptime_ms.saturating_sub(self.process?.exchanged_at_ms);
        Some(format!("{} ago", readable_duration(elapsed_ms)))
    }

    fn clock_offset(&self) -> Option<String> {
        let offset_ms = self.process?.clock_offset_ms?;
        let sign = if offset_ms < 0 { "−" } else { "+" };
        Some(format!("{sign}{}", readable_duration(offset_ms.unsigned_abs())))
    }
}
