//! Tells people what happens on the volume: in the log, in the metrics and among the problems.
//!
//! The log comes last, so that whoever reads of a problem there also finds it in the list.

use super::folder::SnapshotFolder;
use crate::api::problems::ProblemKind;
use crate::core::disk::{CURRENT, FoundFiles, Notice, Occasion, Rejection};
use crate::node::metrics::Counter;
use crate::node::state::Node;
use crate::sys::limiter::Limiter;
use std::io;

const WARNINGS_A_MINUTE: u32 = 1;

/// The expiry of an incident that stays a problem unless it is withdrawn.
pub const NEVER_MS: u64 = u64::MAX;

pub struct Reporter<'a> {
    node: &'a Node,
    folder: SnapshotFolder,
    /// The name of the files that this pod writes, or has written last.
    own_name: &'static str,
    warnings: Limiter,
    set_aside: SetAside,
}

/// What the problem `snapshot_set_aside` is about.
#[derive(PartialEq, Eq)]
enum SetAside {
    Nothing,
    /// Files with this name have changes that may yet arrive from a peer, which ends the problem.
    Unmerged(String),
    /// Only a person can mend it.
    Unusable,
}

impl<'a> Reporter<'a> {
    pub fn new(node: &'a Node, folder: SnapshotFolder) -> Self {
        let warnings = Limiter::new(WARNINGS_A_MINUTE);
        Self { node, folder, own_name: CURRENT, warnings, set_aside: SetAside::Nothing }
    }

    /// Reports what the start has found.
    pub fn report_found(&mut self, found: &FoundFiles) {
        if found.has_untold_damage {
            let path = self.path(".rejected");
            self.complain(format!("an earlier process has moved damaged files to {path}*"));
        }

        let mut has_faults = false;
        found.for_each_fault(|name, why| {
            has_faults = true;
            if name == CURRENT {
                self.node.metrics.count(Counter::SnapshotsRejected);
            }

            // Whoever has changed these settings for good was told when the files were set aside.
            let is_by_setting = matches!(why, Rejection::OtherCluster | Rejection::TooLarge);
            if name != CURRENT && is_by_setting {
                log::warn!("{}", self.describe(name, why));
            } else {
                self.complain(self.describe(name, why));
            }
        });

        let paths: Vec<String> = found.names().map(|name| self.path(name)).collect();
        if !paths.is_empty() {
            let keys = self.node.store().live();
            log::info!("restored {keys} keys from the snapshot {}", paths.join(" and "));
        } else if !has_faults {
            log::info!("no snapshot at {} yet", self.path(CURRENT));
        }
    }

    pub fn report_notice(&mut self, notice: Notice) {
        match notice {
            Notice::Moved { name, to, why } => self.report_move(name, to, &why),
            Notice::Claimed(name) => {
                self.own_name = name;
                if name != CURRENT {
                    log::warn!(
                        "this pod's writes do not reach {}, so it saves the map to {} for now",
                        self.path(CURRENT),
                        self.path(name)
                    );
                }
            }
            Notice::Displaced(name) => {
                self.own_name = CURRENT;
                log::info!(
                    "another pod has taken over from {}, and saves for this one",
                    self.path(name)
                );
            }
            Notice::Discarded(name) => {
                log::warn!("removed {} of another CLUSTER, to free its name", self.path(name));
            }
            Notice::Absorbed(name) => {
                if self.set_aside == SetAside::Unmerged(name.to_owned()) {
                    self.set_aside = SetAside::Nothing;
                    self.node.incidents.withdraw(ProblemKind::SnapshotSetAside);
                }
                log::info!("removed {}: this pod has saved all that it held", self.path(name));
            }
        }
    }

    fn report_move(&mut self, name: &str, to: String, why: &Rejection) {
        let outlook =
            if why.is_worth_retrying() { ", where each start tries it again" } else { "" };
        let message =
            format!("{}; moved it to {}{outlook}", self.describe(name, why), self.path(&to));

        let may_end = matches!(why, Rejection::Unmerged) && self.set_aside == SetAside::Nothing;
        self.complain(message);
        if may_end {
            self.set_aside = SetAside::Unmerged(to);
        }
    }

    fn complain(&mut self, message: String) {
        self.set_aside = SetAside::Unusable;
        self.node.incidents.note(ProblemKind::SnapshotSetAside, message.clone(), NEVER_MS);
        log::warn!("{message}");
    }

    pub fn report_written(&self, is_requested: bool) {
        self.node.metrics.count(Counter::SnapshotsWritten);
        self.report_working();

        let level = if is_requested { log::Level::Info } else { log::Level::Debug };
        log::log!(level, "wrote the snapshot {}", self.path(self.own_name));
    }

    pub fn report_working(&self) {
        self.node.incidents.withdraw(ProblemKind::SnapshotFailing);
    }

    pub fn report_failure(&self, error: &io::Error, occasion: Occasion) {
        let advice = self.folder.advice(error);
        let message =
            format!("cannot write the snapshot {}: {error}; {advice}", self.path(self.own_name));

        self.node.metrics.count(Counter::SnapshotsFailed);
        self.node.incidents.note(ProblemKind::SnapshotFailing, message.clone(), NEVER_MS);

        match self.warnings.admit_line() {
            Some(suppressed_note) => log::warn!("{message}{suppressed_note}"),
            // No save follows the one at the exit, so its failure is never suppressed.
            None if occasion == Occasion::Exit => log::warn!("{message}"),
            None => {}
        }
    }

    fn describe(&self, name: &str, why: &Rejection) -> String {
        let path = self.path(name);
        match why {
            Rejection::DamagedJournal | Rejection::NewerJournal => {
                format!("cannot use the journal of the snapshot {path}: {why}")
            }
            _ => format!("cannot use the snapshot {path}: {why}"),
        }
    }

    pub fn path(&self, name: &str) -> String {
        self.folder.path(name).display().to_string()
    }
}
