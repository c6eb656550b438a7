//! The thread that reloads the files with encryption keys, tokens and defaults.
//!
//! One change to these files is often followed by more. So the thread polls often just after the
//! start and after a change. At other times it polls rarely, so that an idle node stays asleep.

use crate::node::{Counter, DefaultsDir, Node};
use crate::sys::threads::supervise;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The pause between two checks after the start or a change.
const ACTIVE_PAUSE: Duration = Duration::from_millis(500);

/// The pause between two checks once nothing has changed for this long.
const IDLE_PAUSE: Duration = Duration::from_secs(10);

/// Starts the thread, unless there are no files to reload.
pub fn start(node: &Arc<Node>, defaults: Option<DefaultsDir>) -> io::Result<()> {
    let has_secret_files = node.secrets.files().next().is_some();
    if !has_secret_files && defaults.is_none() {
        return Ok(());
    }

    let node = node.clone();
    supervise("reload", move || keep_reloading(&node, defaults.clone()))
}

fn keep_reloading(node: &Node, mut defaults: Option<DefaultsDir>) {
    let mut changed_at = Instant::now();
    loop {
        let is_idle = changed_at.elapsed() > IDLE_PAUSE;
        std::thread::sleep(if is_idle { IDLE_PAUSE } else { ACTIVE_PAUSE });

        let mut has_changed = false;
        if let Some(defaults) = &mut defaults {
            has_changed |= defaults.reload(node);
        }
        for file in node.secrets.files() {
            if file.reload() {
                has_changed = true;
                // Feeds and waiting requests check their tokens again.
                node.workers().wake_all_watchers();
            } else if file.is_invalid() {
                node.metrics.count(Counter::SecretFileFailures);
            }
        }

        if has_changed {
            changed_at = Instant::now();
        }
    }
}
