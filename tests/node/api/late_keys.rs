//! A DELETE with `replicas` of keys that other nodes have, and that have not reached this node.

use crate::support::{Client, Cluster, KIB, Node, assert_refused, eventually, request_bytes, same};

/// A node, and a replica that does not know of it and so tells it nothing unasked.
fn node_and_replica(settings: &[(&str, &str)]) -> (Node, Node) {
    // Literal addresses take no introductions, and the rounds are too far apart to matter.
    let addresses = Cluster::addresses(2);
    let only_itself = addresses.list_of(&[1]);
    let replica = addresses.start(1, &[("SERVICE_DNS_NAME", &only_itself)]);
    replica.wait_until_ready();

    let node = addresses.start(0, &[&[("SYNC_INTERVAL", "1h")], settings].concat());
    node.wait_until_ready();
    (node, replica)
}

/// Writes a key at the replica alone. A node that has just started still makes calls of its own
/// accord, so this may take several keys.
fn write_late_key(node: &Node, replica: &Node, prefix: &str) -> String {
    let mut attempts = 0;
    eventually("a key stays at the replica", || {
        attempts += 1;
        let key = format!("{prefix}-{attempts}");
        replica.write(&key, "value");
        same(node.get(&key), None).map(|()| key)
    })
}

/// Sends a DELETE, and returns its client once the request waits.
fn waiting_delete(node: &Node, target: &str) -> Client {
    let client = node.send(request_bytes("DELETE", target, &[], &[]));
    eventually("the DELETE waits", || same(node.count("blockedRequests"), 1));
    client
}

#[test]
fn a_key_that_only_a_replica_has_is_deleted() {
    let (node, replica) = node_and_replica(&[]);
    for replicas in ["1", "ready", "all"] {
        let key = write_late_key(&node, &replica, replicas);
        let target = format!("/map/{key}?replicas={replicas}&wait=60s");
        assert_eq!(node.request("DELETE", &target, b"").status, 204);
        assert_eq!(replica.get(&key), None);

        // The node's tombstone does not hide a newer value.
        replica.write(&key, "again");
        assert_eq!(node.request("DELETE", &target, b"").status, 204);
        assert_eq!(replica.get(&key), None);
        assert_eq!(node.request("DELETE", &target, b"").status, 404);
    }
}

#[test]
fn of_several_keys_those_that_anybody_has_are_deleted_and_counted() {
    let (node, replica) = node_and_replica(&[]);
    node.write("present", "value");
    let late = write_late_key(&node, &replica, "late");

    let target = format!("/map?k=present&k={late}&k=nowhere&k={late}&replicas=all&wait=60s");
    let response = node.request("DELETE", &target, b"");
    assert_eq!((response.status, response.header("Deleted")), (204, Some("2")));
    assert_eq!((replica.get("present"), replica.get(&late)), (None, None));
    assert_eq!(node.count("tombstones"), 3, "the key that nobody has gets one too");
}

#[test]
fn keys_that_nobody_has_get_404_and_leave_one_tombstone() {
    let (node, replica) = node_and_replica(&[]);
    let request = request_bytes("DELETE", "/map/nowhere?replicas=all&wait=60s", &[], &[]);
    let mut clients = node.send_on_each(20, request);
    for client in &mut clients {
        assert_refused(&client.response(), 404);
    }
    for pod in [&node, &replica] {
        assert_eq!((pod.count("keys"), pod.count("tombstones")), (0, 1));
    }

    let alone = Node::alone(&[]);
    alone.wait_until_ready();
    assert_refused(&alone.request("DELETE", "/map/nowhere?replicas=all&wait=60s", b""), 404);
}

#[test]
fn if_the_replicas_cannot_be_asked_the_504_says_what_was_not_deleted() {
    let (node, mut replica) = node_and_replica(&[]);
    replica.kill();

    let single = node.request("DELETE", "/map/absent?replicas=all&wait=100ms", b"");
    assert_refused(&single, 504);
    let advice = "this key was not deleted, and may exist on other pods: repeat the request\n";
    assert!(single.text().ends_with(advice), "{single:?}");
    assert_eq!(node.count("tombstones"), 0);

    node.write("present", "value");
    let several = node.request("DELETE", "/map?k=present&k=absent&replicas=1&wait=100ms", b"");
    assert_refused(&several, 504);
    assert!(several.text().contains("1 of the 2 keys was not deleted"), "{several:?}");
    assert_eq!((several.header("Deleted"), node.get("present")), (Some("1"), None));
}

#[test]
fn other_deletions_ask_nobody() {
    let (node, mut replica) = node_and_replica(&[]);
    replica.kill();

    assert_refused(&node.request("DELETE", "/map/absent", b""), 404);
    for (header, status) in [("If-Match", 412), ("If-None-Match", 404)] {
        let target = "/map/absent?replicas=all";
        assert_refused(&node.client().request("DELETE", target, &[(header, "*")], b""), status);
    }
}

#[test]
fn a_present_key_is_deleted_at_once_and_only_once() {
    let (node, replica) = node_and_replica(&[]);
    node.write("present", "first");
    replica.freeze();

    let mut client = waiting_delete(&node, "/map?k=present&k=absent&replicas=1&wait=60s");
    assert_eq!(node.get("present"), None);
    node.write("present", "second");

    replica.signal("CONT");
    let response = client.response();
    assert_eq!((response.status, response.header("Deleted")), (204, Some("1")));
    assert_eq!(node.read("present"), "second");
}

#[test]
fn the_deletion_goes_on_when_its_client_has_left() {
    let (node, replica) = node_and_replica(&[]);
    let key = write_late_key(&node, &replica, "late");
    replica.freeze();

    // The second replica does not exist, so the request waits even if the key has arrived by now.
    drop(waiting_delete(&node, &format!("/map/{key}?replicas=2&wait=60s")));
    replica.signal("CONT");
    eventually("the key is deleted", || same(replica.get(&key), None));
}

#[test]
fn a_full_node_sends_the_client_to_another_pod() {
    let (node, replica) = node_and_replica(&[("MAX_STORE_BYTES", "100KiB")]);
    replica.write("large", vec![b'x'; 500 * KIB]);

    eventually("the node has refused the key", || {
        let response = node.request("DELETE", "/map/large?replicas=all&wait=200ms", b"");
        assert_refused(&response, 504);
        same(response.text().ends_with("on another pod, since this one is full\n"), true)
    });
}
