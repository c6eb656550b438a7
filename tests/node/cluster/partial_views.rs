//! Nodes to which DNS shows only some of the others.

use crate::support::{Cluster, Node, eventually, same};

/// As many addresses as musl's resolver returns.
const FULL_ANSWER: usize = 48;

#[test]
fn a_node_that_dns_does_not_show_is_learned_from_a_peer_and_told_what_is_written() {
    let addresses = Cluster::addresses(2 + FULL_ANSWER as u32);
    // Nothing runs at the others.
    let with = |living: &[usize]| {
        let dead = 3..3 + FULL_ANSWER - 1;
        addresses.list_of(&[living, &dead.collect::<Vec<_>>()].concat())
    };
    let start = |index: usize, living: &[usize]| {
        let service = with(living);
        addresses.start(
            index,
            &[
                ("SERVICE_DNS_NAME", &service),
                ("SYNC_INTERVAL", "200ms"),
                ("READY_TIMEOUT", "500ms"),
            ],
        )
    };
    let first = start(0, &[1]);
    let mut between = start(1, &[2]);
    let hidden = start(2, &[]);
    [&first, &between, &hidden].into_iter().for_each(Node::wait_until_ready);
    eventually("both others keep a connection to the hidden node", || {
        same(hidden.count("acceptedConnections"), 2)
    });
    let peers = first.request("GET", "/peers", &[]).text();
    let hidden_ip = addresses.ips[2].to_string();
    assert!(!peers.contains(&format!("{hidden_ip}:")), "nothing rests on its word: {peers}");

    between.kill();
    first.write("key", "value");
    eventually("the hidden node has the write", || same(hidden.read("key"), "value".to_owned()));
}
