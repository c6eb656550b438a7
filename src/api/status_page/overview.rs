//! The top of the status page: the facts about this node, its problems and its members.

use super::text::{escape, readable_duration, readable_size};
use crate::api::encoding::Sink;
use crate::api::pod_names::PodNames;
use crate::api::problems::Problem;
use crate::core::gossip::{Member, Members, Process};
use std::net::SocketAddr;

/// The longest name, reason for not being ready, and observation of a problem that are shown.
const NAME_COLUMNS: usize = 64;
const REASON_COLUMNS: usize = 100;
const OBSERVATION_COLUMNS: usize = 200;

/// Problems are explained until their section has this size. Any further ones are only named.
const MAX_PROBLEM_DETAILS_BYTES: usize = 1_200;

/// The most rows of the table of members. Members that agree come last, so they are omitted first.
pub const MAX_SHOWN_MEMBERS: usize = 12;

const COLUMN_TITLES: &str =
    "<tr><th>Address<th>Node<th>State<th class=n>Last exchange<th class=\"n h\">Clock</tr>\n";

/// Stands in a cell whose content is not known.
const UNKNOWN: &str = "–";

pub struct Overview<'a> {
    /// The name of this pod; empty if it is unknown.
    pub pod: &'a str,
    pub node: u32,
    pub names: &'a PodNames,
    pub cluster: &'a str,
    pub version: &'a str,
    pub uptime_ms: u64,
    /// Why the node is not ready; `None` if it is ready.
    pub not_ready: Option<&'a str>,
    /// Whether the store has had no room for entries that other pods hold.
    pub is_full: bool,
    pub problems: &'a [Problem],
    /// The number of keys in the store.
    pub keys: usize,
    /// The size of the store, and its limit.
    pub bytes: u64,
    pub max_bytes: u64,
    /// The current time in Unix milliseconds.
    pub now_ms: u64,
}

impl Overview<'_> {
    pub(super) fn write_title(&self, out: &mut String) {
        let title = if self.pod.is_empty() { "gossip-sidecar" } else { self.pod };
        escape(out, title, NAME_COLUMNS);
    }

    /// Appends the heading, the headline, the facts and the problems.
    pub(super) fn write(&self, out: &mut String) {
        out.push_str("<h1>");
        self.write_title(out);
        out.push_str("</h1>\n");

        self.write_headline(out);
        self.write_facts(out);
        if !self.problems.is_empty() {
            out.push_str(&problems_section(self.problems));
        }
    }

    /// The headline is green only if all is well.
    fn write_headline(&self, out: &mut String) {
        out.push_str("<p>");
        match self.problems.len() {
            0 => {}
            1 => out.push_str("<b class=r>1 problem</b> · "),
            count => write!(out, "<b class=r>{count} problems</b> · "),
        }

        if let Some(reason) = self.not_ready {
            out.push_str("<b class=a>not ready</b> – ");
            escape(out, reason, REASON_COLUMNS);
        } else if self.is_full {
            out.push_str("<b class=a>full</b> – this pod lacks what others have");
        } else if self.problems.is_empty() {
            out.push_str("<b class=g>ready</b>");
        } else {
            out.push_str("ready");
        }
        out.push_str("</p>\n");
    }

    fn write_facts(&self, out: &mut String) {
        let facts = [
            ("Node", format!("{:08x}", self.node)),
            ("Up for", readable_duration(self.uptime_ms)),
            ("Keys", self.keys.to_string()),
            ("Stored", readable_size(self.bytes)),
            ("Limit", readable_size(self.max_bytes)),
            ("Cluster", self.cluster.to_owned()),
            ("Version", self.version.to_owned()),
        ];

        out.push_str("<dl>");
        for (name, fact) in facts {
            write!(out, "<div><dt>{name}</dt><dd>");
            escape(out, &fact, NAME_COLUMNS);
            out.push_str("</dd></div>");
        }
        out.push_str("</dl>\n");
    }
}

fn problems_section(problems: &[Problem]) -> String {
    let mut section = "<h2><a href=problems>Problems</a></h2>\n".to_owned();
    for problem in problems {
        let mut details = " – ".to_owned();
        escape(&mut details, &problem.seen, OBSERVATION_COLUMNS);
        write!(details, "; {}", problem.kind.remedy());

        if section.len() + details.len() > MAX_PROBLEM_DETAILS_BYTES {
            details.clear();
        }
        writeln!(section, "<p><b class=r>{}</b>{details}</p>", problem.kind.name());
    }
    section
}

/// A node as HTML: the name of its pod if that is known, and otherwise its id.
pub fn pod_name_or_id(node: u32, names: &PodNames) -> String {
    match names.get(node) {
        Some(name) => format!("<span>{name}</span>"),
        None => format!("{node:08x}"),
    }
}

/// The section about the members, as HTML.
pub fn members_section(members: &Members<SocketAddr>, names: &PodNames, uptime_ms: u64) -> String {
    let rows: Vec<MemberRow<'_>> = members
        .all()
        .iter()
        .map(|member| MemberRow { member, process: member.process.as_deref() })
        .collect();
    if rows.is_empty() {
        return "<p>No other pod is listed in DNS.</p>\n".to_owned();
    }

    let agreeing = rows.iter().filter(|row| row.agrees());
    let others = rows.iter().filter(|row| !row.agrees());
    let agreeing_count = agreeing.clone().count();
    let mut out = format!("<p>{agreeing_count} of {} agree with this node.</p>\n", rows.len());

    write!(out, "<table>{COLUMN_TITLES}");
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

struct MemberRow<'a> {
    member: &'a Member<SocketAddr>,
    /// The sidecar that last answered at the member's address.
    process: Option<&'a Process>,
}

impl MemberRow<'_> {
    /// Whether the last exchange found both maps equal.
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
