//! How an exchange measures a peer's clock. Only the initiator measures, and only if the reply is
//! prompt.

use super::{hello, turn};
use crate::support::{NOT_FROZEN, WALL, call, member, store};
use gossip_sidecar::internals::core::exchange::Exchange;
use gossip_sidecar::internals::core::store::{MAX_CLOCK_AGE_MS, WallTime};
use gossip_sidecar::internals::core::wire::Message;

/// The offset that an initiator measures if a responder reports `ahead_ms`, `took_ms` after the
/// hello.
fn offset_ms(ahead_ms: i64, took_ms: u64) -> Option<i64> {
    offset_after_jump_ms(ahead_ms, took_ms, 0)
}

/// Like [`offset_ms`], but the initiator's clock is set forward by `set_by_ms` before the reply.
fn offset_after_jump_ms(ahead_ms: i64, took_ms: u64, set_by_ms: i64) -> Option<i64> {
    let mut ours = store(1);
    ours.note_time(WALL, 0);
    let mut initiator = call(member(), &mut ours, WALL);
    turn(&mut initiator, &mut ours);

    let done = Message::Done { node: 2, ahead_ms, taken: 0 };
    let wall = set_by(WALL + took_ms, set_by_ms);
    ours.note_time(wall, took_ms);
    let _ = initiator.receive(&mut ours, done, NOT_FROZEN, wall);

    assert!(initiator.summary().is_complete());
    initiator.summary().verified.clock_offset_ms
}

fn set_by(wall: WallTime, forward_ms: i64) -> WallTime {
    WallTime::from_unix_ms(wall.unix_ms().saturating_add_signed(forward_ms))
}

#[test]
fn a_responder_says_how_far_its_clock_is_ahead_of_the_hello() {
    for ahead_ms in [0, 7, -20_000] {
        let mut ours = store(1);
        let mut theirs = store(2);
        let mut initiator = call(member(), &mut ours, WALL);
        let said = turn(&mut initiator, &mut ours);

        let mut responder = Exchange::respond(member());
        let mut input = &said[..];
        while let Ok(message) = Message::read(&mut input) {
            let _ = responder.receive(&mut theirs, message, NOT_FROZEN, set_by(WALL, ahead_ms));
        }
        let said = turn(&mut responder, &mut theirs);

        let mut done = Vec::new();
        Message::Done { node: 2, ahead_ms, taken: 0 }.write(&mut done);
        assert!(said.ends_with(&done), "{}", String::from_utf8_lossy(&said));
    }
}

#[test]
fn a_responders_clock_was_read_half_way_between_hello_and_reply() {
    assert_eq!(offset_ms(0, 0), Some(0));
    assert_eq!(offset_ms(100, 200), Some(0));
    assert_eq!(offset_ms(7_100, 200), Some(7_000));
    assert_eq!(offset_ms(-6_900, 200), Some(-7_000));
}

#[test]
fn a_clock_that_comes_late_is_not_believed() {
    assert_eq!(offset_ms(500, MAX_CLOCK_AGE_MS - 1), Some(1));
    assert_eq!(offset_ms(500, MAX_CLOCK_AGE_MS), None);
    assert_eq!(offset_ms(0, 20_000), None);
}

#[test]
fn an_initiators_own_clock_may_be_set_before_the_reply() {
    assert_eq!(offset_after_jump_ms(100, 200, 5_000), Some(-5_000));
    assert_eq!(offset_after_jump_ms(100, 200, -5_000), Some(5_000));

    let late = MAX_CLOCK_AGE_MS + 400;
    let set_by_ms = -700;
    assert_eq!(offset_after_jump_ms(700, late, set_by_ms), None, "it only seems to be fresh");
}

#[test]
fn an_initiators_clock_is_not_believed() {
    let mut ours = store(1);
    let late = WALL + 20_000;

    for node in 2..9 {
        let mut responder = Exchange::respond(member());
        for message in [hello(node), Message::End] {
            let _ = responder.receive(&mut ours, message, NOT_FROZEN, late);
        }
        turn(&mut responder, &mut ours);
        assert_eq!(responder.summary().verified.clock_offset_ms, None);
    }

    assert_eq!(ours.cluster_time(late), late.uncorrected());
}

#[test]
fn a_visitor_stays_one_when_its_clock_is_measured_again() {
    let clocks = &mut store(1).peer_clocks;
    clocks.record(2, 2, -5_000, 1);
    clocks.record_start(2, true);

    clocks.record(2, 2, -5_000, 1);
    assert!(clocks.furthest().is_some());

    clocks.forget_visitors();
    assert!(clocks.furthest().is_none());
}
