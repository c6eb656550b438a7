//! Large records never hold up small ones.

use crate::support::{NOT_FROZEN, WALL, call, exchange, member, store, store_with, value, values};
use gossip_sidecar::internals::core::exchange::{FULL_TURN_BYTES, Next};
use gossip_sidecar::internals::core::store::{Bucket, Entry};
use gossip_sidecar::internals::core::wire::Message;

/// Three records of `large_bytes` each, and twenty small ones.
fn mixed(large_bytes: usize) -> Vec<Entry> {
    let enlarged = |record: Entry| value(record.key(), record.version, &vec![b'x'; large_bytes]);
    values("large", 3).into_iter().map(enlarged).chain(values("small", 20)).collect()
}

#[test]
fn small_records_leave_first_and_in_a_piece_of_their_own() {
    let mut ours = store_with(1, &mixed(3_000));
    let mut initiator = call(member(), &mut ours, WALL);
    assert_eq!(initiator.reply(&mut ours).next, Next::Listen);
    for message in [Message::List(Bucket::ROOT, Vec::new()), Message::End] {
        assert!(initiator.receive(&mut ours, message, NOT_FROZEN, WALL).is_ok());
    }

    let pieces = std::iter::repeat_with(|| initiator.reply(&mut ours).bytes);
    let counts = pieces.filter(|bytes| !bytes.is_empty()).take(2).map(|bytes| {
        ["small", "large"].map(|key| String::from_utf8_lossy(&bytes).matches(key).count())
    });
    assert_eq!(counts.collect::<Vec<_>>(), [[20, 0], [0, 3]]);
}

#[test]
fn records_that_overflow_a_turn_leave_room_for_all_small_ones() {
    let mut newcomer = store(1);
    let mut giver = store_with(2, &mixed(FULL_TURN_BYTES));

    assert!(!exchange(&mut newcomer, &mut giver, WALL).initiator.is_complete());
    assert!(values("small", 20).iter().all(|record| newcomer.entry(record.key()) == Some(record)));
}
