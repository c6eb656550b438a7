//! The values that `/stats` and `/metrics` read from the node's state each time they are asked.

use crate::core::store::ceiling;
use crate::node::state::Node;
use crate::sys::logger::{LOST_LINES, PANICS};
use std::sync::atomic::Ordering::Relaxed;

#[derive(Clone, Copy)]
pub struct Gauge {
    /// The name in `/stats`.
    pub stat: &'static str,
    /// The name in `/metrics`, without the common prefix. A name that ends in `_total` is a counter
    /// to Prometheus. Such a counter is among the gauges because it is kept outside `Metrics`.
    pub series: &'static str,
    pub help: &'static str,
    pub value: u64,
}

/// All gauges, in the order in which they are reported.
pub fn gauges(node: &Node) -> Vec<Gauge> {
    let groups: [&[Gauge]; 6] = [
        &store_gauges(node),
        &client_gauges(node),
        &peer_gauges(node),
        &blocked_request_gauges(node),
        &peer_connection_gauges(node),
        &process_gauges(node),
    ];
    groups.concat()
}

fn store_gauges(node: &Node) -> [Gauge; 12] {
    let store = node.store();
    let keys = store.live();
    let tombstones = store.tombstones();
    let tombstone_bytes = store.totals().tombstone_bytes;
    let entries_visited = store.entries_visited();
    let store_bytes = store.bytes();
    let is_full = store.is_full();
    let defaults = store.defaults().count();
    let unsaved_s = store.unsaved.overdue_ms() / 1000;
    drop(store);

    [
        Gauge { stat: "keys", series: "keys", help: "keys that have a value", value: keys as u64 },
        Gauge {
            stat: "tombstones",
            series: "tombstones",
            help: "deleted keys that are still remembered (TOMBSTONE_TTL)",
            value: tombstones as u64,
        },
        Gauge {
            stat: "tombstoneBytes",
            series: "tombstone_bytes",
            help: "the part of the map's size that deleted keys take",
            value: tombstone_bytes,
        },
        Gauge {
            stat: "nEntriesVisited",
            series: "entries_visited_total",
            help: "map entries read to serve lists, prefixes, feeds and the status page, and to \
                   keep the keys sorted",
            value: entries_visited,
        },
        Gauge {
            stat: "storeBytes",
            series: "store_bytes",
            help: "size of the map in bytes, as MAX_STORE_BYTES counts it",
            value: store_bytes,
        },
        Gauge {
            stat: "maxStoreBytes",
            series: "store_max_bytes",
            help: "size limit of the map in bytes (MAX_STORE_BYTES); a client's write that would \
                   exceed it gets 507",
            value: node.config.max_store_bytes,
        },
        Gauge {
            stat: "storeBytesCeiling",
            series: "store_ceiling_bytes",
            help: "size in bytes up to which the map takes records from peers: 1.25 times \
                   MAX_STORE_BYTES",
            value: ceiling(node.config.max_store_bytes),
        },
        Gauge {
            stat: "maxValueBytes",
            series: "value_max_bytes",
            help: "size limit of a value or form in bytes (MAX_VALUE_BYTES); a longer one gets 413",
            value: node.config.max_value_bytes as u64,
        },
        Gauge {
            stat: "full",
            series: "full",
            help: "1 if this pod has refused a peer's record for lack of room; 0 again once an \
                   exchange shows that nothing is missing",
            value: u64::from(is_full),
        },
        Gauge {
            stat: "unsavedSecs",
            series: "unsaved_seconds",
            help: "seconds for which the oldest change has been due that is not in SNAPSHOT_FILE \
                   yet; 0 if there is none",
            value: unsaved_s,
        },
        Gauge {
            stat: "defaults",
            series: "defaults",
            help: "keys that have a default value from DEFAULTS_DIR",
            value: defaults as u64,
        },
        Gauge {
            stat: "defaultsUnreadable",
            series: "defaults_unreadable",
            help: "1 while DEFAULTS_DIR is missing or cannot be read",
            value: u64::from(node.defaults_unreadable.load(Relaxed)),
        },
    ]
}

fn client_gauges(node: &Node) -> [Gauge; 6] {
    let memory = &node.memory;

    [
        Gauge {
            stat: "connections",
            series: "connections",
            help: "open client connections, not counting those that wait because the limit is \
                   reached",
            value: memory.connections.admitted_count() as u64,
        },
        Gauge {
            stat: "maxConnections",
            series: "connections_max",
            help: "limit on client connections: MAX_CONNECTIONS, or what memory and file \
                   descriptors allow",
            value: memory.connections.limit() as u64,
        },
        Gauge {
            stat: "bodyBytes",
            series: "body_bytes",
            help: "bytes held for the bodies and long headers of requests in progress",
            value: memory.requests.used_bytes() as u64,
        },
        Gauge {
            stat: "maxBodyBytes",
            series: "body_max_bytes",
            help: "limit on the bytes held for all requests together",
            value: memory.budget.body_bytes,
        },
        Gauge {
            stat: "responseBytes",
            series: "response_bytes",
            help: "bytes held for the bodies of responses that are being sent",
            value: memory.responses.used_bytes() as u64,
        },
        Gauge {
            stat: "maxResponseBytes",
            series: "response_max_bytes",
            help: "limit on the bytes held for all responses together",
            value: memory.budget.response_bytes,
        },
    ]
}

fn peer_gauges(node: &Node) -> [Gauge; 4] {
    let state = node.state();
    let members = &state.members;
    let listed = members.listed().count();
    let processes = members.listed().filter_map(|member| member.process.as_ref());
    let agreeing = processes.filter(|process| process.agreed).count();
    let failing = members.listed().filter(|member| member.is_failing()).count();
    let refusing = members.listed().filter(|member| member.refused_at_ms.is_some()).count();
    drop(state);

    [
        Gauge {
            stat: "peers",
            series: "peers",
            help: "other pods that the latest DNS answer lists",
            value: listed as u64,
        },
        Gauge {
            stat: "peersAgreeing",
            series: "peers_agreeing",
            help: "peers in DNS that had the same map as this pod in their last exchange",
            value: agreeing as u64,
        },
        Gauge {
            stat: "peersFailing",
            series: "peers_failing",
            help: "peers in DNS with which this pod's last attempt at an exchange failed",
            value: failing as u64,
        },
        Gauge {
            stat: "peersRefusing",
            series: "peers_refusing",
            help: "peers in DNS that use another protocol or key, which keeps a new pod from \
                   becoming ready",
            value: refusing as u64,
        },
    ]
}

fn blocked_request_gauges(node: &Node) -> [Gauge; 4] {
    let memory = &node.memory;
    let feeds = memory.feed_count();

    [
        Gauge {
            stat: "blockedRequests",
            series: "blocked_requests",
            help: "requests that are waiting: blocking queries, and writes that wait for replicas",
            value: memory.blocked_request_count() as u64,
        },
        Gauge {
            stat: "maxBlockedRequests",
            series: "blocked_requests_max",
            help: "limit on blocked requests and feeds together",
            value: memory.max_blocked() as u64,
        },
        Gauge {
            stat: "feeds",
            series: "feeds",
            help: "open feeds of changes",
            value: feeds as u64,
        },
        Gauge {
            stat: "maxFeeds",
            series: "feeds_max",
            help: "limit on open feeds",
            value: memory.max_feeds() as u64,
        },
    ]
}

fn peer_connection_gauges(node: &Node) -> [Gauge; 2] {
    [
        Gauge {
            stat: "keptConnections",
            series: "peer_connections_kept",
            help: "idle connections that this pod keeps open to peers, for new writes and the next \
                   exchange",
            value: node.kept_connections.load(Relaxed) as u64,
        },
        Gauge {
            stat: "acceptedConnections",
            series: "peer_connections_accepted",
            help: "open connections from peers to this pod",
            value: node.accepted_connections.load(Relaxed) as u64,
        },
    ]
}

fn process_gauges(node: &Node) -> [Gauge; 4] {
    [
        Gauge {
            stat: "ready",
            series: "ready",
            help: "1 while this pod is ready, 0 while it is starting or stopping",
            value: u64::from(node.not_ready_reason().is_none()),
        },
        Gauge {
            stat: "upSecs",
            series: "up_seconds",
            help: "seconds since the sidecar started",
            value: node.uptime().as_secs(),
        },
        Gauge {
            stat: "panics",
            series: "panics_total",
            help: "panics that the sidecar caught and survived; each one is a bug",
            value: PANICS.load(Relaxed),
        },
        Gauge {
            stat: "logLinesLost",
            series: "log_lines_lost_total",
            help: "log lines dropped because standard error was read too slowly",
            value: LOST_LINES.load(Relaxed),
        },
    ]
}
