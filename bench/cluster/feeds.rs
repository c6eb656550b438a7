//! How long a record takes from its arrival at a node until the clients of the node's feeds have
//! the event.
//!
//! This program is both the peer that sends the record and all the clients, so one clock measures
//! the whole way. Part of that time is the machine's, the more so if it is busy. To show how much,
//! each second of records is followed by a second on the shortest route there is: a thread that
//! reads a number from one socket and writes it to as many sockets as there are feeds.

use crate::cluster::{Cluster, Node, PEER_PORT, endpoint, number_in_event, wait};
use crate::samples::{Samples, cpu_time, percent_of_a_core};
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(10);

pub fn measure(binary: &str, feeds: usize, rate: u64, seconds: u64) {
    let cluster = Cluster::start(binary, 1, 0, None);
    let node = &cluster.nodes[0];
    let mut through_node = Route::through_node(node, feeds);
    let mut shortest = Route::shortest(feeds);
    wait("all feeds are open", || node.count("feeds") == feeds as u64);

    let mut node_cpu_time = Duration::ZERO;
    for _ in 0..seconds {
        let cpu_before = cpu_time(&node.process);
        through_node.send_for_a_second(rate);
        node_cpu_time += cpu_time(&node.process) - cpu_before;

        shortest.send_for_a_second(rate);
    }

    let percent = percent_of_a_core(node_cpu_time, Duration::from_secs(seconds));
    println!("{feeds} feeds, {rate} records a second: {percent:.1} % of a core");
    through_node.print("record to event");
    shortest.print("the shortest way");
}

/// A way on which rising numbers travel from one sender to several readers.
struct Route {
    send: Box<dyn FnMut(usize)>,
    /// When each number was sent.
    sent_at: Vec<Instant>,
    readers: usize,
    arrivals: Receiver<Arrival>,
}

struct Arrival {
    reader: usize,
    number: usize,
    arrived_at: Instant,
}

impl Route {
    /// Each number reaches the node as the value of a record, and the readers as an event.
    fn through_node(node: &Node, readers: usize) -> Self {
        let (report, arrivals) = channel();
        for reader in 0..readers {
            spawn_reader(reader, node.open_feed("k"), report.clone(), number_in_event);
        }

        let peer_address = SocketAddr::new(node.http.address.ip(), PEER_PORT);
        let mut peer = BufReader::new(endpoint(peer_address).connect().expect("the node listens"));
        let send = Box::new(move |number| send_record(&mut peer, number));
        Self { send, sent_at: Vec::new(), readers, arrivals }
    }

    /// Each number goes as a line over a socket to a thread, which copies it to each reader.
    fn shortest(readers: usize) -> Self {
        let (report, arrivals) = channel();
        let mut outputs = Vec::new();
        for reader in 0..readers {
            let (output, input) = socket_pair();
            outputs.push(output);
            spawn_reader(reader, input, report.clone(), |line| line.trim_end().parse().ok());
        }

        let (mut to_relay, relay_input) = socket_pair();
        std::thread::spawn(move || {
            for line in BufReader::new(relay_input).lines().map_while(Result::ok) {
                for output in &mut outputs {
                    output.write_all(format!("{line}\n").as_bytes()).expect("the reader reads");
                }
            }
        });

        let send = Box::new(move |number| {
            to_relay.write_all(format!("{number}\n").as_bytes()).expect("the relay reads");
        });
        Self { send, sent_at: Vec::new(), readers, arrivals }
    }

    /// Sends at random times, as clients that know nothing of each other do.
    fn send_for_a_second(&mut self, rate: u64) {
        let mut due = Instant::now();
        let end = due + Duration::from_secs(1);
        while due < end {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            let number = self.sent_at.len();
            self.sent_at.push(Instant::now());
            (self.send)(number);

            // Pauses are distributed exponentially, so now and then two sends are close together.
            due += Duration::from_secs_f64(-(1.0 - fastrand::f64()).ln() / rate as f64);
        }
    }

    fn print(&self, name: &str) {
        let delays = self.delays();
        let shares = [0.5, 0.9, 0.99, 1.0];
        let [p50, p90, p99, max] = shares.map(|share| delays.lower_percentile_ms(share));
        println!("{name:<16} p50 {p50:.2}, p90 {p90:.2}, p99 {p99:.2}, max {max:.2} ms");
    }

    /// How long each number took to each reader.
    fn delays(&self) -> Samples {
        let mut delays = Samples::default();
        let mut next_of_reader = vec![0; self.readers];

        while next_of_reader.iter().any(|&next| next < self.sent_at.len()) {
            let arrival = self.arrivals.recv_timeout(ARRIVAL_TIMEOUT).expect("nothing is lost");
            let next = &mut next_of_reader[arrival.reader];

            // One event may stand for several changes of its key.
            for &sent_at in &self.sent_at[*next..=arrival.number] {
                delays.push(arrival.arrived_at.saturating_duration_since(sent_at));
            }
            *next = arrival.number + 1;
        }
        delays
    }
}

/// Runs one exchange in the peer protocol, which gives the key `k` this number as its value.
fn send_record(peer: &mut BufReader<TcpStream>, number: usize) {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis();
    let counter = number % 0x1_0000;
    let value = number.to_string();
    let value_bytes = value.len();
    let turn = format!(
        "hello 2 measured 00000007 {now_ms:012x} 0 0000000000000000\n\
         put {now_ms:012x}{counter:04x}-00000007 1 {value_bytes}\nk{value}\n\n"
    );
    peer.get_mut().write_all(turn.as_bytes()).expect("the node reads");

    let mut line = String::new();
    while !line.starts_with("done ") {
        assert!(!line.starts_with("refuse"), "{line}");
        // An empty line ends the node's turn. Whatever it has asked for, our turn is empty.
        if line == "\n" {
            peer.get_mut().write_all(b"\n").expect("the node reads");
        }

        line.clear();
        let length = peer.read_line(&mut line).expect("the node replies");
        assert!(length > 0, "the node has closed the connection");
    }
}

/// Starts a thread that reports each number that `find_number` finds in a line of the input.
fn spawn_reader(
    reader: usize,
    input: TcpStream,
    report: Sender<Arrival>,
    find_number: fn(&str) -> Option<usize>,
) {
    std::thread::spawn(move || {
        let mut input = BufReader::new(input);
        let mut line = String::new();
        while input.read_line(&mut line).is_ok_and(|length| length > 0) {
            let arrived_at = Instant::now();
            if let Some(number) = find_number(&line)
                && report.send(Arrival { reader, number, arrived_at }).is_err()
            {
                return;
            }
            line.clear();
        }
    });
}

/// Both ends of a new TCP connection.
fn socket_pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("the listener is bound");

    let near = endpoint(address).connect().expect("the listener listens");
    let (far, _) = listener.accept().expect("the near end has connected");
    far.set_nodelay(true).expect("the socket is open");
    (near, far)
}
