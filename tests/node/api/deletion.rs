//! `DELETE`, and keys that a peer can send but that no client could write: those with the last
//! possible version, and those longer than `MAX_KEY_BYTES`.
//!
//! `replicate` plays a peer that sends one record to the node.

use super::etag;
use crate::peer_port::{replicate, version};
use crate::support::{
    Cluster, FORM, KIB, Node, assert_refused, encode, eventually, map_target, same,
};
use gossip_sidecar::internals::core::store::{Timestamp, Version};

#[test]
fn a_delete_returns_204_if_any_key_existed_and_404_otherwise() {
    let node = Node::alone(&[]);
    let mut client = node.client();
    for key in ["a", "b", "c d"] {
        node.write(key, "1");
    }
    let mut delete = |target: &str| client.request("DELETE", target, &[], &[]).status;

    assert_eq!(delete("/map?k=a"), 204);
    assert_eq!(delete("/map?k=a"), 404);
    assert_eq!(delete("/map?k=a&k=b&k=absent"), 204);
    assert_eq!(delete("/map/c%20d"), 204);
    assert_eq!(delete("/map/c%20d"), 404);

    for target in ["/map", "/map?", "/map?x=1", "/map?k=a&x=1", "/map/a?x=1"] {
        assert_eq!(delete(target), 422, "{target}");
    }

    assert_eq!(node.count("keys"), 0);
    assert_eq!(node.count("tombstones"), 4, "the absent key has one too");
    assert_eq!(node.put("a", "2").status, 201, "a deleted key is new again");
}

#[test]
fn a_delete_with_a_body_is_refused() {
    let node = Node::alone(&[]);
    node.write("a", "1");

    for length in [1, 5000] {
        let response = node.client().request("DELETE", "/map?k=a", &[], &vec![b'x'; length]);
        assert_refused(&response, 400);
    }
    assert_eq!(node.read("a"), "1");
}

#[test]
fn a_key_with_the_last_possible_version_cannot_be_deleted_and_says_so() {
    let node = Node::alone(&[]);
    let last = Version::new(Timestamp::LAST_VALID, u16::MAX, 7).to_string();
    replicate(&node, &last, "last", "stays");
    node.write("other", "value");
    let before = node.stats()["digest"].clone();

    let mut client = node.client();
    for target in ["/map/last", "/map?k=last", "/map?k=other&k=last", "/map?k=last&replicas=1"] {
        assert_refused(&client.request("DELETE", target, &[], &[]), 507);
    }
    assert_refused(&client.put("/map/last", b"new"), 507);
    assert_refused(&client.request("POST", "/map", &FORM, b"new=1&last=2&other=3"), 507);

    assert_eq!(node.stats()["digest"], before, "nothing has changed");
    assert_eq!(node.read("last"), "stays");
    assert_eq!(node.read("other"), "value");
    assert_eq!(client.request("DELETE", "/map/other", &[], &[]).status, 204);
}

#[test]
fn a_replicated_key_longer_than_clients_can_write_is_read_listed_and_deleted_like_any_other() {
    let node = Node::alone(&[("MAX_KEY_BYTES", "10")]);
    let mut client = node.client();

    // The last key is the longest that the wire protocol allows. Percent-encoding triples it.
    for key in ["elevenbytes", &"k".repeat(2000), &"é".repeat(32 * KIB)] {
        replicate(&node, &version(), key, "value");
        let encoded = encode(key.as_bytes());

        for (target, separator) in
            [(format!("/map/{encoded}"), '?'), (format!("/map?k={encoded}"), '&')]
        {
            assert!(client.get(&target).text().trim_end().ends_with("value"));
            let head = client.request("HEAD", &target, &[], &[]);
            assert_eq!(head.status, 200);

            let known = [("If-None-Match", &*etag(&head))];
            let waiting = format!("{target}{separator}wait=50ms");
            assert_eq!(client.request("GET", &waiting, &known, &[]).status, 304);

            assert_refused(&client.put(&target, b"new"), 400);
        }

        let form = format!("{encoded}=v");
        assert_refused(&client.request("POST", "/map", &FORM, form.as_bytes()), 400);

        let page = client.get(&format!("/keys?prefix={encoded}"));
        assert_eq!(page.text().lines().count(), 1);
        let rest = client.get(&format!("/keys?after={encoded}"));
        assert_eq!((rest.status, rest.text().as_str()), (200, ""));

        let known = [("If-None-Match", &*etag(&page))];
        let waiting = format!("/keys?prefix={encoded}&wait=50ms");
        assert_eq!(client.request("GET", &waiting, &known, &[]).status, 304);

        assert_eq!(client.request("DELETE", &format!("/map?k={encoded}"), &[], &[]).status, 204);
        assert_refused(&client.get(&format!("/map/{encoded}")), 404);
    }

    // No node has a key that is longer still.
    let longer = "k".repeat(64 * KIB + 1);
    for target in ["/map?k=", "/map/", "/keys?prefix=", "/keys?after="] {
        assert_refused(&client.get(&format!("{target}{longer}")), 400);
    }
    assert_refused(&client.request("DELETE", &format!("/map/{longer}"), &[], &[]), 400);
}

#[test]
fn a_blocking_query_waits_for_a_key_longer_than_clients_can_write() {
    let node = Node::alone(&[("MAX_KEY_BYTES", "10")]);
    let key = "k".repeat(2000);

    std::thread::scope(|scope| {
        let query = scope.spawn(|| node.client().get(&format!("/map/{key}?wait=10s")));
        eventually("the query blocks", || same(node.count("blockedRequests"), 1));

        replicate(&node, &version(), &key, "here");
        assert_eq!(query.join().expect("it does not panic").body, b"here");
    });
}

#[test]
fn a_delete_reaches_every_node_and_nothing_is_resurrected() {
    let mut cluster = Cluster::start(3, &[("SYNC_INTERVAL", "50ms")]);
    for index in 0..20 {
        cluster.nodes[index % 3].write(&format!("key {index}"), "value");
    }
    cluster.wait_for_agreement();

    // One node misses the deletions.
    cluster.nodes[2].freeze();
    for index in 0..20 {
        let target = map_target(&[&format!("key {index}")]);
        assert_eq!(cluster.nodes[0].request("DELETE", &target, &[]).status, 204);
    }

    cluster.nodes[2].signal("CONT");
    let (_, keys) = cluster.wait_for_agreement();
    assert_eq!(keys, 0);

    cluster.nodes[1].kill();
    cluster.nodes[1].start_again(&[]);
    cluster.nodes[1].wait_until_ready();
    let (_, keys) = cluster.wait_for_agreement();
    assert_eq!(keys, 0);
}

#[test]
fn deleting_an_absent_key_leaves_one_tombstone_unless_it_is_conditional_or_too_long() {
    let node = Node::alone(&[("MAX_KEY_BYTES", "16")]);
    let conditional = node.client().request("DELETE", "/map/k", &[("If-None-Match", "*")], b"");
    assert_refused(&conditional, 404);
    assert_refused(&node.request("DELETE", &format!("/map/{}", "k".repeat(17)), b""), 404);
    assert_eq!(node.count("tombstones"), 0);

    let first = node.request("DELETE", "/map/k", b"");
    assert_eq!((first.status, first.header("Tombstone")), (404, None));
    let digest = node.stats()["digest"].clone();

    let second = node.request("DELETE", "/map/k", b"");
    assert_eq!((second.status, second.header("Tombstone")), (404, Some("true")));
    assert_eq!(node.count("tombstones"), 1);
    assert_ne!(node.stats()["digest"], digest, "the tombstone is that of the second request");
}

#[test]
fn once_the_share_of_absent_keys_is_full_a_delete_succeeds_but_is_not_remembered() {
    let node = Node::alone(&[("MAX_STORE_BYTES", "64KiB")]);
    node.wait_until_ready();
    let mut client = node.client();
    let mut delete = |target: &str| {
        let response = client.request("DELETE", target, &[], &[]);
        (response.status, response.header("Remembered") == Some("false"))
    };

    let outcomes: Vec<_> = (0..100).map(|number| delete(&format!("/map/{number:02}"))).collect();
    let remembered = node.count("tombstones") as usize - 1;
    assert_eq!(
        outcomes,
        [vec![(404, false); remembered], vec![(404, true); 100 - remembered]].concat()
    );
    assert!((3 * KIB..=4 * KIB).contains(&(node.count("storeBytes") as usize)));

    for replicas in ["", "&replicas=all"] {
        node.write("present", "value");
        assert_eq!(delete(&format!("/map?k=present&k=absent{replicas}")), (204, true));
        assert_eq!(delete(&format!("/map?k=absent{replicas}")), (404, true));
        assert_eq!(delete(&format!("/map?k=present&k=00{replicas}")), (404, false));
    }

    // With the overhead of its entry, and beside the tombstone of `present`, this fills the map.
    node.write("large", vec![0; 64 * KIB - 101 - 143]);
}

#[test]
fn no_client_can_name_the_key_of_a_sentinel() {
    let node = Node::alone(&[("MAX_STORE_BYTES", "1KiB")]);
    assert_eq!(node.request("DELETE", "/map/absent", b"").header("Remembered"), Some("false"));
    let digest = node.stats()["digest"].clone();

    let mut client = node.client();
    for method in ["GET", "PUT", "DELETE"] {
        for target in ["/map/%00forgotten", "/map?k=%00forgotten", "/map/%00restored"] {
            assert_refused(&client.request(method, target, &[], &[]), 400);
        }
    }
    for target in ["/map", "/restore"] {
        assert_refused(&client.request("POST", target, &FORM, b"a=1&%00forgotten=1"), 400);
    }
    assert_refused(&client.request("POST", "/restore?k=%00forgotten", &[], b"1"), 400);
    assert_refused(&client.get("/?key=%00forgotten"), 400);

    assert_eq!(client.get("/keys").text(), "");
    assert_eq!(client.request("DELETE", "/map?all=true", &[], &[]).text(), "0\n");
    assert_eq!(node.stats()["digest"], digest);
    node.write("\0forgotten too", "is a key like any other");
}
