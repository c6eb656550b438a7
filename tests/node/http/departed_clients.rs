//! Clients that leave while their request is blocked.

use crate::support::{Client, Node, eventually, same};
use std::net::Shutdown;

const QUERY: &str = "GET /map/a?wait=60s HTTP/1.1\r\n\r\n";
const WRITE: &str = "PUT /map/b?replicas=1&wait=60s HTTP/1.1\r\n\r\n";
const FEED: &str = "GET /map?prefix=c&heartbeat=60s HTTP/1.1\r\nAccept: text/event-stream\r\n\r\n";

fn start(node: &Node, request: &str) -> Client {
    let mut client = node.client();
    client.send(request);
    client
}

#[test]
fn they_are_not_counted_and_their_permits_go_to_others() {
    for (request, gauge, limit) in [
        (QUERY, "blockedRequests", "maxBlockedRequests"),
        (WRITE, "blockedRequests", "maxBlockedRequests"),
        (FEED, "feeds", "maxFeeds"),
    ] {
        let node = Node::alone(&[("MAX_STORE_BYTES", "4MiB")]);
        let wait_for = |count| eventually(request, || same(node.count(gauge), count));
        let limit = node.count(limit);
        // A count of 1 cannot come from timeouts: the oldest client is the one that stays.
        let _stays = start(&node, request);
        for count in [3, limit, limit] {
            wait_for(1);
            let _leave: Vec<Client> = (1..count).map(|_| start(&node, request)).collect();
            wait_for(count);
        }
    }
}

#[test]
fn a_client_that_only_stops_sending_still_gets_its_response() {
    let node = Node::alone(&[]);
    let mut client = start(&node, QUERY);
    eventually("it waits", || same(node.count("blockedRequests"), 1));
    client.stream.shutdown(Shutdown::Write).unwrap();
    eventually("it seems to have left", || same(node.count("blockedRequests"), 0));
    node.write("a", "1");
    assert_eq!(client.response().text(), "1");
}
