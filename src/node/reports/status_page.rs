//! Gathers what the status page at `/` shows. `api::status_page` turns that into HTML.

use crate::api::status_page::{
    LatestWrites, MAX_LATEST, Overview, Search, members_section, render, render_search,
};
use crate::config::VERSION;
use crate::node::problems::problems;
use crate::node::state::{Node, wall_ms};
use crate::sys::sync::lock;

/// Finding the latest writes may take many calls, each of which is one short step and returns `None`.
pub fn try_status_page(node: &Node) -> Option<String> {
    let latest_writes = latest_writes(node)?;
    let delays = *lock(&node.metrics.propagation_delays);

    Some(with_overview(node, &|overview| {
        let member_rows = members_section(&node.members(), overview.names, overview.uptime_ms);
        render(overview, &member_rows, &delays, &latest_writes)
    }))
}

/// Sorting the keys may take many calls, each of which is one short step and returns `None`.
pub fn try_search_page(node: &Node, prefix: &str, after: Option<&str>) -> Option<String> {
    let search = if node.may_lack_keys() {
        Search::while_starting(prefix)
    } else {
        Search::of(node.try_store_in_order()?.in_order(), prefix, after, wall_ms())
    };

    Some(with_overview(node, &|overview| render_search(overview, &search)))
}

/// No lock is held while `render` runs.
fn with_overview(node: &Node, render: &dyn Fn(&Overview<'_>) -> String) -> String {
    let problems = problems(node).current;
    let names = node.pod_names().clone();

    let store = node.store();
    let overview = Overview {
        pod: node.config.pod_name.as_deref().unwrap_or_default(),
        node: store.node(),
        names: &names,
        cluster: &node.config.cluster,
        version: VERSION,
        uptime_ms: node.uptime_ms(),
        not_ready: node.not_ready_reason(),
        is_full: store.is_full(),
        problems: &problems,
        keys: store.live(),
        bytes: store.bytes(),
        max_bytes: node.config.max_store_bytes,
        now_ms: store.cluster_time_ms(wall_ms()),
    };
    drop(store);

    render(&overview)
}

fn latest_writes(node: &Node) -> Option<LatestWrites> {
    // Keys from a snapshot are not shown yet, since peers may have deleted them.
    if node.lifecycle().hides_restored_keys() {
        return Some(LatestWrites::default());
    }

    // Nor are defaults, while peers may have values that hide them.
    let shows_defaults = !node.may_lack_keys();

    let mut store = node.try_purged_store()?;
    let mut latest = store.find_newest(MAX_LATEST).then(|| LatestWrites::of(&store, wall_ms()))?;
    if shows_defaults {
        latest.add_defaults(&store, wall_ms());
    }
    Some(latest)
}
