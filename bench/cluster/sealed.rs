//! What sealing adds, measured in rounds that take turns: how long a newcomer takes to get 10 000 records,
//! and how long writes take to be on all of 3 nodes.

use super::table::{Sidecars, Target, latencies, write_for};
use super::{Cluster, Node, addresses, wait};
use gossip_sidecar::sealing::Key;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Instant;

const RECORDS: usize = 10_000;
const VALUE_BYTES: usize = 100;
/// Newcomers of each kind in a round.
const NEWCOMERS: usize = 10;
const WRITES_A_SECOND: u64 = 50;
/// How long each of the two clusters is written to in a round.
const WRITE_SECONDS: u64 = 5;

/// A file with a new key, removed when dropped.
pub struct KeyFile(pub PathBuf);

impl KeyFile {
    pub fn new() -> Self {
        let path = std::env::temp_dir().join(format!("cluster-{}.keys", std::process::id()));
        let key = Key::generate().expect("there is randomness");
        std::fs::write(&path, key.to_base64() + "\n").expect("the folder can be written");
        Self(path)
    }
}

impl Drop for KeyFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

/// A node, and the address of its newcomers.
struct Source<'a> {
    node: Node,
    newcomer: Ipv4Addr,
    all: String,
    key_file: Option<&'a Path>,
    ms: Vec<f64>,
}

impl<'a> Source<'a> {
    fn start(binary: &str, records: usize, key_file: Option<&'a Path>) -> Self {
        let (ips, all) = addresses(2);
        let node = Node::start(binary, ips[0], &all, key_file).expect("the program starts");
        wait("it serves", || node.get("/healthz").is_some());
        for name in 0..records {
            assert!(node.put(&format!("key-{name}"), &[b'v'; VALUE_BYTES]), "a write is taken");
        }
        wait("it is ready", || node.get("/readyz").is_some());
        Self { node, newcomer: ips[1], all, key_file, ms: Vec::new() }
    }

    /// Measures how long a newcomer takes from its start until it is ready, with everything.
    fn measure(&mut self, binary: &str) {
        let began = Instant::now();
        let newcomer =
            Node::start(binary, self.newcomer, &self.all, self.key_file).expect("it starts");
        wait("it is ready", || newcomer.get("/readyz").is_some());
        self.ms.push(began.elapsed().as_secs_f64() * 1e3);
        assert_eq!(newcomer.count("keys"), self.node.count("keys"));
        let sealed = newcomer.count("nSealedSyncs") + newcomer.count("nPlainSyncs") * 1000;
        assert_eq!(
            sealed < 1000,
            self.key_file.is_some(),
            "exchanges are sealed if they are to be"
        );
    }
}

fn at(sorted: &mut [f64], part: f64) -> f64 {
    sorted.sort_by(f64::total_cmp);
    sorted[((sorted.len() - 1) as f64 * part).round() as usize]
}

/// Prints the comparison.
pub fn print(binary: &str, rounds: usize) {
    let file = KeyFile::new();
    newcomers(binary, rounds, &file.0);
    writes(binary, rounds, &file.0);
}

fn newcomers(binary: &str, rounds: usize, key_file: &Path) {
    let mut sources = [(0, None), (RECORDS, None), (RECORDS, Some(key_file))]
        .map(|(records, key_file)| Source::start(binary, records, key_file));
    for _ in 0..rounds * NEWCOMERS {
        sources.iter_mut().for_each(|source| source.measure(binary));
    }
    let [start, plain, sealed] = sources.map(|mut source| at(&mut source.ms, 0.5));
    println!(
        "a newcomer, median of {}: ready without any records in {start:.1} ms,",
        rounds * NEWCOMERS
    );
    println!(
        "with {RECORDS} records of {VALUE_BYTES} bytes in {plain:.1} ms, sealed {sealed:.1} ms"
    );
    println!("sealed / plain, without the start: {:.2}", (sealed - start) / (plain - start));
}

fn writes(binary: &str, rounds: usize, key_file: &Path) {
    let clusters = [None, Some(key_file)].map(|key_file| Cluster::start(binary, 3, 0, key_file));
    let mut sides = clusters.each_ref().map(|cluster| {
        let (target, reports) = Sidecars::watched(&cluster.nodes);
        (target, reports, 1, Vec::new())
    });
    for _ in 0..rounds {
        for (target, reports, next, ms) in &mut sides {
            let written = write_for(target, WRITES_A_SECOND, WRITE_SECONDS, next);
            ms.extend(latencies(&written, reports, target.reporters()));
        }
    }
    let [plain, sealed] = sides.map(|(.., mut ms)| [at(&mut ms, 0.5), at(&mut ms, 0.99)]);
    println!("{WRITES_A_SECOND} writes a second, until they are on all of 3 nodes, p50/p99:");
    println!(
        "plain {:.1}/{:.1} ms, sealed {:.1}/{:.1} ms",
        plain[0], plain[1], sealed[0], sealed[1]
    );
}
