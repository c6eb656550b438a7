//! Exchanges wait for their peers without a thread, and only a few *transfers* hold one.

use super::{MAX_PLACES, assert_gossips, connect, hello, node, version};
use crate::support::{Node, eventually, fresh_address, read_until_closed, same, wait_until};
use gossip_sidecar::internals::node::MAX_OUTGOING_TRANSFERS;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

/// Far more than a node has threads for its calls.
const PEERS: usize = 30;

/// Peers that the test plays. They confirm whatever they are told, until they are made to hang.
#[derive(Default)]
struct Peers {
    /// Once this is set, they answer with it, and say no more on that connection.
    last_words: OnceLock<&'static str>,
    hanging: AtomicUsize,
    most_hanging: AtomicUsize,
    /// Each connection on which they have hung.
    hung_on: Mutex<Vec<TcpStream>>,
}

impl Peers {
    /// Returns the peers, and a node that has called each of them. It also knows the `others`.
    fn with_node(others: &[&Node]) -> (Arc<Self>, Node) {
        let peers = Arc::new(Self::default());
        let mut addresses: Vec<String> = others.iter().map(|node| node.peer.to_string()).collect();
        for id in 0..PEERS {
            let listener = TcpListener::bind(fresh_address()).expect("the port is free");
            addresses.push(listener.local_addr().expect("it is bound").to_string());

            let peers = peers.clone();
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    // The node may close a connection at any time.
                    let _ = peers.serve(&stream, id);
                }
            });
        }

        let list = addresses.join(",");
        let node = Node::alone(&[("SERVICE_DNS_NAME", &list), ("DRAIN_TIMEOUT", "1s")]);
        node.wait_until_ready();

        let target = format!("/map/first?replicas={}&wait=60s", addresses.len());
        assert_eq!(node.request("PUT", &target, b"v").status, 201);
        (peers, node)
    }

    fn serve(&self, mut stream: &TcpStream, id: usize) -> io::Result<()> {
        let mut is_in_turn = false;
        for line in BufReader::new(stream).lines() {
            let line = line?;
            is_in_turn |= line.starts_with("hello ");
            if !is_in_turn || !line.is_empty() {
                continue;
            }

            is_in_turn = false;
            match self.last_words.get() {
                None => stream.write_all(format!("done {:08x} 0 0\n", id + 1).as_bytes())?,
                Some(words) => return self.hang(stream, words),
            }
        }
        Ok(())
    }

    fn hang(&self, mut stream: &TcpStream, words: &str) -> io::Result<()> {
        stream.write_all(words.as_bytes())?;
        self.hung_on.lock().unwrap().push(stream.try_clone()?);
        self.most_hanging.fetch_max(self.hanging.fetch_add(1, SeqCst) + 1, SeqCst);

        let closed = stream.read_to_end(&mut Vec::new());
        self.hanging.fetch_sub(1, SeqCst);
        closed.map(drop)
    }

    /// Makes the node call all peers, which hang after these words. Returns when all of them do.
    fn hang_all(&self, node: &Node, words: &'static str) {
        self.last_words.set(words).expect("they hang once");

        let _waiting = node.send("PUT /map/second?replicas=ready&wait=60s HTTP/1.1\r\n\r\n");
        eventually("all calls are open at once", || same(self.most_hanging.load(SeqCst), PEERS));
    }
}

#[test]
fn calls_to_silent_peers_are_open_at_once_without_a_thread_and_time_out() {
    // Before the first line, and between two lines of an answer.
    for words in ["", "at 1\n"] {
        let (peers, node) = Peers::with_node(&[]);
        let threads = node.threads();
        let failures = node.count("nFailedOutSyncs");

        let (most_threads, _) = node.peaks_while(|| peers.hang_all(&node, words));
        assert!(most_threads <= threads + 2, "{most_threads} threads after {threads}");

        wait_until("each has failed", || node.count("nFailedOutSyncs") >= failures + PEERS as u64);
    }
}

#[test]
fn peers_that_hang_within_a_line_hold_few_threads_and_leave_a_write_to_another_confirmed() {
    let other = Node::alone(&[]);
    let (peers, node) = Peers::with_node(&[&other]);
    let threads = node.threads();

    let (most_threads, _) = node.peaks_while(|| {
        peers.hang_all(&node, "at 1\ndo");
        wait_until("peers hold threads", || node.threads() > threads);
        assert_eq!(node.request("PUT", "/map/small?replicas=1&wait=60s", b"v").status, 201);
    });

    assert_eq!(other.read("small"), "v");
    assert!(most_threads <= threads + MAX_OUTGOING_TRANSFERS + 2, "{most_threads} after {threads}");
}

#[test]
fn a_large_value_that_all_peers_offer_at_once_is_not_fetched_from_each() {
    const VALUE_BYTES: usize = 500_000;
    let (peers, node) = Peers::with_node(&[]);
    peers.hang_all(&node, format!("put {} 3 {VALUE_BYTES}\nbig", version()).leak());

    // The first copies have to be slow, or the node rightly reads the others too.
    std::thread::sleep(Duration::from_millis(100));
    let rest = "v".repeat(VALUE_BYTES) + "\ndone 00000001 0 0\n";
    let streams = std::mem::take(&mut *peers.hung_on.lock().unwrap());
    std::thread::scope(|scope| {
        for mut stream in &streams {
            let rest = rest.as_bytes();
            scope.spawn(move || stream.write_all(rest).and(stream.read_to_end(&mut Vec::new())));
        }
    });

    assert_eq!(node.read("big").len(), VALUE_BYTES);
    let copies = node.count("nBytesReceived") as usize / VALUE_BYTES;
    assert!(copies <= MAX_OUTGOING_TRANSFERS, "{copies} copies");
}

#[test]
fn a_node_with_parked_calls_drains_and_exits() {
    let other = Node::alone(&[]);
    let (peers, mut node) = Peers::with_node(&[&other]);
    peers.hang_all(&node, "at 1\n");

    node.write("last", "words");
    node.signal("TERM");
    node.wait_for_end();

    assert_eq!(other.read("last"), "words", "{}", node.log());
    eventually("its connections are closed", || same(peers.hanging.load(SeqCst), 0));
}

#[test]
fn callers_that_pause_between_lines_hold_no_thread_and_go_on() {
    let node = node();
    let threads = node.threads();

    let mut callers = Vec::new();
    for id in 1..MAX_PLACES {
        let mut stream = connect(&node);
        let record = format!("put {} 2 1\n{id:02}v\n", version());
        stream.write_all((hello("default", &format!("{id:08x}")) + &record).as_bytes()).unwrap();
        callers.push(stream);
    }
    eventually("each is within its turn", || same(node.count("keys"), callers.len() as u64));
    assert!(node.threads() <= threads, "{} threads after {threads}", node.threads());

    for mut stream in &callers {
        stream.write_all(b"\n").unwrap();
        stream.read_exact(&mut [0]).expect("the node answers");
    }
}

#[test]
fn beyond_the_limit_on_transfers_a_long_turn_is_refused_and_a_short_exchange_is_served() {
    // Two threads are left for pushes.
    const MAX_TRANSFERS: usize = MAX_PLACES - 2;

    let node = node();
    let threads = node.threads();
    let descriptors = node.descriptors();
    let begin_record = || {
        let mut stream = connect(&node);
        let start = format!("{}put {} 3 100\nkey", hello("default", "00000001"), version());
        stream.write_all(start.as_bytes()).unwrap();
        stream
    };

    let transfers: Vec<TcpStream> = (0..MAX_TRANSFERS).map(|_| begin_record()).collect();
    // One thread was spare from the start.
    wait_until("each holds a thread", || node.threads() >= threads + MAX_TRANSFERS - 1);

    assert_eq!(read_until_closed(&begin_record()), b"refuse busy\n");

    // A caller reads the refusal only after its turn, which is longer than the kernel's buffers.
    let mut sending = begin_record();
    sending.write_all(&vec![b'v'; 16 << 20]).expect("the connection is not reset");
    assert_eq!(read_until_closed(&sending), b"refuse busy\n");
    drop(sending);

    assert_gossips(&node, "meanwhile");
    assert_eq!(node.count("nFailedInSyncs"), 0, "the short exchange has waited for a timeout");

    drop(transfers);
    node.wait_for_release(threads + 2, descriptors);
}
