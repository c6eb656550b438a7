//! Reports the results of loading and saving snapshots: in the log, the metrics and `/problems`.
//!
//! The log line is written last, so that whoever sees a problem in the log also finds it in
//! `/problems`.

use super::folder::SnapshotFolder;
use crate::api::problems::ProblemKind;
use crate::core::disk::{CURRENT, FoundFiles, Notice, Rejection, SaveReason, Saver};
use crate::node::metrics::Counter;
use crate::node::state::Node;
use crate::sys::limiter::Limiter;
use crate::text::units::readable_size;
use std::io;

const WARNINGS_A_MINUTE: u32 = 1;

/// The expiry of an incident that stays a problem unless it is withdrawn.
pub const NEVER_MS: u64 = u64::MAX;

pub struct Reporter<'a> {
    node: &'a Node,
    folder: SnapshotFolder,
    /// The name of the files that this pod writes, or has written last.
    own_name: &'static str,
    failures: Limiter,
    merges: Limiter,
    /// The latest damage. It stays a problem until a restart, since keys may be lost for good.
    damage: Option<String>,
    /// The saver's faults when they were last reported.
    faults: Vec<String>,
}

impl<'a> Reporter<'a> {
    pub fn new(node: &'a Node, folder: SnapshotFolder) -> Self {
        Self {
            node,
            folder,
            own_name: CURRENT,
            failures: Limiter::new(WARNINGS_A_MINUTE),
            merges: Limiter::new(WARNINGS_A_MINUTE),
            damage: None,
            faults: Vec::new(),
        }
    }

    pub fn report_lack_of_memory(&self, name: &str) {
        let limit = readable_size(self.node.memory.limit_bytes().unwrap_or_default());
        let message = format!(
            "not ready, since the snapshot {} does not fit into the memory limit of {limit}; the \
             file stays as it is",
            self.path(name)
        );

        self.node.incidents.note(ProblemKind::MemoryLimit, message.clone(), NEVER_MS);
        log::warn!("{message}; raise that limit");
    }

    /// Reports what the start has found.
    pub fn report_found(&mut self, found: &FoundFiles) {
        if found.has_damage_marker {
            let path = self.path(".rejected");
            self.report_damage(format!("an earlier process has moved damaged files to {path}*"));
        }

        let mut has_faults = false;
        found.for_each_fault(|name, why| {
            has_faults = true;
            if name == CURRENT {
                self.node.metrics.count(Counter::SnapshotsRejected);
            }

            // The saver lists the other faults for as long as they last.
            if !why.is_worth_retrying() {
                self.report_damage(self.describe(name, why));
            } else if name != CURRENT && why.is_due_to_setting() {
                log::warn!("{}", self.describe(name, why));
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

    /// Reports what the saver has found and done since the last call.
    pub fn report_files(&mut self, saver: &mut Saver) {
        let faults: Vec<_> = saver.faults().map(|(name, why)| self.describe(name, why)).collect();

        let earlier = std::mem::replace(&mut self.faults, faults);
        self.update_problem();
        for fault in self.faults.iter().filter(|fault| !earlier.contains(fault)) {
            log::warn!("{fault}");
        }

        saver.take_notices().into_iter().for_each(|notice| self.report_notice(notice));
    }

    fn report_notice(&mut self, notice: Notice) {
        let current = self.path(CURRENT);
        match notice {
            Notice::Merged(name) => {
                self.node.note_map_changed();
                if let Some(suppressed_note) = self.merges.admit_line() {
                    let path = self.path(name);
                    log::info!("merged changes that this pod lacked from {path}{suppressed_note}");
                }
            }
            Notice::SetAside(name) => {
                let path = self.path(name);
                log::warn!("moved {current} to {path}; a pod tries to load it again at each start");
            }
            Notice::Rejected { name, to, why } => {
                let fault = self.describe(name, &why);
                self.report_damage(format!("{fault}; moved it to {}", self.path(&to)));
            }
            Notice::Claimed(name) => {
                self.own_name = name;
                if name != CURRENT {
                    let path = self.path(name);
                    log::warn!(
                        "this pod's writes do not reach {current}, so it saves the map to {path} \
                         for now"
                    );
                }
            }
            Notice::Displaced(name) => {
                self.own_name = CURRENT;
                let path = self.path(name);
                log::info!(
                    "another pod has taken over from {path}, and saves this pod's writes too"
                );
            }
            Notice::Discarded(name) => {
                log::warn!(
                    "removed {}, which belonged to another CLUSTER, since its file name is needed",
                    self.path(name)
                );
            }
            Notice::Absorbed(name) => {
                let path = self.path(name);
                log::info!("removed {path}: this pod has saved everything that was in the file");
            }
        }
    }

    fn report_damage(&mut self, message: String) {
        self.damage = Some(message.clone());
        self.update_problem();
        log::warn!("{message}");
    }

    fn update_problem(&self) {
        let causes: Vec<&str> =
            self.damage.iter().chain(&self.faults).map(String::as_str).collect();
        if causes.is_empty() {
            self.node.incidents.withdraw(ProblemKind::SnapshotSetAside);
        } else {
            self.node.incidents.note(ProblemKind::SnapshotSetAside, causes.join("; "), NEVER_MS);
        }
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

    pub fn report_failure(&self, error: &io::Error, reason: SaveReason) {
        let advice = self.folder.advice(error);
        let message =
            format!("cannot write the snapshot {}: {error}; {advice}", self.path(self.own_name));

        self.node.metrics.count(Counter::SnapshotsFailed);
        self.node.incidents.note(ProblemKind::SnapshotFailing, message.clone(), NEVER_MS);

        match self.failures.admit_line() {
            Some(suppressed_note) => log::warn!("{message}{suppressed_note}"),
            // No save follows the one at the exit, so its failure is never suppressed.
            None if reason == SaveReason::Exit => log::warn!("{message}"),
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
