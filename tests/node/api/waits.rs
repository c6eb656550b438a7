//! Whatever a client waits for ends without the help of a timer.

use super::blocking_query;
use crate::support::{Cluster, Node};

/// Every period and time-out that a user can set. A wait that needs one of them fails the test.
const NO_TIMERS: [(&str, &str); 5] = [
    ("SYNC_INTERVAL", "1h"),
    ("SNAPSHOT_INTERVAL", "1h"),
    ("READY_TIMEOUT", "1h"),
    ("DRAIN_TIMEOUT", "1h"),
    ("DNS_CACHE_TIME", "1h"),
];

const CLIENTS: usize = 8;
const WRITES_PER_CLIENT: usize = 50;

/// Several clients write at once, and each waits for its replicas before it writes again.
fn write_with_replicas(node: &Node, prefix: &str) {
    let write = |client_number: usize| {
        let mut client = node.client();
        let replicas = ["1", "2", "all"][client_number % 3];
        for index in 0..WRITES_PER_CLIENT {
            let key = format!("{prefix}/{client_number}/{index}");
            let response = client.put(&format!("/map/{key}?replicas={replicas}&wait=60s"), b"v");
            assert_eq!(response.status, 201, "{response:?}");
        }
    };

    std::thread::scope(|scope| {
        for client_number in 0..CLIENTS {
            scope.spawn(move || write(client_number));
        }
    });
}

#[test]
fn readiness_replicas_blocking_queries_and_drains_need_no_timer() {
    let Cluster { mut nodes } = Cluster::start(4, &NO_TIMERS);

    let mut queries = Vec::new();
    for node in &nodes {
        for client_number in 0..CLIENTS {
            let target = format!("/map/first/{client_number}/0?wait=60s");
            queries.push(blocking_query(node, &target, None));
        }
    }
    write_with_replicas(&nodes[0], "first");
    for query in &mut queries {
        assert_eq!(query.response().body, b"v");
    }

    nodes[3].kill();
    nodes[3].start_again(&[]);
    nodes[3].wait_until_ready();
    write_with_replicas(&nodes[3], "second");

    for node in &nodes[2..] {
        node.signal("TERM");
    }
    for node in &mut nodes[2..] {
        assert!(node.wait_for_end().success());
        node.wait_for_log("exiting: peers have everything");
    }
    for node in &nodes[..2] {
        assert_eq!(node.count("keys"), (2 * CLIENTS * WRITES_PER_CLIENT) as u64);
    }
}
