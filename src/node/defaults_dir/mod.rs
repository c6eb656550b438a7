//! Loads `DEFAULTS_DIR`: each file's relative path is a key, and its content is the default value.
//!
//! The directory is usually a mounted ConfigMap, which the kubelet updates by swapping the symbolic
//! link `..data`. The swap can happen in the middle of a scan, so a change is applied only once two
//! scans have given the same result.

mod scan;

use super::state::{Node, wall_time};
use scan::DirScan;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The pause between the two scans that confirm a change.
const CONFIRMATION_PAUSE: Duration = Duration::from_millis(100);

/// The most warnings that are logged for one scan.
const MAX_WARNINGS: usize = 20;

/// An unreadable directory is reported again after this many reloads: once a minute when idle.
const RELOADS_PER_REMINDER: u64 = 6;

#[derive(Clone, Default)]
pub struct DefaultsDir {
    path: PathBuf,
    /// The findings of the scan that was last applied to the store. `None` until there is one.
    applied: Option<Findings>,
    failures_in_a_row: u64,
}

/// Enough of a scan to tell whether another scan has found the same.
#[derive(Clone, PartialEq)]
struct Findings {
    digest: u64,
    warnings: Vec<String>,
}

impl DefaultsDir {
    /// Reads the defaults into the node's store for the first time.
    pub fn load(node: &Node, path: &Path) -> Self {
        let mut dir = Self { path: path.to_owned(), ..Self::default() };
        dir.reload(node);
        dir
    }

    /// Brings the node's defaults up to date. Returns whether the files have changed.
    pub fn reload(&mut self, node: &Node) -> bool {
        let result = self.try_reload(node);
        node.defaults_unreadable.store(result.is_err(), Relaxed);

        match result {
            Ok(has_changed) => {
                self.failures_in_a_row = 0;
                has_changed
            }
            Err(error) => {
                if self.failures_in_a_row.is_multiple_of(RELOADS_PER_REMINDER) {
                    log::warn!("DEFAULTS_DIR: {} cannot be read: {error}", self.path.display());
                }
                self.failures_in_a_row += 1;
                false
            }
        }
    }

    /// Returns whether the files have changed.
    fn try_reload(&mut self, node: &Node) -> io::Result<bool> {
        let mut scan = DirScan::run(&self.path, &node.config)?;
        let findings = Findings::take_from(&mut scan);
        if self.applied.as_ref() == Some(&findings) {
            return Ok(false);
        }

        let is_first_load = self.applied.is_none();
        if !is_first_load {
            // The memory budget has room for the defaults in use and for one scan, not two.
            drop(scan);
            std::thread::sleep(CONFIRMATION_PAUSE);

            scan = DirScan::run(&self.path, &node.config)?;
            let is_still_changing = Findings::take_from(&mut scan) != findings;
            if is_still_changing {
                // Nothing is applied yet. The next reload tries again.
                return Ok(true);
            }
        }

        self.apply(node, scan, findings);
        Ok(true)
    }

    fn apply(&mut self, node: &Node, scan: DirScan<'_>, findings: Findings) {
        let Findings { digest, warnings } = &findings;
        for warning in warnings.iter().take(MAX_WARNINGS) {
            log::warn!("DEFAULTS_DIR: {warning}");
        }
        if warnings.len() > MAX_WARNINGS {
            log::warn!("DEFAULTS_DIR: {} more warnings", warnings.len() - MAX_WARNINGS);
        }

        let count = scan.defaults.count();
        log::info!("{count} defaults from {}, digest {digest:016x}", self.path.display());

        // The binding delays freeing the old defaults until the store is unlocked.
        let _old_defaults = node.store().set_defaults(scan.defaults, wall_time());
        self.applied = Some(findings);
    }
}

impl Findings {
    fn take_from(scan: &mut DirScan<'_>) -> Self {
        Self { digest: scan.defaults.digest(), warnings: std::mem::take(&mut scan.warnings) }
    }
}
