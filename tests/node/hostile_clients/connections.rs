//! Many connections, idle ones and reset ones.

use crate::support::{
    Client, Node, allow_thousands_of_connections, assert_healthy, eventually, request_bytes, reset,
};
use std::io::Write;

#[test]
fn a_burst_of_connections_is_served_while_all_of_them_stay_open() {
    let node = Node::alone(&[]);
    node.write("a", "1");
    for round in 0..10 {
        let mut clients: Vec<Client> = (0..24).map(|_| node.client()).collect();
        for client in &mut clients {
            client.send(request_bytes("GET", "/map?k=a", &[], &[]));
        }
        for (index, client) in clients.iter_mut().enumerate() {
            assert_eq!(client.response().body, b"a=1\n", "round {round}, connection {index}");
        }
    }
}

#[test]
fn a_thousand_idle_connections_block_nobody_and_are_cleaned_up() {
    allow_thousands_of_connections();
    let node = Node::alone(&[]);
    let before_kib = node.resident_kib();
    let threads = node.threads();
    let descriptors = node.descriptors();
    let mut idle: Vec<Client> = Vec::new();
    let (most_threads, most_kib) = node.peaks_while(|| {
        idle.extend((0..1000).map(|_| node.client()));
        assert_healthy(&node);
        for client in &mut idle {
            client.send("GET /ma");
        }
        assert_healthy(&node);
    });
    let grown_kib = most_kib.saturating_sub(before_kib);
    println!("1000 idle connections: {most_threads} threads, {grown_kib} KiB more");
    // A thread stays with each new connection for a moment, if there is memory for it.
    assert!(most_threads < threads + 1100, "{most_threads} threads");
    assert!(grown_kib < 50_000, "{grown_kib} KiB");
    // They are still served.
    let response = idle[500].send("p?k=still HTTP/1.1\r\n\r\n").response();
    assert_eq!(response.body, b"still=serving\n");
    drop(idle);
    eventually("all threads and descriptors are released", || {
        let now = (node.threads(), node.descriptors());
        if now.0 < threads + 20 && now.1 < descriptors + 20 {
            Ok(())
        } else {
            Err(format!("{now:?}"))
        }
    });
    assert_healthy(&node);
}

#[test]
fn reset_connections_block_nobody() {
    let node = Node::alone(&[]);
    let junk = vec![b'x'; 20_000];
    for _ in 0..500 {
        // A connection closed with unread data is reset.
        let mut client = node.client();
        client.send("GET /stats HTTP/1.1\r\n\r\nGET /stats HTTP/1.1\r\n\r\n");
        drop(client);
        let mut client = node.client();
        let _ = client.stream.write(&junk);
        drop(client);
    }
    assert_healthy(&node);
}

#[test]
fn three_thousand_connections_reset_on_arrival_block_nobody() {
    let node = Node::alone(&[]);
    let sent = [&b""[..], b"GET /stats HT", b"GET /stats HTTP/1.1\r\n\r\n"];
    let threads = node.threads();
    let descriptors = node.descriptors();
    for index in 0..3000 {
        let mut client = node.client();
        client.send(sent[index % 3]);
        reset(client.stream);
    }
    assert_healthy(&node);
    // All of these are reset before the node accepts them, since it is stopped.
    node.halt();
    for index in 0..100 {
        let mut client = node.client();
        client.send(sent[index % 3]);
        reset(client.stream);
    }
    node.signal("CONT");
    assert_healthy(&node);
    eventually("all threads and descriptors are released", || {
        let now = (node.threads(), node.descriptors());
        if now.0 < threads + 20 && now.1 < descriptors + 20 {
            Ok(())
        } else {
            Err(format!("{now:?}"))
        }
    });
    assert_eq!(node.count("panics"), 0);
    assert!(node.log_lines() < 5, "{}", node.log());
}
