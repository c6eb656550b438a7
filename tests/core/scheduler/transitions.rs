//! What the log says about peers that join, fail, come back and leave.

use super::pod::Pod;
use super::{HOUR_MS, KNEW_IT, calls_until};
use crate::simulator::addresses::{to_address, to_number};
use gossip_sidecar::internals::core::gossip::{
    Outcome, SyncDemand,
    Transition::{self, Back, Failing, Joined, Left},
    Transitions,
};

/// A pod, and what its log has said.
struct Logged {
    pod: Pod,
    transitions: Transitions,
}

impl Logged {
    fn report(&mut self, now_ms: u64) -> Vec<(Transition, u32)> {
        let transitions = self.transitions.take(&self.pod.members, now_ms);
        transitions.into_iter().map(|(kind, peer)| (kind, to_number(peer))).collect()
    }

    /// Ends an exchange with each of the peers 1 and 2, and returns what the log then says.
    fn both_end(&mut self, outcome: Outcome, now_ms: u64) -> Vec<(Transition, u32)> {
        self.pod.exchange_ended(1, outcome, now_ms);
        self.pod.exchange_ended(2, outcome, now_ms);
        self.report(now_ms)
    }
}

/// Peer 1 has joined, and peer 2 is merely listed. Address 9 has responded without being listed.
fn joined() -> Logged {
    let mut pod = Pod::new(HOUR_MS, 1);
    pod.set_peers(vec![1, 2], 0);
    pod.exchange_ended(1, KNEW_IT, 0);
    pod.exchange_ended(9, KNEW_IT, 0);

    let mut logged = Logged { pod, transitions: Transitions::default() };
    assert_eq!(logged.report(0), [(Joined, 1)]);
    logged
}

#[test]
fn a_deleted_pod_leaves_without_a_warning_and_only_if_it_was_reported() {
    let mut logged = joined();
    assert_eq!(logged.both_end(Outcome::Failed, 5_000), []);
    assert_eq!(logged.both_end(Outcome::Failed, 14_000), []);

    logged.pod.set_peers(vec![], 14_000);
    let reports = [14_000, 23_999, 24_000, 60_000].map(|ms| logged.report(ms));
    assert_eq!(reports, [vec![], vec![], vec![(Left, 1)], vec![]]);
}

#[test]
fn an_address_that_is_missing_from_a_few_answers_neither_leaves_nor_joins_again() {
    let mut logged = joined();
    for (now_ms, listed) in [(5_000, 2), (14_000, 1), (15_000, 2), (24_000, 2), (24_500, 1)] {
        logged.pod.set_peers(vec![listed], now_ms);
        assert_eq!(logged.report(now_ms), []);
    }

    assert_eq!(logged.both_end(KNEW_IT, 60_000), []);
}

#[test]
fn ten_seconds_of_failures_are_reported_once_and_so_is_their_end() {
    let mut logged = joined();
    assert_eq!(logged.both_end(Outcome::Failed, 0), []);
    assert_eq!(logged.report(10_000), [], "one old failure proves nothing");

    assert_eq!(logged.both_end(Outcome::Failed, 10_000), [(Failing, 1), (Failing, 2)]);
    assert_eq!(logged.both_end(Outcome::Failed, 30_000), []);

    assert_eq!(logged.both_end(KNEW_IT, 31_000), [(Back, 1), (Joined, 2)]);
    assert_eq!(logged.both_end(Outcome::Failed, 32_000), [], "the count starts again");
}

#[test]
fn pods_that_refuse_connections_in_their_first_moments_are_retried_soon() {
    let mut pod = Pod::new(1_000, 1);
    pod.set_peers((1..40).collect(), 0);

    // The very first answer would have the pod call them all again anyway.
    pod.exchange_ended(1, KNEW_IT, 0);

    pod.waiting = SyncDemand::Normal;
    assert_eq!(calls_until(&mut pod, 0, 100, |_| Outcome::Failed).len(), 39);

    pod.waiting = SyncDemand::None;
    calls_until(&mut pod, 100, 4_000, |_| KNEW_IT);

    let all_joined = Vec::from_iter((1..40).map(|peer| (Joined, to_address(peer))));
    assert_eq!(Transitions::default().take(&pod.members, 20_000), all_joined);
}
