//! Restores the map from the snapshot files when the node starts, and logs what was found.

use super::folder::Folder;
use crate::core::disk::{CURRENT, Rejection, Sources, restore};
use crate::node::metrics::Counter;
use crate::node::state::{Node, empty_store, wall_ms};
use crate::sys::sync::lock;

/// Reads the files into the node's store, which from then on tracks its unsaved changes. Returns
/// which files were read, and which were rejected.
pub fn load_into_store(node: &Node, folder: &mut Folder) -> Sources {
    let now_ms = wall_ms();
    let new_store = || {
        let mut store = empty_store(&node.config, node.store().node());
        store.note_time(now_ms, node.uptime_ms());
        store
    };
    let (restored, sources) = restore(folder, &node.config.cluster, &new_store, now_ms);

    for (name, rejection) in &sources.rejected {
        if *name == CURRENT {
            // The caller logs this rejection, once it knows whether the file could be set aside.
            node.metrics.count(Counter::SnapshotsRejected);
        } else {
            log::warn!("{}", describe_rejection(folder, name, rejection));
        }
    }

    if let Some(restored) = restored {
        let keys = restored.store.live();
        let paths: Vec<String> =
            sources.names().map(|name| folder.path(name).display().to_string()).collect();
        log::info!("restored {keys} keys from the snapshot {}", paths.join(" and "));

        node.store().adopt(restored.store);
        *lock(&node.recovery) = restored.recovery;
    } else if sources.rejected.is_empty() {
        log::info!("no snapshot at {} yet", folder.path(CURRENT).display());
    }

    node.store().unsaved.track();
    sources
}

pub fn describe_rejection(folder: &Folder, name: &str, rejection: &Rejection) -> String {
    format!("cannot use the snapshot {}: {rejection}", folder.path(name).display())
}
