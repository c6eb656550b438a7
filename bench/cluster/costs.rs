//! What single writes, a storm of writes and doing nothing cost a cluster.

use crate::cluster::{Cluster, Node, wait};
use crate::options::Options;
use crate::samples::{Samples, cpu_time, percent_of_a_core};
use gossip_sidecar::internals::cli::map_target;
use std::thread::sleep;
use std::time::{Duration, Instant};

const STORM_SECONDS: u64 = 5;

/// The counter in `/stats` of the exchanges that a node has initiated.
const EXCHANGES: &str = "nOutSyncs";
const BYTES_SENT: &str = "nBytesSent";

pub fn measure(options: &Options) {
    let cluster = Cluster::start(&options.binary, options.nodes, options.dead, None);
    for number in 0..options.keys {
        cluster.nodes[0].write(&format!("key-{number:08}"), &[b'v'; 100]);
    }
    wait("all agree", || cluster.agrees());

    if options.writes > 0 {
        single_writes(&cluster, options);
    }
    if options.storm_rate > 0 {
        storm(&cluster, options.storm_rate);
    }
    if options.idle_seconds > 0 {
        at_rest(&cluster, Duration::from_secs(options.idle_seconds));
    }
}

fn single_writes(cluster: &Cluster, options: &Options) {
    // Lets the nodes try each dead address once, and finish spreading the earlier writes.
    sleep(Duration::from_secs(3));

    let exchanges_before = cluster.sum(EXCHANGES);
    let bytes_before = cluster.sum(BYTES_SENT);
    let began = Instant::now();
    let mut times = Samples::default();
    for number in 0..options.writes {
        times.push(time_to_spread(cluster, &format!("write-{number}")));
        sleep(Duration::from_millis(fastrand::u64(0..=2 * options.gap_ms)));
    }
    let exchanges = (cluster.sum(EXCHANGES) - exchanges_before) as f64;
    let bytes = (cluster.sum(BYTES_SENT) - bytes_before) as f64;

    // Each node's timer starts one exchange a second, whether or not anything is written.
    let nodes = cluster.nodes.len();
    let timer_exchanges = began.elapsed().as_secs_f64() * nodes as f64;
    let per_write_and_node = (exchanges - timer_exchanges) / (options.writes * nodes) as f64;
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|share| times.lower_percentile_ms(share));

    println!("{nodes} nodes, {} dead addresses, {} writes", options.dead, options.writes);
    println!("to all nodes: p50 {p50:.1} ms, p99 {p99:.1} ms, max {max:.1} ms");
    println!("exchanges a write and node: {per_write_and_node:.2}, without the timer's");
    println!("bytes an exchange, both ways: {:.0}", bytes / exchanges);
}

/// Writes a new key at a random node, and returns how long it then takes to be on all nodes.
fn time_to_spread(cluster: &Cluster, key: &str) -> Duration {
    let target = map_target([key]);
    cluster.nodes[fastrand::usize(..cluster.nodes.len())].write(key, b"v");

    let mut lacking: Vec<&Node> = cluster.nodes.iter().collect();
    wait("the write is everywhere", || {
        lacking.retain(|node| !node.serves(&target));
        lacking.is_empty()
    })
}

fn storm(cluster: &Cluster, writes_a_second: u64) {
    let nodes = &cluster.nodes;
    let exchanges_before: Vec<u64> = nodes.iter().map(|node| node.count(EXCHANGES)).collect();

    let began = Instant::now();
    let writes_due = || began.elapsed().as_millis() as u64 * writes_a_second / 1000;
    let mut written = 0;
    while began.elapsed() < Duration::from_secs(STORM_SECONDS) {
        while written < writes_due() {
            nodes[0].write(&format!("storm-{written}"), b"v");
            written += 1;
        }
        sleep(Duration::from_millis(1));
    }

    let mut exchange_rates = Vec::new();
    for (node, before) in nodes.iter().zip(exchanges_before) {
        exchange_rates.push((node.count(EXCHANGES) - before) as f64 / STORM_SECONDS as f64);
    }
    let lag = wait("all agree after the storm", || cluster.agrees());

    let most = exchange_rates.iter().copied().fold(0.0, f64::max);
    let mean = exchange_rates.iter().sum::<f64>() / nodes.len() as f64;
    println!("storm: {} writes a second taken by one node", written / STORM_SECONDS);
    println!("exchanges called a second and node: mean {mean:.1}, most {most:.1}");
    println!("all agree {:.0} ms after the last write", lag.as_secs_f64() * 1e3);
}

fn at_rest(cluster: &Cluster, time: Duration) {
    wait("all agree", || cluster.agrees());
    // Nodes pass a write on for a little while after all have it.
    sleep(Duration::from_secs(2));

    let cpu_before: Vec<_> = cluster.nodes.iter().map(|node| cpu_time(&node.process)).collect();
    sleep(time);

    for (node, before) in cluster.nodes.iter().zip(cpu_before) {
        let percent = percent_of_a_core(cpu_time(&node.process) - before, time);
        let resident = node.process.proc_dir().resident_kib().expect("the node is running");
        let ip = node.http.address.ip();
        println!("at rest {ip}: {percent:.3} % of a core, {resident} kB resident");
    }
}
