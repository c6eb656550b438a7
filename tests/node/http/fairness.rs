//! Who is served when: short requests beside long ones, the queues for memory, and the workers'
//! shares of the connections.

use crate::support::{
    Client, FORM, KIB, MIB, Node, ScratchFile, eventually, request_bytes, same, wait_until,
};
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

const KEYS: u64 = 5_000;
const PAGE: &str = "GET /map?prefix=k&limit=5000 HTTP/1.1\r\n\r\n";
const VISITED: &str = "nEntriesVisited";

/// A node with [`KEYS`] keys, which are sorted already.
fn filled_node(settings: &[(&str, &str)]) -> Node {
    let node = Node::alone(settings);
    node.write_fields((0..KEYS).map(|key| format!("k{key:05}={key:050}")));
    assert_eq!(node.client().send(PAGE).response().status, 200);
    node
}

/// Connections that have been accepted, and have no history of long requests.
fn pool(node: &Node, size: usize) -> Vec<Client> {
    let mut clients: Vec<Client> = (0..size).map(|_| node.client()).collect();
    for client in &mut clients {
        assert_eq!(client.get("/healthz").status, 200);
    }
    clients
}

/// Lets forty long requests and then `/stats` arrive at once. Returns by how much a number in
/// `/stats` has grown before that request is served, and by how much in the end.
fn progress_ahead_of_short_request(stat: &str, long: impl Fn(u64) -> Vec<u8>) -> (u64, u64) {
    let node = filled_node(&[("HTTP_THREADS", "1")]);
    let mut clients = pool(&node, 41);
    let mut short = clients.pop().unwrap();
    let before = node.count(stat);

    node.freeze();
    for (number, client) in (0..).zip(&mut clients) {
        client.send(long(number));
    }
    short.send("GET /stats HTTP/1.1\r\n\r\n");
    node.signal("CONT");

    let stats = short.response().text();
    let value = stats.lines().find_map(|line| line.strip_prefix(stat)?.strip_prefix('='));
    for client in &mut clients {
        assert!(client.response().status < 300);
    }
    (value.unwrap().parse::<u64>().unwrap() - before, node.count(stat) - before)
}

#[test]
fn a_short_request_waits_for_few_of_many_pages() {
    let (ahead, in_all) = progress_ahead_of_short_request(VISITED, |_| PAGE.into());
    assert!(in_all >= 40 * KEYS && ahead < in_all / 4, "{ahead} of {in_all} entries");
}

#[test]
fn a_short_request_waits_for_few_of_many_forms() {
    let post = |number: u64| {
        let pairs: String = (0..1_000).map(|key| format!("{number}/{key}=v&")).collect();
        request_bytes("POST", "/map", &FORM, pairs.as_bytes())
    };
    let (ahead, in_all) = progress_ahead_of_short_request("keys", post);
    assert!(in_all == 40_000 && ahead < in_all / 4, "{ahead} of {in_all} keys");
}

#[test]
fn a_page_that_waits_for_memory_is_not_read_meanwhile() {
    let socket = ScratchFile::absent();
    let node = filled_node(&[("CLIENT_SOCKET", socket.path())]);
    node.write("large", vec![b'x'; MIB]);

    // A Unix socket takes only a part of the value, so these hold the memory for two seconds.
    let _slow_readers = [(); 2].map(|()| {
        let mut stream = UnixStream::connect(socket.path()).unwrap();
        stream.write_all(b"GET /map/large HTTP/1.1\r\n\r\n").unwrap();
        stream.read_exact(&mut [0]).unwrap();
        stream
    });
    let before = node.count(VISITED);

    assert_eq!(node.client().send(PAGE).response().status, 200);
    assert!(node.count("nHttpTruncated") > 0, "the page has not had to wait");

    // Once to find its length, and once when it has the memory.
    assert_eq!((node.count(VISITED) - before) / KEYS, 2);
}

#[test]
fn uploads_that_always_overlap_do_not_keep_a_form_waiting() {
    let node = Node::alone(&[]);
    let upload = request_bytes("PUT", "/map/value", &[], &[b'v'; 100 * KIB]);
    let (first_half, second_half) = upload.split_at(50 * KIB);
    let [mut earlier, mut later, mut streaming] = [(); 3].map(|()| node.client());

    earlier.send(first_half);
    wait_until("the upload has its memory", || node.count("bodyBytes") > 0);

    // A form of unknown length needs all the memory.
    let pairs = format!("form={}", "f".repeat(20_000));
    let (name, value) = FORM[0];
    streaming.send(format!(
        "POST /map HTTP/1.1\r\n{name}: {value}\r\nTransfer-Encoding: chunked\r\n\r\n\
         {:x}\r\n{pairs}\r\n0\r\n\r\n",
        pairs.len()
    ));

    eventually("the form is stored", || {
        later.send(first_half);
        assert!(earlier.send(second_half).response().status < 300);
        std::mem::swap(&mut earlier, &mut later);
        same(node.get("form").is_some(), true)
    });
    assert_eq!(streaming.response().status, 204);
}

#[test]
fn connections_that_come_one_by_one_are_spread_over_the_workers() {
    let node = Node::alone(&[("HTTP_THREADS", "4")]);
    let _clients: Vec<Client> = (0..64).flat_map(|_| pool(&node, 1)).collect();

    let descriptors = std::fs::read_dir(format!("/proc/{}/fdinfo", node.pid())).unwrap();
    let infos = descriptors.filter_map(|entry| std::fs::read_to_string(entry.ok()?.path()).ok());
    let sizes: Vec<usize> = infos.map(|info| info.matches("tfd:").count()).collect();

    // The connections with peers have an epoll set too, which is nearly empty here.
    assert_eq!(sizes.iter().filter(|&&size| size >= 12).count(), 4, "{sizes:?}");
}
