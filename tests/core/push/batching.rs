//! When writes are sent at once, and when they are held back to travel together.

use gossip_sidecar::internals::core::gossip::Batching;

/// Writes at a steady rate for the first second, and returns how many of the writes cause a send.
fn count_sends(batching: &mut Batching, writes_per_ms: u64) -> usize {
    let mut sends = 0;
    for total_updates in 0..writes_per_ms * 1_000 {
        let now_ms = total_updates / writes_per_ms;
        if batching.poll_send(total_updates, now_ms) {
            sends += 1;
        }
    }
    sends
}

#[test]
fn three_thousand_writes_a_second_wait_for_nothing() {
    let mut batching = Batching::default();

    assert_eq!(count_sends(&mut batching, 3), 3_000);
    assert_eq!(batching.holds_until_ms(), None);
}

#[test]
fn a_flood_is_sent_every_4_ms_until_it_ends() {
    let mut batching = Batching::default();

    // 13 writes leave before the flood is noticed, and then one batch per window.
    assert_eq!(count_sends(&mut batching, 50), 13 + 250);
    assert_eq!(batching.holds_until_ms(), Some(1_000));

    // Seven updates in a window keep the flood going.
    assert!(batching.poll_send(50_000, 1_000));
    assert!(batching.poll_send(50_007, 1_004));
    assert_eq!(batching.holds_until_ms(), Some(1_008));

    // Six end it.
    assert!(batching.poll_send(50_013, 1_008));
    assert_eq!(batching.holds_until_ms(), None);
}

#[test]
fn updates_that_have_come_over_a_long_time_hold_nothing_back() {
    let mut batching = Batching::default();
    assert!(batching.poll_send(0, 0));

    assert!(batching.poll_send(50_000, 1_000));
    assert!(batching.poll_send(50_001, 1_000));
}
