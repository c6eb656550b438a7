//! A cluster of real processes on this machine, measured from outside.
//!
//! ```sh
//! cargo build --release
//! cargo run --release --example cluster
//! cargo run --release --example cluster -- --nodes 20 --writes 100
//! ```
//!
//! The options choose one of four benchmarks:
//! - [`table`], the default: how long writes take to be on all nodes, beside Redis.
//! - [`feeds`]: how long a record takes from its arrival at a node to the clients of its feeds.
//! - [`encrypted`]: what encryption adds.
//! - [`costs`]: what single writes, a storm of writes and doing nothing cost.

mod options;
mod table;
mod feeds;
mod encrypted;
mod costs;
mod cluster;
mod load;
mod redis;
mod samples;

#[path = "../../tests/harness/mod.rs"]
mod harness;

use options::{HELP, Options};

fn main() {
    let options = Options::parse().unwrap_or_else(|error| {
        eprintln!("cluster: {error}\n{HELP}");
        std::process::exit(2);
    });

    let binary = &options.binary;
    if let Some(seconds) = options.table_seconds {
        table::measure(binary, &options.table_rates, seconds);
    } else if options.feeds > 0 {
        feeds::measure(binary, options.feeds, options.feed_rate, options.feed_seconds);
    } else if let Some(rounds) = options.encrypted_rounds {
        encrypted::measure(binary, rounds);
    } else {
        costs::measure(&options);
    }
}
