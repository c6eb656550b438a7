//! After a burst of writes, a relay sends them without comparing them one by one.

use crate::support::{
    Hook, Outcome, WALL_MS, contents, exchange_knowing, finish_exchange, has_all, isolated_member,
    member, store_with, values,
};
use gossip_sidecar::{Exchange, FULL_TURN_BYTES, Identity, Known, Store, Subtree};
use std::ops::ControlFlow::Continue;

/// Two stores that were equal before the first took a burst of writes.
struct Burst {
    writer: Store,
    head: Store,
    known: Known,
}

impl Burst {
    fn new(writes: usize, keys: usize, value_bytes: usize) -> Self {
        let [mut writer, head] = [1, 2].map(|node| store_with(node, &values("key", 5_000)));
        let known = Known { node: Some(2), revision: writer.revision() };
        for index in 0..writes {
            let _ = writer.put(
                &format!("key-{}", index % keys),
                vec![b'x'; value_bytes],
                None,
                WALL_MS,
            );
        }
        Self { writer, head, known }
    }

    fn relay_with(&mut self, [writer, head]: [Identity; 2], hook: Hook<'_>) -> Outcome {
        let subtree = Some(Subtree::default());
        let relay = Exchange::initiate(writer, &mut self.writer, WALL_MS, subtree, self.known);
        finish_exchange(
            [relay, Exchange::respond(head)],
            [&mut self.writer, &mut self.head],
            WALL_MS,
            hook,
        )
    }

    fn relay_as(&mut self, sides: [Identity; 2]) -> Outcome {
        let outcome = self.relay_with(sides, &mut |_, _, _| Continue(()));
        assert!(outcome.initiator.confirmed && contents(&self.writer) == contents(&self.head));
        outcome
    }

    fn relay(&mut self) -> Outcome {
        self.relay_as([member(), member()])
    }
}

fn has_backlog(outcome: &Outcome) -> bool {
    outcome.transcript().contains("initiator  row - ")
}

#[test]
fn a_burst_takes_two_round_trips_and_sends_the_last_value_of_each_key() {
    for (writes, keys) in [(100, 100), (4_000, 4_000), (4_000, 100)] {
        let outcome = Burst::new(writes, keys, 100).relay();
        assert!(has_backlog(&outcome) && outcome.overhead_bytes() < 1_500);
        assert_eq!(outcome.round_trips(), 2);
        assert!(outcome.initiator.sent <= keys as u64 + 16, "only the hello's are repeated");
    }
}

#[test]
fn what_the_backlog_leaves_out_is_found_by_comparison() {
    let too_long = Burst::new(5_000, 5_000, 1);
    let [mut misjudged, mut mutual] = [(); 2].map(|()| Burst::new(200, 200, 1));
    misjudged.known.revision += 100;
    let _ = mutual.head.put("theirs", Vec::new(), None, WALL_MS);
    for mut burst in [too_long, misjudged, mutual] {
        let outcome = burst.relay();
        assert!(has_backlog(&outcome) && outcome.round_trips() > 2);
    }
}

#[test]
fn nothing_is_sent_unasked_if_it_is_large_or_a_side_is_isolated() {
    assert!(!has_backlog(&Burst::new(200, 200, 500).relay()));
    for sides in [[isolated_member(), member()], [member(), isolated_member()]] {
        assert!(!has_backlog(&Burst::new(200, 200, 1).relay_as(sides)));
    }
}

#[test]
fn a_head_that_has_most_of_the_burst_from_elsewhere_gets_no_backlog() {
    let mut burst = Burst::new(200, 200, 1);
    for index in 5..200 {
        let entry = burst.writer.entry(&format!("key-{index}")).unwrap();
        let _ = burst.head.merge(entry.clone(), WALL_MS);
    }
    assert!(!has_backlog(&burst.relay()));
}

#[test]
fn outside_a_relay_only_a_short_backlog_is_sent() {
    for (writes, is_sent) in [(1_000, true), (1_100, false)] {
        let Burst { mut writer, mut head, known } = Burst::new(writes, writes, 1);
        assert_eq!(has_backlog(&exchange_knowing(&mut writer, &mut head, known, WALL_MS)), is_sent);
    }
}

#[test]
fn a_writer_that_outruns_its_backlog_is_still_confirmed() {
    let mut burst = Burst::new(200, 200, 300);
    let (before, mut written) = (contents(&burst.writer), 0);
    let outcome = burst.relay_with([member(), member()], &mut |writer, head, _| {
        // Only until the head begins to read the backlog.
        for _ in (0..60).filter(|_| head.revision() < 5_100) {
            written += 1;
            let _ = writer.put(&format!("more-{written}"), vec![b'x'; 300], None, WALL_MS);
        }
        Continue(())
    });
    assert!(has_backlog(&outcome) && outcome.turns[2].len() < FULL_TURN_BYTES / 2);
    assert!(outcome.initiator.confirmed && has_all(&burst.head, &before));
}
