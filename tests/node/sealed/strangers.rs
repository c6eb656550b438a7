//! Many strangers at once.

use super::{Caller, first_turn, fresh_key, node, send_and_read};
use crate::support::{eventually, same};
use std::time::{Duration, Instant};

#[test]
fn sessions_are_opened_at_a_bounded_pace() {
    const REPLAYS: u32 = 100;
    // What addresses get that are listed, or loopback.
    const AT_ONCE: u64 = 64;
    const THEN_EVERY: Duration = Duration::from_millis(10);
    let key = fresh_key();
    let (node, _file) = node(&key);
    let recorded = Caller::new(&node, &key, "default").seal(&first_turn("replayed", "value"));
    let began = Instant::now();
    // Several at a time, so that a slow machine can be too fast for the node as well.
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..REPLAYS).for_each(|_| drop(send_and_read(&node, &recorded))));
        }
    });
    let count = || (node.count("nRefusedUnproven"), node.count("nRefusedBusy"));
    eventually("all are counted", || {
        let (opened, busy) = count();
        same(opened + busy, u64::from(4 * REPLAYS))
    });
    let (opened, busy) = count();
    let elapsed = began.elapsed();
    let earned = AT_ONCE + 1 + (elapsed.as_millis() / THEN_EVERY.as_millis()) as u64;
    println!("{opened} sessions were opened in {elapsed:?}, {busy} were refused");
    assert!(opened <= earned, "{opened} sessions in {elapsed:?}, {earned} at most");
    assert!(opened >= AT_ONCE.min(earned), "{opened} sessions");
    assert!(busy > 0 || earned > u64::from(4 * REPLAYS), "none was refused in {elapsed:?}");
    assert_eq!(node.get("replayed"), None);
}
