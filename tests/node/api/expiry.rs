//! Values that are written with `ttl=`, a time to live, and expire on every node.

use crate::support::{Cluster, Node, assert_refused, eventually, same};
use std::time::{Duration, Instant};

#[test]
fn a_value_with_a_ttl_expires_on_all_nodes() {
    let cluster = Cluster::start(3, &[("SYNC_INTERVAL", "50ms")]);
    let [first, second, third] = &cluster.nodes[..] else { panic!("three nodes") };

    let began = Instant::now();
    assert_eq!(first.request("PUT", "/map?k=short&ttl=1500ms", b"v").status, 201);
    assert_eq!(first.request("PUT", "/map/long?ttl=1h", b"v").status, 201);
    let written = Instant::now();

    cluster.wait_for("long", "v");
    let response = third.client().get("/map?k=long");
    let ttl_ms = response.header("Ttl").and_then(|ttl| ttl.strip_suffix("ms")?.parse::<u64>().ok());
    let about_an_hour_ms = 3_000_000..=3_601_000;
    assert!(ttl_ms.is_some_and(|ms| about_an_hour_ms.contains(&ms)), "{response:?}");

    cluster.wait_for_agreement();
    for node in [second, third, first] {
        eventually("the value has expired", || {
            let asked_after = written.elapsed();
            let value = node.get("short");
            assert!(value.is_none() || asked_after.as_secs() < 4, "still there: {asked_after:?}");
            same(value, None)
        });
        assert!(began.elapsed() >= Duration::from_millis(1400), "the value expired too soon");
    }

    // Expiry changes no digest, so no exchange was needed.
    eventually("all nodes count only the other key", || {
        let (_, keys) = cluster.wait_for_agreement();
        same(keys, 1)
    });

    assert_eq!(first.put("short", "again").status, 201, "an expired key is new again");
    assert_eq!(first.client().get("/map?k=short").header("Ttl"), None, "the old TTL is gone");

    for ttl in ["0s", "0", "1", "soon", "-1s", "400days", ""] {
        let target = format!("/map?k=x&ttl={ttl}");
        assert_refused(&first.request("PUT", &target, b"v"), 422);
    }
    assert_refused(&first.request("PUT", "/map?k=x&ttl=1s&ttl=1s", b"v"), 422);
}

#[test]
fn put_and_delete_treat_an_expired_value_as_absent() {
    let node = Node::alone(&[]);
    assert_eq!(node.request("PUT", "/map/a?ttl=20ms", b"v").status, 201);
    eventually("the value has expired", || same(node.get("a"), None));

    assert_eq!(node.request("DELETE", "/map/a", &[]).status, 404);
    assert_eq!(node.request("PUT", "/map/a?ttl=1h", b"v").status, 201);
    assert_eq!(node.request("PUT", "/map/a?ttl=1h", b"v").status, 204);
}
