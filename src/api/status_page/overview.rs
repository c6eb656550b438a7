//! The top of the status page: this pod's name, state, main figures and problems.

use super::text::{NAME_COLUMNS, escape, write_facts};
use crate::api::problems::{Problem, ProblemKind};
use crate::text::encoding::Sink;
use crate::text::units::{readable_duration, readable_size};

/// The longest reason for not being ready, and observation of a problem, that are shown.
const REASON_COLUMNS: usize = 100;
const OBSERVATION_COLUMNS: usize = 200;

/// Problems are explained until their section has this size. Any further ones are only named.
const MAX_PROBLEM_DETAILS_BYTES: usize = 2 * 1024;

pub struct Overview<'a> {
    /// The name of this pod; empty if it is unknown.
    pub pod: &'a str,
    pub node: u32,
    pub cluster: &'a str,
    pub version: &'a str,
    pub uptime_ms: u64,
    /// Why the pod is not ready; `None` if it is ready.
    pub not_ready: Option<&'a str>,
    /// Whether the store has had no room for entries that other pods hold.
    pub is_full: bool,
    pub problems: &'a [Problem],
    /// The number of keys in the store.
    pub keys: usize,
    /// The size of the store, and its limit.
    pub bytes: u64,
    pub max_bytes: u64,
    pub tombstone_bytes: u64,
    /// The account of the map's room, if the map is nearly full.
    pub room: Option<&'a str>,
}

impl Overview<'_> {
    pub(super) fn write_title(&self, out: &mut String) {
        let title = if self.pod.is_empty() { "gossip-sidecar" } else { self.pod };
        escape(out, title, NAME_COLUMNS);
    }

    /// Appends the name and the state, which is green only if all is well.
    pub(super) fn write_header(&self, out: &mut String) {
        out.push_str("<header><h1>");
        self.write_title(out);
        out.push_str("</h1>\n<p>");

        match self.problems.len() {
            0 => {}
            1 => out.push_str("<b class=r>1 problem</b> · "),
            count => write!(out, "<b class=r>{count} problems</b> · "),
        }

        if let Some(reason) = self.not_ready {
            out.push_str("<b class=a>not ready</b> – ");
            escape(out, reason, REASON_COLUMNS);
        } else if self.is_full {
            out.push_str("<b class=a>full</b> – this pod lacks writes that other pods have");
        } else if self.nearly_full().is_some() {
            out.push_str("<b class=a>ready, nearly full</b>");
        } else if self.problems.is_empty() {
            out.push_str("<b class=g>ready</b>");
        } else {
            out.push_str("ready");
        }
        out.push_str("</p></header>\n");
    }

    pub(super) fn write_facts(&self, out: &mut String) {
        let facts = [
            ("Id", format!("{:08x}", self.node)),
            ("Up for", readable_duration(self.uptime_ms)),
            ("Keys", self.keys.to_string()),
            ("Stored", readable_size(self.bytes)),
            ("In tombstones", readable_size(self.tombstone_bytes)),
            ("Limit", readable_size(self.max_bytes)),
            ("Group", self.cluster.to_owned()),
            ("Version", self.version.to_owned()),
        ];
        write_facts(out, &facts);
    }

    /// The account of the map's room, unless the problem `full` has it already.
    fn nearly_full(&self) -> Option<&str> {
        self.room.filter(|_| self.problems.iter().all(|problem| problem.kind != ProblemKind::Full))
    }

    pub(super) fn write_room(&self, out: &mut String) {
        if let Some(account) = self.nearly_full() {
            writeln!(out, "<p><b class=a>nearly full</b> – {account}</p>");
        }
    }

    pub(super) fn write_problems(&self, out: &mut String) {
        if self.problems.is_empty() {
            return;
        }

        let max_len = out.len() + MAX_PROBLEM_DETAILS_BYTES;
        out.push_str("<h2><a href=problems>Problems</a></h2>\n");
        for problem in self.problems {
            write!(out, "<p><b class=r>{}</b>", problem.kind.name());
            if out.len() < max_len {
                out.push_str(" – ");
                escape(out, &problem.seen, OBSERVATION_COLUMNS);
                write!(out, "; {}", problem.remedy);
            }
            out.push_str("</p>\n");
        }
    }
}
