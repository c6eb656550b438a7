//! Keys that live for a second, as for presence or rate limits, do not fill the store.

use crate::support::{Cluster, eventually, same};
use std::time::{Duration, Instant};

/// Writes 1 000 distinct keys a second with `ttl=1s` to three nodes in turn; returns how long the
/// stores then take to empty.
fn write_and_wait(count: u32) -> Duration {
    let cluster = Cluster::start(3, &[("MAX_STORE_BYTES", "4MiB")]);
    let mut clients: Vec<_> = cluster.nodes.iter().map(|node| node.client()).collect();
    let batch = 100;

    let began = Instant::now();
    for first in (0..count).step_by(batch as usize) {
        let due = Instant::now() + Duration::from_millis(100);
        for number in first..first + batch {
            let response = clients[number as usize % 3].put(&format!("/map/{number}?ttl=1s"), b"1");
            assert_eq!(response.status, 201, "key {number}");
        }
        // This sets the rate. A late batch is not made up for.
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
    }

    let writing = began.elapsed();
    eventually("all stores are empty", || same(cluster.sum("storeBytes"), 0));
    assert!(cluster.sum("nRecordsTaken") > 0);
    println!("{count} keys in {writing:?}, {} bytes of gossip", cluster.sum("nBytesSent"));
    began.elapsed() - writing
}

#[test]
fn short_lived_keys_leave_nothing_behind() {
    write_and_wait(600);
}

/// `KEYS=1000000` takes 17 minutes.
#[test]
#[ignore = "takes two minutes"]
fn a_thousand_short_lived_keys_a_second_fit_into_4_mib() {
    let count = match std::env::var("KEYS") {
        Ok(text) => text.parse().expect("KEYS is a number"),
        Err(_) => 100_000,
    };
    let emptied_in = write_and_wait(count);
    println!("empty after {emptied_in:?}");
}
