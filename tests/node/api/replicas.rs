//! `replicas=N`: writes that are acknowledged only when N other nodes have confirmed them.

use crate::support::{Cluster, FORM, Node, assert_refused, eventually, same};
use std::time::{Duration, Instant};

#[test]
fn a_write_with_replicas_is_acknowledged_once_that_many_others_have_it() {
    // An interval so long that the timer does not spread the writes.
    let mut cluster = Cluster::start(4, &[("SYNC_INTERVAL", "1h")]);
    for wanted in 1..=3 {
        let target = format!("/map?k=key{wanted}&replicas={wanted}&wait=60s");
        assert_eq!(cluster.nodes[0].request("PUT", &target, b"v").status, 201);

        let key = format!("key{wanted}");
        let others = cluster.nodes[1..].iter().filter(|node| node.get(&key).is_some()).count();
        assert!(others >= wanted, "{others} of {wanted}");
    }

    // The same holds for a large body, a form, and a deletion.
    let writer = &cluster.nodes[0];
    let others = &cluster.nodes[1..];
    assert_eq!(writer.request("PUT", "/map/key1?replicas=3", &[b'x'; 5000]).status, 204);
    for node in others {
        assert_eq!(node.get("key1").map(|value| value.len()), Some(5000));
    }

    let posted = writer.client().request("POST", "/map?replicas=3", &FORM, b"a=1&b=2");
    assert_eq!(posted.status, 204);
    assert!(others.iter().all(|node| node.read("b") == "2"));

    assert_eq!(writer.request("DELETE", "/map/b?replicas=3", &[]).status, 204);
    assert!(others.iter().all(|node| node.get("b").is_none()));

    cluster.nodes[3].kill();
    let began = Instant::now();
    let response = cluster.nodes[0].request("PUT", "/map?k=late&replicas=3&wait=2s", b"v");
    assert_refused(&response, 504);
    assert!(response.text().starts_with("2 of 3 "), "{response:?}");
    assert!(began.elapsed() >= Duration::from_secs(2));
    assert_eq!(cluster.nodes[0].read("late"), "v", "the value is written all the same");

    for query in ["replicas=0", "replicas=1001", "replicas=x", "wait=1s", "replicas=1&wait=61s"] {
        let response = cluster.nodes[0].request("PUT", &format!("/map?k=x&{query}"), b"v");
        assert_refused(&response, 422);
    }
}

#[test]
fn a_node_that_drains_does_not_count_as_a_replica() {
    // The second node keeps draining, since the first is a guest and leaves it with the last copy.
    let addresses = Cluster::addresses(2);
    let pod_ip = addresses.list_of(&[1]);
    let pod = addresses.start(1, &[("MY_POD_IP", &pod_ip), ("DRAIN_TIMEOUT", "1h")]);
    let nodes = [addresses.start(0, &[("GUEST", "true")]), pod];
    nodes.iter().for_each(Node::wait_until_ready);
    assert_eq!(nodes[0].request("PUT", "/map?k=before&replicas=1", b"v").status, 201);

    nodes[1].signal("TERM");
    eventually("the second node is draining", || same(nodes[1].is_ready(), false));

    let response = nodes[0].request("PUT", "/map?k=late&replicas=1&wait=2s", b"v");
    assert_refused(&response, 504);
    assert!(response.text().starts_with("0 of 1 "), "{response:?}");
    nodes[1].wait_for("late", "v");
}

#[test]
fn a_killed_replica_and_the_process_that_replaces_it_are_one_replica() {
    let addresses = Cluster::addresses(3);
    let settings = [("READY_TIMEOUT", "0s"), ("SYNC_INTERVAL", "100ms")];
    for replacement_index in [2, 1] {
        let writer = addresses.start(0, &settings);
        let mut killed = addresses.start(1, &settings);

        // The third node responds once, so that the writer retries its address after a second.
        let mut third = addresses.start(2, &settings);
        let both = writer.request("PUT", "/map?k=before&replicas=2&wait=60s", b"v");
        assert_eq!(both.status, 201);
        third.kill();

        let response = std::thread::scope(|scope| {
            let written =
                scope.spawn(|| writer.request("PUT", "/map?k=key&replicas=2&wait=4s", b"v"));
            killed.wait_for("key", "v");
            killed.kill();
            let _replacement = addresses.start(replacement_index, &settings);
            written.join().expect("there is a response")
        });

        assert_refused(&response, 504);
        assert!(response.text().starts_with("1 of 2 "), "{response:?}");
    }
}

#[test]
fn a_write_for_all_waits_for_every_listed_node_and_names_who_lacks_it() {
    let mut cluster = Cluster::start(3, &[("SYNC_INTERVAL", "1h")]);
    let response = cluster.nodes[0].request("PUT", "/map?k=key&replicas=all&wait=60s", b"v");
    assert_eq!(response.status, 201);
    assert!(cluster.nodes[1..].iter().all(|node| node.read("key") == "v"));

    cluster.nodes[2].kill();
    let late = cluster.nodes[0].request("PUT", "/map?k=late&replicas=all&wait=2s", b"v");
    assert_refused(&late, 504);
    let dead_peer = cluster.nodes[2].peer;
    let missing = format!(
        "1 of 2 other pods have confirmed the write so far; no confirmation from {dead_peer};"
    );
    assert!(late.text().starts_with(&missing), "{late:?}");
    assert_eq!(cluster.nodes[0].read("late"), "v", "the value is written all the same");
}

#[test]
fn a_write_for_all_succeeds_on_a_lone_node_only_once_dns_has_answered() {
    let alone = Node::alone(&[]);
    assert_eq!(alone.request("PUT", "/map?k=key&replicas=all", b"v").status, 201);

    let unknown = Node::alone(&[("SERVICE_DNS_NAME", "no-such-name.invalid")]);
    let response = unknown.request("PUT", "/map?k=key&replicas=all&wait=100ms", b"v");
    assert_refused(&response, 504);
    assert!(response.text().starts_with("no other pod is known so far;"), "{response:?}");
}

#[test]
fn a_write_for_the_ready_nodes_does_without_a_dead_one_only_if_that_is_not_listed_as_ready() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.nodes[2].kill();
    let write = |node: &Node, wait| {
        node.request("PUT", &format!("/map?k=key&replicas=ready&wait={wait}"), b"v")
    };

    let late = write(&cluster.nodes[0], "1s");
    assert_refused(&late, 504);
    assert!(
        late.text().contains(&format!("no confirmation from {};", cluster.nodes[2].peer)),
        "{late:?}"
    );

    let all: Vec<String> = cluster.nodes.iter().map(|node| node.peer.to_string()).collect();
    let (listed, ready) = (all.join(","), all[..2].join(","));
    cluster.nodes[0].kill();
    cluster.nodes[0].start_again(&[("SERVICE_DNS_NAME", &listed), ("READY_DNS_NAME", &ready)]);
    assert!(write(&cluster.nodes[0], "60s").status < 300);

    // A node that reaches nobody has waited for any peer, ready or not.
    cluster.nodes[..2].iter_mut().for_each(|node| node.kill());
    cluster.nodes[0].start_again(&[
        ("SERVICE_DNS_NAME", &listed),
        ("READY_DNS_NAME", &all[0]),
        ("DNS_CACHE_TIME", "10m"),
    ]);
    let late = write(&cluster.nodes[0], "1s");
    assert_refused(&late, 504);
    assert!(all[1..].iter().all(|peer| late.text().contains(peer)), "{late:?}");
}

#[test]
fn writes_for_more_nodes_than_get_pushes_directly_open_no_connection() {
    let cluster = Cluster::start(20, &[]);
    let writer = &cluster.nodes[0];

    // The first writes open the connections, and a busy machine can make one time out.
    eventually("three writes in a row find all connections open", || {
        let opened_before = writer.count("nConnectionsOpened");
        for _ in 0..3 {
            assert!(writer.request("PUT", "/map/key?replicas=19&wait=60s", b"v").status < 300);
        }
        same(writer.count("nConnectionsOpened"), opened_before)
    });
}
