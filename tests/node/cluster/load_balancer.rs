//! A Service that is not headless: one address, with another pod behind each connection.

use crate::support::{Cluster, Node, assert_refused};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};

/// Forwards connections to the pods in turn.
fn balance(listener: &TcpListener, pods: &[SocketAddr]) -> std::io::Result<()> {
    for (caller, pod) in listener.incoming().flatten().zip(pods.iter().cycle()) {
        let pod = TcpStream::connect(pod)?;
        for (mut from, mut to) in [(caller.try_clone()?, pod.try_clone()?), (pod, caller)] {
            std::thread::spawn(move || {
                let _ = std::io::copy(&mut from, &mut to);
                let _ = to.shutdown(Shutdown::Write);
            });
        }
    }
    Ok(())
}

#[test]
fn a_service_that_is_not_headless_is_named_and_replicas_all_says_that_it_cannot_know() {
    let cluster = Cluster::start(2, &[]);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let port = listener.local_addr().expect("it is bound").port();
    let pods = [cluster.nodes[0].peer, cluster.nodes[1].peer];
    std::thread::spawn(move || balance(&listener, &pods));

    let node = Node::alone(&[("SERVICE_DNS_NAME", &format!("localhost:{port}"))]);
    node.wait_for_log(&format!("several pods answer at 127.0.0.1:{port}"));

    assert_eq!(node.request("PUT", "/map/one?replicas=1&wait=40s", b"v").status, 201);

    let response = node.request("PUT", "/map/all?replicas=all&wait=300ms", b"v");
    assert_refused(&response, 504);
    assert!(response.text().contains("not headless"), "{response:?}");
    cluster.wait_for("all", "v");
}
