//! More connections than `MAX_CONNECTIONS`, or than there are descriptors for.

use crate::support::{
    Client, Node, ScratchFile, allow_thousands_of_connections, assert_healthy, eventually,
    free_port, fresh_address, fresh_ips, run, same, wait_until,
};
use rustix::process::{Resource, getrlimit};
use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

const LIMIT_LINE: &str = "client connections are at their limit";
const GET: &str = "GET /map/a HTTP/1.1\r\n\r\n";

/// Connections that wait for the key `awaited`. They are not idle, so the node may not close them.
fn blocking_queries(node: &Node, count: usize) -> Vec<Client> {
    node.send_on_each(count, "GET /map/awaited?wait=60s HTTP/1.1\r\n\r\n")
}

/// Returns a connection once it is the node's only one: those that awaited the start are closed.
fn only_client(node: &Node) -> Client {
    eventually("earlier connections are closed", || {
        let mut client = node.client();
        let stats = client.get("/stats").text();
        if stats.contains("\nconnections=1\n") { Ok(client) } else { Err(stats) }
    })
}

/// Retries, since `health` gives up after two seconds, which a busy machine may need.
fn assert_health_succeeds(server: &str) {
    eventually("health succeeds", || {
        let output = run(&["health", "--ready", "--server", server], &[]);
        same(output.stdout, b"ready\n".to_vec())
    });
}

#[test]
fn near_the_limit_responses_close_their_connections() {
    let node = Node::alone(&[("MAX_CONNECTIONS", "32")]);
    let mut kept = vec![only_client(&node)];

    for _ in 1..30 {
        let mut client = node.client();
        assert_eq!(client.get("/healthz").header("Connection"), None);
        kept.push(client);
    }
    for _ in 0..100 {
        let mut client = node.client();
        assert_eq!(client.get("/healthz").header("Connection"), Some("close"));
        assert_eq!(client.rest(), b"");
    }

    assert!(kept.iter_mut().all(|client| client.get("/healthz").status == 200));
    node.wait_for_log(LIMIT_LINE);
    assert_eq!(node.log().matches(LIMIT_LINE).count(), 1);
    assert_eq!(node.count("nConnectionLimitReached"), 1);
}

#[test]
fn at_the_limit_requests_wait_their_turn_and_probes_do_not() {
    let socket = ScratchFile::absent();
    let path = socket.path();
    let node = Node::alone(&[("MAX_CONNECTIONS", "8"), ("CLIENT_SOCKET", path)]);
    node.write("a", "1");
    let mut writer = only_client(&node);
    let descriptors_before = node.descriptors();
    writer.send("PUT /map/awaited HTTP/1.1\r\nContent-Length: 1\r\n\r\n");
    let mut queries = blocking_queries(&node, 7);

    assert_eq!(node.client().get("/healthz").status, 200, "a probe on the port");
    let mut waiting = node.send_on_each(300, GET);
    let on_socket: Vec<_> = (0..300).map(|_| UnixStream::connect(path).unwrap()).collect();
    assert_health_succeeds(&node.http.to_string());
    assert_health_succeeds(path);
    assert!(
        node.descriptors() <= descriptors_before + 8 + 32 + 4,
        "the others are in the accept queue"
    );

    drop(on_socket);
    assert_eq!(writer.send("x").response().status, 201);
    assert!(queries.iter_mut().all(|client| client.response().body == b"x"));
    assert!(waiting.iter_mut().all(|client| client.response().body == b"1"));
}

#[test]
fn at_the_limit_only_a_long_silence_makes_room() {
    // Several workers may admit the newcomer ahead of a query that has come just before it.
    let node = Node::alone(&[("MAX_CONNECTIONS", "4"), ("HTTP_THREADS", "1")]);
    let began = Instant::now();
    let silent = only_client(&node);
    let mut queries = blocking_queries(&node, 3);

    let mut newcomer = node.client();
    assert_eq!(newcomer.put("/map/awaited", b"x").status, 201);
    assert!(began.elapsed().as_secs() >= 10, "{:?}", began.elapsed());
    assert_eq!(silent.rest(), b"");
    assert!(queries.iter_mut().all(|client| client.response().body == b"x"));
    assert!(node.count("nSilentClosed") > 0);
}

#[test]
fn a_pool_keeps_its_idle_connections_while_the_queue_moves() {
    // The queue counts as stuck after 2 s, which a busy machine may need for one attempt.
    eventually("a burst passes without closing a pooled connection", || {
        let node = Node::alone(&[("MAX_CONNECTIONS", "4")]);
        let mut busy = only_client(&node);
        let mut pool = [(); 3].map(|()| node.client());
        // The silence after which a stuck queue would take their places.
        std::thread::sleep(Duration::from_secs(11));

        let mut queued = node.send("GET /stats HTTP/1.1\r\n\r\n");
        // The node looks for room many times meanwhile.
        std::thread::sleep(Duration::from_millis(300));
        assert_eq!(busy.get("/healthz").header("Connection"), Some("close"));

        let stats = queued.response().text();
        same(stats.contains("\nnSilentClosed=0\n"), true)?;
        assert!(pool.iter_mut().all(|client| client.get("/healthz").status == 200));
        Ok(())
    });
}

#[test]
fn waiting_clients_leave_connections_to_the_write_that_they_wait_for() {
    let node = Node::alone(&[("MAX_STORE_BYTES", "4MiB"), ("MAX_CONNECTIONS", "160")]);
    assert_eq!([node.count("maxBlockedRequests"), node.count("maxFeeds")], [96, 48]);

    let mut admitted = blocking_queries(&node, 96);
    eventually("they wait", || same(node.count("blockedRequests"), 96));
    for mut refused in blocking_queries(&node, 64) {
        assert_eq!(refused.response().status, 503);
    }

    node.write("awaited", "x");
    assert!(admitted.iter_mut().all(|client| client.response().body == b"x"));
}

#[test]
fn requests_that_wait_for_memory_give_their_places_to_a_queue_that_stands_still() {
    let observed = fresh_address();
    let node = Node::alone(&[("MAX_CONNECTIONS", "32"), ("METRICS_BIND", &observed.to_string())]);
    let read_metrics = || Client::connect(observed).get("/metrics").text();

    let unfinished = format!("GET /map/a HTTP/1.1\r\nCookie: {}", "c".repeat(20_000));
    let mut first = only_client(&node);
    first.send(&unfinished);
    let _others = node.send_on_each(61, &unfinished);

    // Otherwise one worker may admit the write before another has admitted its part of the crowd.
    wait_until("the crowd has all places", || {
        read_metrics().contains("\ngossip_sidecar_connections 32\n")
    });
    assert_eq!(node.client().put("/map/a", b"x").status, 201);

    // By their own time limit, they would have waited for longer than this test may take.
    let metrics = read_metrics();
    assert!(metrics.contains(r#"code="5xx""#), "none was refused: {metrics}");
}

#[test]
fn a_client_that_has_left_its_query_makes_room_at_once() {
    let node = Node::alone(&[("MAX_CONNECTIONS", "4")]);
    let mut stays = only_client(&node);
    stays.send("GET /map/awaited?wait=60s HTTP/1.1\r\n\r\n");
    drop(blocking_queries(&node, 3));

    // The oldest query would time out first, so no timeout explains the room.
    assert_eq!(node.client().put("/map/awaited", b"x").status, 201);
    assert_eq!(stays.response().body, b"x");
}

#[test]
fn near_the_limit_the_abandoned_queries_of_all_workers_are_dropped() {
    let node = Node::alone(&[("MAX_CONNECTIONS", "100"), ("HTTP_THREADS", "4")]);
    let mut observer = only_client(&node);
    let mut wait_for = |line: &str| {
        wait_until(line, || observer.get("/stats").text().lines().any(|it| it == line));
    };

    let queries = blocking_queries(&node, 60);
    wait_for("blockedRequests=60");
    drop(queries);
    wait_for("blockedRequests=0");

    let mut pool = Vec::new();
    for _ in 0..40 {
        let mut client = node.client();
        assert_eq!(client.send(GET).response().header("Connection"), None);
        pool.push(client);
    }
    wait_for("connections=41");
    assert!(!node.log().contains(LIMIT_LINE));
}

#[test]
fn five_thousand_connections_are_kept_without_a_thread_each() {
    let _turn = allow_thousands_of_connections();
    // The usual soft limit, which the sidecar has to raise.
    let node = Node::alone_after(Some("ulimit -S -n 1024"), &[]);

    // A hard limit of 4 096 leaves room for fewer, but still for more than that soft limit.
    let hard_limit = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    let count = if hard_limit >= 8192 { 5000 } else { 2000 };
    let mut kept: Vec<Client> = (0..count).map(|_| node.client()).collect();

    for _ in 0..2 {
        for client in &mut kept {
            assert_eq!(client.get("/healthz").header("Connection"), None);
        }
    }
    assert!(node.threads() < 20, "{} threads", node.threads());
}

#[test]
fn clients_leave_descriptors_for_probes_and_gossip() {
    let ips: Vec<IpAddr> = fresh_ips(2).into_iter().map(IpAddr::from).collect();
    let [http, peer, metrics] = [(); 3].map(|()| free_port(&ips));
    let service = format!("{},{}", ips[0], ips[1]);
    let metrics_bind = format!("{}:{metrics}", ips[0]);
    let settings = [("SERVICE_DNS_NAME", &*service), ("READY_TIMEOUT", "0s")];
    let start = |shell_command, ip, more: &[_]| {
        let settings = [&settings, more].concat();
        Node::start_after(shell_command, (ip, http).into(), (ip, peer).into(), &settings)
    };

    let node = start(Some("ulimit -n 48"), ips[0], &[("METRICS_BIND", &metrics_bind)]);
    let mut queries = blocking_queries(&node, 60);
    node.wait_for_log("raise the limit on open files");
    assert_health_succeeds(&node.http.to_string());
    assert_eq!(Client::connect((ips[0], metrics).into()).get("/healthz").status, 200);

    start(None, ips[1], &[]).request("PUT", "/map/awaited?replicas=1&wait=40s", b"x");
    assert!(queries.iter_mut().all(|client| client.response().body == b"x"));
    assert_healthy(&node);
    assert!(!node.log().contains("Too many open files"), "{}", node.log());
}
