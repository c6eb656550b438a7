//! Nodes in the steady state, and under a steady load.

use super::fill;
use crate::support::{Cluster, Node, eventually, same, wait_until};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Instant;

/// A node's gossip so far, in both directions.
struct Traffic {
    bytes: u64,
    exchanges: u64,
}

impl Traffic {
    fn of(node: &Node) -> Self {
        let stats = node.stats();
        let count = |name: &str| stats[name].parse::<u64>().expect("it is a number");
        Self {
            bytes: count("nBytesSent") + count("nBytesReceived"),
            exchanges: count("nOutSyncs") + count("nInSyncs"),
        }
    }
}

#[test]
fn an_idle_exchange_is_small_however_many_keys_there_are() {
    let cluster = Cluster::start(2, &[("SYNC_INTERVAL", "50ms")]);
    fill(&cluster.nodes[0], 0, 10_000, 10);
    cluster.wait_for_agreement();

    // For some seconds the recent updates go along with each hello, so measure repeatedly.
    let mut before = Traffic::of(&cluster.nodes[0]);
    let bytes = eventually("an exchange of equal nodes takes at most 128 bytes", || {
        let now = Traffic::of(&cluster.nodes[0]);
        let exchanges = now.exchanges - before.exchanges;
        if exchanges < 20 {
            return Err("too few exchanges to measure".into());
        }

        // An average, since bytes and exchanges are counted at different times.
        let bytes = (now.bytes - before.bytes) as f64 / exchanges as f64;
        before = now;
        if bytes <= 128.0 { Ok(bytes) } else { Err(format!("{bytes:.1} bytes")) }
    });

    println!("an idle exchange with 10 000 equal keys: {bytes:.1} bytes of payload, both ways");
    assert_eq!(cluster.nodes[0].count("keys"), 10_000);
}

#[test]
fn a_node_alone_or_with_an_unknown_service_name_logs_little() {
    let alone = Node::alone(&[]);
    let unknown = Node::alone(&[("SERVICE_DNS_NAME", "no-such-name.invalid")]);
    let with_absent_peers = Cluster::addresses(3).start(0, &[]);

    let nodes = [&alone, &unknown, &with_absent_peers];

    wait_until("all have run for five seconds", || {
        nodes.iter().all(|node| node.count("upTimeSecs") >= 5)
    });

    for node in nodes {
        let lines = node.log_lines();
        println!("{lines} lines in five seconds");
        // The start, readiness, and up to five lines a minute for each kind of problem.
        assert!(lines <= 7, "{lines} lines: {}", node.log());
        assert_eq!(node.request("GET", "/healthz", &[]).status, 200);
    }

    assert!(alone.is_ready());
    unknown.wait_for_log("look-up of SERVICE_DNS_NAME fails: no-such-name.invalid: ");
    wait_until("the failure is counted", || unknown.count("nFailedLookUps") > 0);
}

#[test]
fn every_exchange_completes_under_a_write_load() {
    const SECONDS: f64 = 2.0;
    let cluster = Cluster::start(3, &[("SYNC_INTERVAL", "100ms")]);
    let failures = ["nFailedOutSyncs", "nFailedInSyncs", "nRefusedGrammar", "nRefusedBusy"];
    let before = failures.map(|name| cluster.sum(name));
    let exchanges_before = cluster.sum("nOutSyncs");

    let written = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let began = Instant::now();

    std::thread::scope(|scope| {
        for (index, node) in cluster.nodes.iter().enumerate() {
            let written = &written;
            let stop = &stop;
            scope.spawn(move || {
                let mut client = node.client();
                let mut round: u64 = 0;
                while !stop.load(Relaxed) {
                    // New keys and old ones, some of them shared by all writers, with values of
                    // varying length.
                    let key = match round % 3 {
                        0 => format!("/map?k=shared{}", round % 300),
                        _ => format!("/map?k=own{index}-{}", round % 2000),
                    };
                    let value = vec![b'a' + index as u8; (round * 7 % 700) as usize];
                    let response = client.put(&key, &value);
                    assert!(response.status < 300, "{response:?}");
                    written.fetch_add(1, Relaxed);
                    round += 1;
                }
            });
        }

        eventually("enough was written", || {
            let is_enough = began.elapsed().as_secs_f64() > SECONDS && written.load(Relaxed) > 3000;
            same(is_enough, true)
        });
        stop.store(true, Relaxed);
    });

    let rate = written.load(Relaxed) as f64 / began.elapsed().as_secs_f64();
    let exchanges = cluster.sum("nOutSyncs") - exchanges_before;
    println!("{rate:.0} writes a second, and {exchanges} exchanges meanwhile");
    cluster.wait_for_agreement();

    assert_eq!(failures.map(|name| cluster.sum(name)), before, "{failures:?}");
    assert!(exchanges > 10, "{exchanges} exchanges under load");
}
