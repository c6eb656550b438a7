//! Gathers what the status page at `/` shows. `api::status_page` turns that into HTML.

use crate::api::status_page::{LatestWrites, MAX_LATEST, Overview, members_section, render};
use crate::config::VERSION;
use crate::node::problems::problems;
use crate::node::state::{Node, wall_ms};
use crate::sys::sync::lock;

/// Finding the latest writes may take many calls, each of which is one short step and returns `None`.
pub fn try_status_page(node: &Node) -> Option<String> {
    let latest_writes = latest_writes(node)?;
    let uptime_ms = node.uptime_ms();
    let problems = problems(node).current;

    let names = node.pod_names().clone();
    let member_rows = members_section(&node.members(), &names, uptime_ms);

    let store = node.store();
    let overview = Overview {
        pod: node.config.pod_name.as_deref().unwrap_or_default(),
        node: store.node(),
        names: &names,
        cluster: &node.config.cluster,
        version: VERSION,
        uptime_ms,
        not_ready: node.not_ready_reason(),
        is_full: store.is_full(),
        problems: &problems,
        keys: store.live(),
        bytes: store.bytes(),
        max_bytes: node.config.max_store_bytes,
        now_ms: store.cluster_time_ms(wall_ms()),
    };
    drop(store);

    let delays = *lock(&node.metrics.propagation_delays);
    Some(render(&overview, &member_rows, &delays, &latest_writes))
}

fn latest_writes(node: &Node) -> Option<LatestWrites> {
    // Keys from a snapshot are not shown yet, since peers may have deleted them.
    if node.lifecycle().hides_restored_keys() {
        return Some(LatestWrites::default());
    }

    let mut store = node.try_purged_store()?;
    store.find_newest(MAX_LATEST).then(|| LatestWrites::of(&store, wall_ms()))
}
