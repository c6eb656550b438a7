//! What the log says about peers that join, fail, come back and leave.

use super::{HOUR_MS, KNEW_IT, scheduler};
use gossip_sidecar::Transition::{self, Back, Failing, Joined, Left};
use gossip_sidecar::news::Outbox;
use gossip_sidecar::{Action, Event, Failure, Members, Outcome, Outreach, Scheduler};

/// Peer 1 has joined, and peer 2 is merely listed. Address 9 has responded without being listed.
fn joined() -> Scheduler<u32> {
    let mut scheduler = scheduler(HOUR_MS, 1);
    scheduler.set_peers(vec![1, 2], 0);
    scheduler.exchange_ended(1, KNEW_IT, 0);
    scheduler.exchange_ended(9, KNEW_IT, 0);
    assert_eq!(scheduler.take_transitions(0), [(Joined, 1)]);
    scheduler
}

/// Ends an exchange with each of the peers 1 and 2, and returns what the log then says.
fn both_end(
    scheduler: &mut Scheduler<u32>,
    outcome: Outcome,
    now_ms: u64,
) -> Vec<(Transition, u32)> {
    scheduler.exchange_ended(1, outcome, now_ms);
    scheduler.exchange_ended(2, outcome, now_ms);
    scheduler.take_transitions(now_ms)
}

#[test]
fn a_deleted_pod_leaves_without_a_warning_and_only_if_it_was_reported() {
    let mut scheduler = joined();
    assert_eq!(both_end(&mut scheduler, Outcome::Failed, 5_000), []);
    assert_eq!(both_end(&mut scheduler, Outcome::Failed, 14_000), []);

    scheduler.set_peers(vec![], 14_000);
    let reports = [14_000, 23_999, 24_000, 60_000].map(|ms| scheduler.take_transitions(ms));
    assert_eq!(reports, [vec![], vec![], vec![(Left, 1)], vec![]]);
}

#[test]
fn an_address_that_is_missing_from_a_few_answers_neither_leaves_nor_joins_again() {
    let mut scheduler = joined();
    for (now_ms, listed) in [(5_000, 2), (14_000, 1), (15_000, 2), (24_000, 2), (24_500, 1)] {
        scheduler.set_peers(vec![listed], now_ms);
        assert_eq!(scheduler.take_transitions(now_ms), []);
    }

    assert_eq!(both_end(&mut scheduler, KNEW_IT, 60_000), []);
}

#[test]
fn ten_seconds_of_failures_are_reported_once_and_so_is_their_end() {
    let mut scheduler = joined();
    assert_eq!(both_end(&mut scheduler, Outcome::Failed, 0), []);
    assert_eq!(scheduler.take_transitions(10_000), [], "one old failure proves nothing");

    assert_eq!(both_end(&mut scheduler, Outcome::Failed, 10_000), [(Failing, 1), (Failing, 2)]);
    assert_eq!(both_end(&mut scheduler, Outcome::Failed, 30_000), []);

    assert_eq!(both_end(&mut scheduler, KNEW_IT, 31_000), [(Back, 1), (Joined, 2)]);
    assert_eq!(both_end(&mut scheduler, Outcome::Failed, 32_000), [], "the count starts again");
}

#[test]
fn pods_that_refuse_connections_in_their_first_moments_are_retried_soon() {
    let mut scheduler = scheduler(1_000, 1);
    let mut members = Members::default();
    scheduler.set_peers((1..40).collect(), 0);
    let mut outbox = Outbox::default();

    let mut now_ms = 0;
    let mut refused = 0;
    while now_ms < 4_000 {
        let is_early = now_ms < 100;
        let outreach = if is_early { Outreach::Reachable } else { Outreach::Normal };
        match scheduler.step(&mut members, &mut outbox, outreach, now_ms) {
            Action::WaitUntil(ms) => now_ms = ms,
            Action::Exchange { peer, .. } => {
                let outcome = if is_early {
                    refused += 1;
                    Err(Failure::default())
                } else {
                    Ok(KNEW_IT)
                };
                scheduler.handle(Event::Ended(peer, outcome), &mut members, &mut outbox, now_ms);
            }
        }
    }

    assert_eq!(refused, 39);
    assert_eq!(
        scheduler.take_transitions(20_000),
        Vec::from_iter((1..40).map(|peer| (Joined, peer)))
    );
}
