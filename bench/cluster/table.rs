//! How long writes take to be on all nodes, at several rates, beside Redis with as many processes.

use crate::cluster::{Cluster, KeyFile};
use crate::load::{Load, Sidecars, System, Watch};
use crate::redis::Redis;
use crate::samples::percent_of_a_core;
use std::time::Instant;

const CLUSTER_SIZES: [usize; 2] = [3, 12];

/// Writes a second.
const DEFAULT_RATES: [u64; 4] = [10, 50, 200, 1000];

/// Fewer writes would say nothing about p99.
const MIN_WRITES: u64 = 300;

/// Prints a row for each system, and a column for each rate.
pub fn measure(binary: &str, rates: &[u64], seconds: u64) {
    let rates = if rates.is_empty() { &DEFAULT_RATES } else { rates };
    let rate_headings: String = rates.iter().map(|rate| format!("{rate:>18}")).collect();
    println!("p50/p99 ms until a write is on all nodes, and CPU a process in % of a core");
    println!("{:<24}{rate_headings}", "writes a second");

    let key_file = KeyFile::new();
    let variants = [
        ("sidecar", None, Watch::Feed),
        ("sidecar, encrypted", Some(&key_file), Watch::Feed),
        ("sidecar, long polls", None, Watch::LongPoll),
    ];
    for size in CLUSTER_SIZES {
        for (name, key_file, watch) in variants {
            let cluster = Cluster::start(binary, size, 0, key_file);
            let sidecars = Sidecars::new(&cluster, watch);
            print_row(&format!("{size} × {name}"), sidecars, rates, seconds);
        }

        match Redis::start(size) {
            Some(redis) => print_row(&format!("{size} × Redis"), redis, rates, seconds),
            None => println!("Redis is not installed (redis-server)"),
        }
    }
}

fn print_row(name: &str, system: impl System, rates: &[u64], seconds: u64) {
    let mut load = Load::new(system);
    let mut row = format!("{name:<24}");

    for &rate in rates {
        let began = Instant::now();
        let cpu_before = load.system.mean_cpu_time();
        let writes = load.write_for(rate, seconds.max(MIN_WRITES / rate));
        let elapsed = began.elapsed();
        let percent = percent_of_a_core(load.system.mean_cpu_time() - cpu_before, elapsed);

        let latencies = load.latencies(&writes);
        let p50 = latencies.percentile_ms(0.5);
        let p99 = latencies.percentile_ms(0.99);
        let cell = format!("{p50:.2}/{p99:.2} {percent:.1}%");
        row += &format!(" {cell:>17}");
    }

    println!("{row}");
}
