//! Convergence: a write reaches all nodes.

use crate::support::{Cluster, eventually};
use gossip_sidecar::internals::node::MAX_OUTGOING_TRANSFERS;

#[test]
fn an_overwrite_on_another_node_wins() {
    let cluster = Cluster::start(3, &[]);
    for round in 0..10 {
        for (index, node) in cluster.nodes.iter().enumerate() {
            let value = format!("{round} of node {index}");
            node.write("key", &value);
            cluster.wait_for("key", &value);
        }
    }
}

#[test]
fn values_of_any_kind_and_size_arrive_intact() {
    let cluster = Cluster::start(3, &[]);
    let all_bytes: Vec<u8> = (0..=255).collect();
    let values = [
        ("", b"of the empty key".to_vec()),
        ("empty", Vec::new()),
        ("line feeds", b"\n\nput 0 0 0\n\ndone 00000000\n".to_vec()),
        ("ключ\n\0 &=%", all_bytes.clone()),
        (&"k".repeat(1024), b"of the longest key".to_vec()),
        ("big", all_bytes.repeat(4096)),
    ];
    for (index, (key, value)) in values.iter().enumerate() {
        cluster.nodes[index % 3].write(key, value);
    }

    eventually("all nodes have all values", || {
        for node in &cluster.nodes {
            for (key, value) in &values {
                let found = node.get(key);
                if found.as_ref() != Some(value) {
                    let length = found.map(|found| found.len());
                    return Err(format!("{key:?} at {}: {length:?} bytes", node.http));
                }
            }
        }
        Ok(())
    });
}

#[test]
fn nodes_that_know_only_some_of_the_others_converge() {
    // A chain: each node knows the next one only.
    let addresses = Cluster::addresses(4);
    let nodes = (0..4usize).map(|index| {
        let known = addresses.list_of(&[index, (index + 1).min(3)]);
        addresses.start(index, &[("SERVICE_DNS_NAME", &known), ("SYNC_INTERVAL", "100ms")])
    });
    let cluster = Cluster { nodes: nodes.collect() };

    cluster.nodes[0].write("from the first", "1");
    cluster.nodes[3].write("from the last", "2");

    cluster.wait_for("from the first", "1");
    cluster.wait_for("from the last", "2");
}

#[test]
fn keys_that_k8s_gossipcar_confused_are_distinct() {
    // Keys of the same length here have the same `String.hashCode` in Java.
    let keys = ["Aa", "BB", "id-1P", "id-21", "AaAa", "BBBB", "AaBB"];
    let cluster = Cluster::start(3, &[]);

    for (index, key) in keys.iter().enumerate() {
        cluster.nodes[index % 3].write(key, format!("value of {key}"));
    }

    for key in keys {
        cluster.wait_for(key, &format!("value of {key}"));
    }

    cluster.nodes[0].write("BB", "new");
    cluster.wait_for("BB", "new");
    cluster.wait_for("Aa", "value of Aa");
}

#[test]
fn a_large_confirmed_write_reaches_more_peers_than_may_be_sent_to_at_a_time() {
    let peers = 2 * MAX_OUTGOING_TRANSFERS;
    let cluster = Cluster::start(peers as u32 + 1, &[("SYNC_INTERVAL", "1h")]);

    for bytes in [20_000, 900_000] {
        let target = format!("/map/{bytes}?replicas={peers}&wait=60s");
        assert_eq!(cluster.nodes[0].request("PUT", &target, &vec![b'x'; bytes]).status, 201);
        for node in &cluster.nodes {
            assert_eq!(node.get(&bytes.to_string()).map(|value| value.len()), Some(bytes));
        }
    }
}
