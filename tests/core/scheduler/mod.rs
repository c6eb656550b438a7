//! Whom a node calls and when, seen through the scheduler's public interface.
//!
//! The limits appear here as plain numbers, so that changing one is a decision that a test notices.

mod pod;
mod rounds;
mod back_off;
mod deliveries;
mod pacing;
mod own_address;
mod members;
mod introductions;
mod discovery;
mod transitions;
mod waiting;

use crate::simulator::addresses::to_number;
use fastrand::Rng;
use gossip_sidecar::internals::core::gossip::{Action, Outcome};
use pod::Pod;

/// An interval so long that the timer does not interfere.
const HOUR_MS: u64 = 3_600_000;

/// The address of the node under test, where it is known.
const OWN: u32 = 0;

/// An exchange with a peer that had everything already.
const KNEW_IT: Outcome = Outcome::Complete { moved_records: false };

/// An exchange from which the peer learned something.
const LEARNED_IT: Outcome = Outcome::Complete { moved_records: true };

/// An exchange that moved as much as fits, and left more to move.
const MOVED_SOME: Outcome = Outcome::Incomplete { moved_records: true };

/// An exchange with a peer that merely said that it has more.
const MOVED_NOTHING: Outcome = Outcome::Incomplete { moved_records: false };

/// A call, and when it was made.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Call {
    at_ms: u64,
    peer: u32,
}

/// A scheduler that knows its own address and `count` peers, and has finished its first round.
fn started_pod(count: u32) -> Pod {
    let mut pod = Pod::new(HOUR_MS, 1);
    pod.set_own_address(OWN);
    pod.set_peers((1..=count).collect(), 0);
    assert_eq!(calls_at(&mut pod, 0, |_| KNEW_IT).len(), 1, "the first round");
    pod
}

/// Makes all calls that are due from `from_ms` to `end_ms`. Each ends at once, as `outcome` says.
fn calls_until(
    pod: &mut Pod,
    from_ms: u64,
    end_ms: u64,
    mut outcome: impl FnMut(Call) -> Outcome,
) -> Vec<Call> {
    let mut now_ms = from_ms;
    let mut calls = Vec::new();
    loop {
        match pod.next(now_ms) {
            Action::Exchange { peer, .. } => {
                let call = Call { at_ms: now_ms, peer: to_number(peer) };
                calls.push(call);
                assert!(calls.len() < 100_000, "it calls for ever");
                pod.exchange_ended(to_number(peer), outcome(call), now_ms);
            }
            Action::WaitUntil(ms) => {
                assert!(ms > now_ms, "waiting for {ms} at {now_ms} is a busy loop");
                now_ms = ms;
                if now_ms > end_ms {
                    return calls;
                }
            }
        }
    }
}

/// Makes all calls that are due now.
fn calls_at(pod: &mut Pod, now_ms: u64, outcome: impl FnMut(Call) -> Outcome) -> Vec<Call> {
    calls_until(pod, now_ms, now_ms, outcome)
}

/// Opens the exchange that is due, and returns its peer.
#[track_caller]
fn open_next(pod: &mut Pod, now_ms: u64) -> u32 {
    match pod.next(now_ms) {
        Action::Exchange { peer, .. } => to_number(peer),
        Action::WaitUntil(ms) => panic!("nothing is due from {now_ms} until {ms} ms"),
    }
}

/// When a scheduler that has nothing to do at time 0 wakes up.
#[track_caller]
fn wakes_at_ms(pod: &mut Pod) -> u64 {
    match pod.next(0) {
        Action::WaitUntil(ms) => ms,
        Action::Exchange { peer, .. } => panic!("a call to {peer} is due"),
    }
}

fn peers(calls: &[Call]) -> Vec<u32> {
    calls.iter().map(|call| call.peer).collect()
}

fn sorted(mut peers: Vec<u32>) -> Vec<u32> {
    peers.sort_unstable();
    peers
}

/// The gaps between calls.
fn gaps_ms(calls: &[Call]) -> Vec<u64> {
    calls.windows(2).map(|pair| pair[1].at_ms - pair[0].at_ms).collect()
}

#[test]
fn the_same_seed_leads_to_the_same_actions() {
    let run = |seed| {
        let mut pod = Pod::new(1_000, seed);
        pod.set_own_address(OWN);
        pod.set_peers((1..=20).collect(), 0);

        let mut rng = Rng::with_seed(5);
        let mut random_outcome = |_| match rng.u32(..4) {
            0 => Outcome::Failed,
            1 => LEARNED_IT,
            _ => KNEW_IT,
        };

        let mut calls = Vec::new();
        for step in 0..50 {
            if step % 5 == 0 {
                pod.repair_all();
            }
            let from_ms = step * 700;
            calls.extend(calls_until(&mut pod, from_ms, from_ms + 699, &mut random_outcome));
        }
        calls
    };

    assert!(run(1).len() > 100);
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}
