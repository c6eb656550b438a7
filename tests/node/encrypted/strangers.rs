//! Strangers: other programs, and many callers at once who replay a recorded first frame.

use super::{Caller, first_turn, fresh_key, node, send_and_read};
use crate::support::{eventually, same};
use std::time::{Duration, Instant};

#[test]
fn an_http_request_is_not_taken_for_a_peer_without_a_key() {
    let (node, _file) = node(&fresh_key());
    send_and_read(&node, b"GET /metrics HTTP/1.1\r\nHost: pod\r\n\r\n");

    node.wait_for_log("not the gossip protocol");
    assert_eq!(node.count("nRefusedPlain"), 0);
    assert!(!node.log().contains("GOSSIP_KEY_MODE requires"));
}

#[test]
fn sessions_are_opened_at_a_bounded_pace() {
    const REPLAYS: u32 = 100;
    // The node's rate limit for callers from loopback or from a listed address.
    const BURST: u64 = 64;
    const REFILL_INTERVAL: Duration = Duration::from_millis(10);

    let key = fresh_key();
    let (node, _file) = node(&key);
    let recorded = Caller::new(&node, &key, "default").encrypt(&first_turn("replayed", "value"));

    let began = Instant::now();
    // Four callers at a time, so that even a slow machine exceeds the rate limit.
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..REPLAYS {
                    send_and_read(&node, &recorded);
                }
            });
        }
    });

    let count = || (node.count("nRefusedUnproven"), node.count("nRefusedBusy"));
    eventually("all are counted", || {
        let (opened, busy) = count();
        same(opened + busy, u64::from(4 * REPLAYS))
    });

    let (opened, busy) = count();
    let elapsed = began.elapsed();
    let allowed = BURST + 1 + (elapsed.as_millis() / REFILL_INTERVAL.as_millis()) as u64;
    println!("{opened} sessions were opened in {elapsed:?}, {busy} were refused");
    assert!(opened <= allowed, "{opened} sessions in {elapsed:?}, {allowed} at most");
    assert!(opened >= BURST.min(allowed), "{opened} sessions");
    assert!(busy > 0 || allowed > u64::from(4 * REPLAYS), "none was refused in {elapsed:?}");
    assert_eq!(node.get("replayed"), None);
}
