//! What encryption adds to the time in which a new node fetches 10 000 records, and to the time in
//! which a write reaches all of 3 nodes.
//!
//! Plain and encrypted nodes take turns, so that a busy machine slows both alike.

use crate::cluster::{Cluster, KeyFile, Node, unused_ips, wait};
use crate::load::{Load, Sidecars, Watch};
use crate::samples::Samples;
use std::net::Ipv4Addr;
use std::time::Instant;

const RECORDS: usize = 10_000;
const VALUE_BYTES: usize = 100;
const NEWCOMERS_A_ROUND: usize = 10;

const WRITES_A_SECOND: u64 = 50;
/// How long each of the two clusters is written to in a round.
const WRITE_SECONDS: u64 = 5;

pub fn measure(binary: &str, rounds: usize) {
    let key_file = KeyFile::new();
    measure_newcomers(binary, rounds * NEWCOMERS_A_ROUND, &key_file);
    measure_writes(binary, rounds, &key_file);
}

fn measure_newcomers(binary: &str, count: usize, key_file: &KeyFile) {
    let mut donors = [
        Donor::start(binary, 0, None),
        Donor::start(binary, RECORDS, None),
        Donor::start(binary, RECORDS, Some(key_file)),
    ];
    for _ in 0..count {
        for donor in &mut donors {
            donor.time_a_newcomer(binary);
        }
    }

    let [empty, plain, encrypted] = donors.map(|donor| donor.times_to_ready.percentile_ms(0.5));
    println!("a newcomer, median of {count}: ready without any records in {empty:.1} ms,");
    println!(
        "with {RECORDS} records of {VALUE_BYTES} bytes in {plain:.1} ms, \
         encrypted {encrypted:.1} ms"
    );
    println!("encrypted / plain, without the start: {:.2}", (encrypted - empty) / (plain - empty));
}

fn measure_writes(binary: &str, rounds: usize, key_file: &KeyFile) {
    let clusters = [None, Some(key_file)].map(|key_file| Cluster::start(binary, 3, 0, key_file));
    let mut loads =
        clusters.each_ref().map(|cluster| Load::new(Sidecars::new(cluster, Watch::LongPoll)));

    let mut latencies = [Samples::default(), Samples::default()];
    for _ in 0..rounds {
        for (load, latencies) in loads.iter_mut().zip(&mut latencies) {
            let writes = load.write_for(WRITES_A_SECOND, WRITE_SECONDS);
            latencies.append(load.latencies(&writes));
        }
    }

    let [plain, encrypted] = latencies.map(|latencies| {
        format!("{:.1}/{:.1} ms", latencies.percentile_ms(0.5), latencies.percentile_ms(0.99))
    });
    println!("{WRITES_A_SECOND} writes a second, until they are on all of 3 nodes, p50/p99:");
    println!("plain {plain}, encrypted {encrypted}");
}

/// A node from which one newcomer after another fetches the map.
struct Donor<'a> {
    node: Node,
    /// The address of this node, then that of its newcomers.
    ips: Vec<Ipv4Addr>,
    key_file: Option<&'a KeyFile>,
    times_to_ready: Samples,
}

impl<'a> Donor<'a> {
    fn start(binary: &str, records: usize, key_file: Option<&'a KeyFile>) -> Self {
        let ips = unused_ips(2);
        let node = Node::start(binary, ips[0], &ips, key_file);
        wait("the donor serves", || node.serves("/healthz"));

        for number in 0..records {
            node.write(&format!("key-{number}"), &[b'v'; VALUE_BYTES]);
        }
        wait("the donor is ready", || node.is_ready());

        Self { node, ips, key_file, times_to_ready: Samples::default() }
    }

    /// Measures how long a newcomer takes from its start until it is ready, with all records.
    fn time_a_newcomer(&mut self, binary: &str) {
        let began = Instant::now();
        let newcomer = Node::start(binary, self.ips[1], &self.ips, self.key_file);
        wait("the newcomer is ready", || newcomer.is_ready());
        self.times_to_ready.push(began.elapsed());

        assert_eq!(newcomer.count("keys"), self.node.count("keys"));
        let was_encrypted = newcomer.count("nPlainSyncs") == 0;
        assert_eq!(
            was_encrypted,
            self.key_file.is_some(),
            "exchanges are encrypted if there is a key"
        );
    }
}
