//! Which deleted values may come back after an absence, and which may not.

use super::story::{STEP, Story, broken, story};
use crate::checker::Excuse::{self, TwoParts, Unconfirmed};
use crate::checker::survival::SPREAD;
use crate::checker::{Broken, JOURNAL_DELAY, SEEN_AFTER, check};
use crate::history::Departure::{self, CutOff, Drained, Frozen, Killed};
use crate::history::{Absence, Kind, Micros};

const TTL: Micros = 4_000_000;
/// More than the steps of a story take together.
const MARGIN: Micros = 100_000;
/// Older values are confirmed, however a node departs.
const OLD: Micros = SEEN_AFTER + JOURNAL_DELAY + MARGIN;

#[derive(PartialEq, Debug)]
enum Judged {
    Good,
    Excused(Excuse),
    Violation(Broken),
}

use Judged::{Excused, Good, Violation};

const RESURRECTED: Judged = Violation(Broken::Resurrected);

impl Story {
    fn depart(mut self, nodes: &[usize], departure: Departure) -> Self {
        self.time += STEP;
        self.history.absences.push(Absence {
            nodes: nodes.to_vec(),
            departure,
            left: self.time,
            returned: Micros::MAX,
            rejoined: Micros::MAX,
        });
        self
    }

    /// Ends the absences of these nodes at the same moment.
    fn rejoin(mut self, nodes: &[usize]) -> Self {
        self.time += STEP;
        for absence in &mut self.history.absences {
            if absence.returned == Micros::MAX && nodes.contains(&absence.nodes[0]) {
                absence.returned = self.time;
                absence.rejoined = self.time;
            }
        }
        self
    }

    /// Node 1 returns once all tombstones are purged, and node 0 has "a" in the end.
    fn comes_back(self) -> Judged {
        self.later(TTL).rejoin(&[1]).has_at_end(0, Some("a")).judged()
    }

    fn judged(mut self) -> Judged {
        self.history.tombstone_ttl = Some(TTL);
        let verdict = check(&self.history, &self.contents);

        match (verdict.violations.first(), verdict.excused.get("key")) {
            (Some(violation), _) => Violation(violation.kind),
            (None, Some(&excuse)) => Excused(excuse),
            (None, None) => Good,
        }
    }
}

/// All nodes have had "a" for long.
fn old_value() -> Story {
    story().put(0, "a").later(OLD)
}

#[test]
fn a_value_may_come_back_only_if_it_was_stored_just_before_an_abrupt_departure() {
    let of_age = |age, how| story().put(0, "a").later(age).depart(&[1], how).delete(0).comes_back();

    let windows =
        [(CutOff, SEEN_AFTER), (Frozen, SEEN_AFTER), (Killed, SEEN_AFTER + JOURNAL_DELAY)];
    for (how, window) in windows {
        assert_eq!(of_age(window - MARGIN, how), Excused(Unconfirmed), "{how:?}");
        assert_eq!(of_age(window + MARGIN, how), RESURRECTED, "{how:?}");
    }
}

#[test]
fn no_permanent_value_may_come_back_after_a_drain() {
    assert_eq!(story().put(1, "a").depart(&[1], Drained).delete(0).comes_back(), RESURRECTED);
}

#[test]
fn a_ttl_is_no_excuse_for_a_value_to_come_back() {
    let written = || story().request(0, Kind::PutFor(60_000), Some("a")).later(OLD);

    assert_eq!(written().depart(&[1], Drained).delete(0).comes_back(), RESURRECTED);
    assert_eq!(written().depart(&[1], CutOff).delete(1).comes_back(), RESURRECTED);
    assert_eq!(written().delete(0).later(OLD).depart(&[1], Drained).comes_back(), RESURRECTED);
}

#[test]
fn of_what_is_written_during_an_absence_only_the_absent_nodes_values_may_come_back() {
    let written_at = |node| story().depart(&[1], CutOff).put(node, "a").delete(0).comes_back();

    assert_eq!(written_at(1), Excused(Unconfirmed));
    assert_eq!(written_at(0), RESURRECTED);
}

#[test]
fn an_absent_node_may_not_forget_its_own_deletion() {
    assert_eq!(story().put(0, "a").depart(&[1], CutOff).delete(1).comes_back(), RESURRECTED);
}

#[test]
fn nothing_may_come_back_while_its_tombstone_lasts() {
    let deleted = || story().put(0, "a").depart(&[1], CutOff).later(TTL).delete(0);
    let back_after = |time| deleted().later(time).rejoin(&[1]).has_at_end(0, Some("a"));

    assert_eq!(back_after(TTL - MARGIN).judged(), RESURRECTED);
    assert_eq!(back_after(TTL).judged(), Excused(Unconfirmed));
    assert_eq!(back_after(TTL).findings(), broken(Broken::Resurrected), "it lasts a day");
}

#[test]
fn a_replaced_value_may_come_back_only_if_its_successor_was_deleted() {
    let replaced = || story().put(0, "a").depart(&[1], CutOff).put(0, "b");

    assert_eq!(replaced().comes_back(), Violation(Broken::Lost));
    assert_eq!(replaced().delete(0).comes_back(), Excused(Unconfirmed));
    assert_eq!(replaced().delete(0).put(0, "c").comes_back(), Violation(Broken::Lost));
}

#[test]
fn a_node_that_returns_with_another_may_lose_its_proof_for_what_is_younger() {
    let both_away = || {
        let first = story().depart(&[2], CutOff).put(0, "a").later(OLD);
        first.depart(&[1], CutOff).delete(0).later(TTL)
    };

    assert_eq!(both_away().rejoin(&[1, 2]).has_at_end(0, Some("a")).judged(), Excused(Unconfirmed));
    assert_eq!(both_away().rejoin(&[2]).comes_back(), RESURRECTED);

    let older = old_value().depart(&[2], CutOff).depart(&[1], CutOff).delete(0).later(TTL);
    assert_eq!(older.rejoin(&[1, 2]).has_at_end(0, Some("a")).judged(), RESURRECTED);
}

#[test]
fn a_node_that_departs_right_after_it_got_old_values_has_no_proof() {
    let departs_after = |story: Story, time| story.later(time).depart(&[1], CutOff).delete(0);

    let started = || old_value().start(1);
    assert_eq!(departs_after(started(), 0).comes_back(), Excused(Unconfirmed));
    assert_eq!(departs_after(started(), OLD).comes_back(), RESURRECTED);

    let brought = || story().depart(&[2], CutOff).put(2, "a").later(OLD).rejoin(&[2]);
    assert_eq!(departs_after(brought(), 0).comes_back(), Excused(Unconfirmed));
    assert_eq!(departs_after(brought(), OLD).comes_back(), RESURRECTED);
}

#[test]
fn each_of_two_parts_may_bring_back_what_the_other_has_deleted() {
    let split = || old_value().depart(&[1, 2], CutOff);
    assert_eq!(split().delete(0).comes_back(), Excused(TwoParts));
    assert_eq!(split().delete(2).comes_back(), Excused(TwoParts));

    let written_apart = || story().depart(&[1, 2], CutOff).put(1, "a");
    assert_eq!(written_apart().delete(0).comes_back(), Excused(TwoParts));
    assert_eq!(written_apart().delete(2).comes_back(), RESURRECTED, "the other part never had it");

    let deleted_before = old_value().delete(0).later(OLD).depart(&[1, 2], CutOff);
    assert_eq!(deleted_before.comes_back(), RESURRECTED);
}

#[test]
fn no_absence_excuses_a_live_key_that_is_dropped() {
    for nodes in [&[1][..], &[1, 2]] {
        let away = story().depart(nodes, CutOff).put(1, "a").later(TTL);
        assert_eq!(away.rejoin(&[1]).has_at_end(1, None).judged(), Violation(Broken::Lost));
    }
}

#[test]
fn a_value_that_is_back_only_for_a_while_is_found() {
    let deleted = || old_value().depart(&[1], CutOff).delete(0).later(SPREAD);
    let read_at = |story: Story, node| story.get(node, Some("a")).has_at_end(0, None).judged();

    assert_eq!(read_at(deleted().rejoin(&[1]), 2), RESURRECTED);
    assert_eq!(read_at(deleted().rejoin(&[1]), 1), Good, "it is still catching up");
    assert_eq!(read_at(deleted().rejoin(&[1]).later(SPREAD), 1), RESURRECTED);
}

#[test]
fn the_expiry_of_a_restored_value_does_not_prove_that_its_deletion_was_saved() {
    let gone_after_ten_seconds = |ttl_ms| {
        let restarted = story().request(0, Kind::PutFor(ttl_ms), Some("a")).delete(0).kill(0);
        let restored = restarted.later(SPREAD).get(0, Some("a"));
        restored.later(10_000_000 - SPREAD).get(0, None).has_at_end(0, None).judged()
    };

    assert_eq!(gone_after_ten_seconds(9_000), Good);
    assert_eq!(gone_after_ten_seconds(60_000), RESURRECTED);
}

#[test]
fn nor_does_a_second_deletion_prove_that_the_first_was_saved() {
    let restored = story().put(0, "a").delete(0).kill(0).later(SPREAD).get(0, Some("a"));

    assert_eq!(restored.delete(0).get(0, None).has_at_end(0, None).judged(), Good);
}

#[test]
fn a_process_may_go_back_only_to_a_value_that_is_excused() {
    let reads_it = |story: Story| {
        let away = story.depart(&[1], CutOff).put(0, "b").delete(0).later(TTL);
        away.rejoin(&[1]).get(0, Some("a")).judged()
    };

    assert_eq!(reads_it(story().put(0, "a")), Excused(Unconfirmed));
    assert_eq!(reads_it(old_value()), Violation(Broken::Stale));
}
