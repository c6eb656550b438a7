//! How long a record takes from its arrival at a node until the clients of its feeds have the event.
//!
//! This program is the peer that sends the record, and all the clients too, so there is one clock: the
//! time runs from before the record is sent until the event was read. The machine has its part in that,
//! and more if it is busy. So each second of records is followed by a second of the shortest way that
//! there is: a thread that reads a number from one socket and writes it to as many others.

use super::{Cluster, PEER_PORT};
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// A reader has seen this number, or a later one, at this time.
type Seen = (usize, usize, Instant);

/// What is measured in turn with the other.
struct Way {
    name: &'static str,
    send: Box<dyn FnMut(usize)>,
    seen: Receiver<Seen>,
    sent: Vec<Instant>,
}

/// Sends at random times, as clients that know nothing of each other do, and prints both distributions.
pub fn measure(binary: &str, feeds: usize, rate: u64, seconds: u64) {
    let cluster = Cluster::start(binary, 1, 0, None);
    let node = &cluster.nodes[0];
    let mut ways = [records(node.http, feeds), shortest(feeds)];
    super::wait("all feeds are open", || node.count("feeds") == feeds as u64);
    let mut ticks = 0;
    for second in 0..2 * seconds {
        let ticks_before = node.cost().0;
        let way = &mut ways[second as usize % 2];
        let mut due = Instant::now();
        let end = due + Duration::from_secs(1);
        while due < end {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            way.sent.push(Instant::now());
            (way.send)(way.sent.len() - 1);
            // Pauses are distributed exponentially, so now and then two are close to each other.
            due += Duration::from_secs_f64(-(1.0 - fastrand::f64()).ln() / rate as f64);
        }
        ticks += if second % 2 == 0 { node.cost().0 - ticks_before } else { 0 };
    }
    let percent = ticks as f64 / seconds as f64;
    println!("{feeds} feeds, {rate} records a second: {percent:.1} % of a core");
    ways.into_iter().for_each(|way| way.print(feeds));
}

impl Way {
    fn print(self, readers: usize) {
        let mut ms = Vec::new();
        let mut next = vec![0; readers];
        while next.iter().any(|&next| next < self.sent.len()) {
            let limit = Duration::from_secs(10);
            let (reader, number, at) = self.seen.recv_timeout(limit).expect("nothing is left out");
            // An event may stand for several changes of its key.
            let delay = |sent: &Instant| at.saturating_duration_since(*sent).as_secs_f64() * 1e3;
            ms.extend(self.sent[next[reader]..=number].iter().map(delay));
            next[reader] = number + 1;
        }
        ms.sort_by(f64::total_cmp);
        let at = |part: f64| ms[((ms.len() - 1) as f64 * part) as usize];
        let [p50, p90, p99, max] = [0.5, 0.9, 0.99, 1.0].map(at);
        println!("{:<16} p50 {p50:.2}, p90 {p90:.2}, p99 {p99:.2}, max {max:.2} ms", self.name);
    }
}

/// Exchanges in which this program brings a node the same key with another value, and feeds of it.
fn records(http: SocketAddr, feeds: usize) -> Way {
    let (report, seen) = channel();
    for reader in 0..feeds {
        let mut feed = connect(http);
        feed.get_mut()
            .write_all(b"GET /map?prefix=k HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n")
            .expect("the node reads");
        read(reader, feed, report.clone(), |line| {
            line.split_once("\"value\":\"")?.1.split_once('"')?.0.parse().ok()
        });
    }
    let mut peer = connect(SocketAddr::new(http.ip(), PEER_PORT));
    let send = move |number: usize| {
        let value = number.to_string();
        let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
        let ms = since.as_millis();
        let length = value.len();
        let turn = format!(
            "hello 1 measured 00000007 {ms:012x} 0 0000000000000000\n\
             put {ms:012x}{:04x}-00000007 1 {length}\nk{value}\n\n",
            number % 0x1_0000
        );
        peer.get_mut().write_all(turn.as_bytes()).expect("the node reads");
        let mut line = String::new();
        while !line.starts_with("done ") {
            assert!(!line.starts_with("refuse"), "{line}");
            // It has a question, which stays without an answer.
            if line == "\n" {
                peer.get_mut().write_all(b"\n").expect("the node reads");
            }
            line.clear();
            assert!(peer.read_line(&mut line).expect("the node replies") > 0, "it has closed");
        }
    };
    Way { name: "record to event", send: Box::new(send), seen, sent: Vec::new() }
}

/// A number on its way over a socket, through a thread, and over other sockets.
fn shortest(readers: usize) -> Way {
    let (report, seen) = channel();
    let (to_hub, from_hub) = pair();
    let mut outputs = Vec::new();
    for reader in 0..readers {
        let (near, far) = pair();
        outputs.push(near);
        read(reader, BufReader::new(far), report.clone(), |line| line.trim_end().parse().ok());
    }
    std::thread::spawn(move || {
        for line in BufReader::new(from_hub).lines().map_while(Result::ok) {
            outputs.iter_mut().for_each(|output| {
                output.write_all(format!("{line}\n").as_bytes()).expect("the reader reads");
            });
        }
    });
    let mut to_hub = to_hub;
    let send = move |number: usize| {
        to_hub.write_all(format!("{number}\n").as_bytes()).expect("the hub reads");
    };
    Way { name: "the shortest way", send: Box::new(send), seen, sent: Vec::new() }
}

/// Reports each number that a thread of its own finds in a line.
fn read(
    reader: usize,
    mut input: BufReader<TcpStream>,
    report: Sender<Seen>,
    number: fn(&str) -> Option<usize>,
) {
    std::thread::spawn(move || {
        let mut line = String::new();
        while input.read_line(&mut line).is_ok_and(|length| length > 0) {
            let at = Instant::now();
            if let Some(number) = number(&line) {
                if report.send((reader, number, at)).is_err() {
                    return;
                }
            }
            line.clear();
        }
    });
}

fn connect(address: SocketAddr) -> BufReader<TcpStream> {
    let stream = TcpStream::connect(address).expect("it listens");
    stream.set_nodelay(true).expect("the socket is open");
    BufReader::new(stream)
}

fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let near = connect(listener.local_addr().expect("it is bound")).into_inner();
    let (far, _) = listener.accept().expect("somebody has connected");
    far.set_nodelay(true).expect("the socket is open");
    (near, far)
}
