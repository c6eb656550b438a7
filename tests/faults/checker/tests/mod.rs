//! Breaks each promise once, and shows for each exception that it is no violation.

mod absences;

use super::contents::END_SLACK;
use super::survival::SPREAD;
use super::*;
use crate::history::{End, Process};
use crate::load::WATCH_FOR;

/// Requests, 10 ms apart, to nodes that were never restarted unless the story says so.
#[derive(Default)]
struct Story {
    history: History,
    time: u64,
    contents: Vec<Contents>,
}

impl Story {
    fn add(mut self, node: usize, kind: Kind, value: Option<&str>) -> Self {
        let incarnation = self.incarnation(node);
        self.time += 10_000;
        self.history.operations.push(Operation {
            node,
            incarnation,
            kind,
            key: "key".into(),
            known: None,
            value: value.map(str::to_owned),
            version: None,
            began: self.time,
            ended: self.time + 1_000,
            outcome: Outcome::Acknowledged,
        });
        self
    }

    fn incarnation(&self, node: usize) -> u32 {
        let of_node = self.history.processes.iter().filter(|process| process.id.0 == node);
        1 + of_node.filter(|process| process.end.is_some()).count() as u32
    }

    fn put(self, node: usize, value: &str) -> Self {
        self.add(node, Kind::Put, Some(value))
    }

    fn delete(self, node: usize) -> Self {
        self.add(node, Kind::Delete, None)
    }

    fn get(self, node: usize, value: Option<&str>) -> Self {
        self.add(node, Kind::Get, value)
    }

    fn last(&mut self) -> &mut Operation {
        self.history.operations.last_mut().expect("there is one")
    }

    fn unknown(mut self) -> Self {
        self.last().outcome = Outcome::Unknown("broken".into());
        self
    }

    fn refused(mut self) -> Self {
        self.last().outcome = Outcome::Refused("507".into());
        self
    }

    fn version(mut self, version: &str) -> Self {
        self.last().version = Some(version.into());
        self
    }

    /// Lets the last two operations overlap.
    fn together(mut self) -> Self {
        self.last().began -= 10_000;
        self
    }

    fn ends(mut self, node: usize, end: End) -> Self {
        self.time += 10_000;
        let id = (node, self.incarnation(node));
        let end = Some((self.time, self.time, end));
        match self.history.processes.iter_mut().find(|process| process.id == id) {
            Some(process) => process.end = end,
            None => self.history.processes.push(Process { id, started: 0, ready: None, end }),
        }
        self
    }

    fn kill(self, node: usize) -> Self {
        self.ends(node, End::Lost)
    }

    fn leave(self, node: usize) -> Self {
        self.ends(node, End::HandedOver(2))
    }

    fn start(mut self, node: usize) -> Self {
        self.time += 10_000;
        let id = (node, self.incarnation(node));
        let started = self.time;
        self.history.processes.push(Process { id, started, ready: None, end: None });
        self
    }

    fn ready(mut self, node: usize) -> Self {
        self.time += 10_000;
        let id = (node, self.incarnation(node));
        let mut processes = self.history.processes.iter_mut();
        processes.find(|process| process.id == id).expect("it was started").ready = Some(self.time);
        self
    }

    fn all_have_it(mut self) -> Self {
        self.time += 10_000;
        self.history.known.push(("key".into(), self.time));
        self
    }

    fn disturbed(mut self, us: u64) -> Self {
        self.history.disturbed.push((self.time, self.time + us));
        self
    }

    fn known(mut self, version: &str) -> Self {
        self.last().known = Some(version.into());
        self
    }

    fn outcome(mut self, outcome: Outcome) -> Self {
        self.last().outcome = outcome;
        self
    }

    fn lasting(mut self, us: u64) -> Self {
        self.last().ended = self.last().began + us;
        self.time += us;
        self
    }

    fn later(mut self, us: u64) -> Self {
        self.time += us;
        self
    }

    fn end(mut self, node: usize, value: Option<&str>) -> Self {
        let values = value.map(|value| ("key".to_owned(), value.to_owned())).into_iter().collect();
        self.contents.push(Contents { node, at: self.time + 10_000, values });
        self
    }

    /// The kinds of all violations, and the number of writes that were lost within the promise.
    fn counts(&self) -> (Vec<Broken>, usize) {
        let verdict = check(&self.history, &self.contents);
        let kinds = verdict.violations.iter().map(|(kind, _)| *kind).collect();
        (kinds, verdict.within_promise.len())
    }
}

fn story() -> Story {
    Story::default()
}

const GOOD: (Vec<Broken>, usize) = (vec![], 0);
const WITHIN: (Vec<Broken>, usize) = (vec![], 1);

fn broken(kind: Broken) -> (Vec<Broken>, usize) {
    (vec![kind], 0)
}

#[test]
fn a_valid_history_passes() {
    let story = story().get(1, None).put(0, "a").get(1, None).put(0, "b").get(1, Some("a"));
    let story = story.get(1, Some("b")).delete(0).get(1, None).put(0, "c").get(1, Some("c"));
    assert_eq!(story.end(0, Some("c")).end(1, Some("c")).counts(), GOOD);
}

#[test]
fn a_value_that_nobody_wrote_is_invented() {
    assert_eq!(story().put(0, "a").get(1, Some("x")).counts(), broken(Broken::Invented));
    assert_eq!(
        story().get(1, Some("a")).put(0, "a").counts(),
        broken(Broken::Invented),
        "read too early"
    );
    assert_eq!(
        story().put(0, "a").refused().get(1, Some("a")).counts(),
        broken(Broken::Invented),
        "refused"
    );
    assert_eq!(
        story().get(0, None).end(0, Some("x")).counts(),
        broken(Broken::Invented),
        "at the end"
    );
    assert_eq!(
        story().end(0, Some("x")).counts(),
        broken(Broken::Invented),
        "a key that was never written"
    );
}

#[test]
fn a_write_in_progress_may_be_read() {
    assert_eq!(story().put(0, "a").get(1, Some("a")).together().counts(), GOOD);
    assert_eq!(story().put(0, "a").unknown().get(1, Some("a")).counts(), GOOD);
}

#[test]
fn an_older_value_after_a_newer_one_is_stale() {
    let two = || story().put(0, "a").put(0, "b");
    assert_eq!(two().get(1, Some("b")).get(1, Some("a")).counts(), broken(Broken::Stale));
    assert_eq!(two().get(1, Some("b")).get(2, Some("a")).counts(), GOOD, "another node");
    let killed = two().get(1, Some("b")).kill(1).get(1, Some("a"));
    assert_eq!(killed.counts(), GOOD, "another process");
}

#[test]
fn versions_order_writes_that_times_do_not() {
    let two = || story().put(0, "a").put(1, "b").together();
    let read =
        |first, second| two().get(2, Some("a")).version(first).get(2, Some("b")).version(second);
    assert_eq!(read("2-0", "1-0").counts(), broken(Broken::Stale));
    assert_eq!(read("1-0", "2-0").counts(), GOOD);
    assert_eq!(two().get(2, Some("b")).get(2, Some("a")).counts(), GOOD, "either may win");
}

#[test]
fn a_value_that_disappears_without_a_deletion_is_stale() {
    assert_eq!(story().put(0, "a").get(1, Some("a")).get(1, None).counts(), broken(Broken::Stale));
    let deleted = story().put(0, "a").delete(0).put(0, "b").get(1, Some("b")).get(1, None);
    assert_eq!(deleted.counts(), broken(Broken::Stale), "the deletion is older than what was seen");
    assert_eq!(story().put(0, "a").get(1, Some("a")).delete(0).get(1, None).counts(), GOOD);
    let ended = story().add(0, Kind::PutFor(5), Some("a")).get(1, Some("a")).get(1, None);
    assert_eq!(ended.counts(), GOOD, "it was to end");
}

#[test]
fn a_node_that_does_not_show_its_own_write_is_stale() {
    assert_eq!(story().put(1, "a").put(1, "b").get(1, Some("a")).counts(), broken(Broken::Stale));
    assert_eq!(story().put(1, "a").get(1, None).counts(), broken(Broken::Stale));
    assert_eq!(story().put(1, "a").delete(1).get(1, Some("a")).counts(), broken(Broken::Stale));
    assert_eq!(story().put(1, "a").delete(1).get(1, None).counts(), GOOD);
    assert_eq!(story().put(1, "a").put(1, "b").get(2, Some("a")).counts(), GOOD, "another node");
    assert_eq!(story().put(1, "a").kill(1).get(1, None).counts(), GOOD, "another process");
}

#[test]
fn a_value_that_reappears_is_stale() {
    let deleted = || story().put(0, "a").get(1, Some("a")).delete(0).get(1, None);
    assert_eq!(deleted().get(1, Some("a")).counts(), broken(Broken::Stale));
    assert_eq!(deleted().put(0, "b").get(1, Some("b")).counts(), GOOD);
}

#[test]
fn a_missing_acknowledged_write_is_lost() {
    let two = || story().put(0, "a").put(0, "b");
    assert_eq!(two().end(0, Some("a")).counts(), broken(Broken::Lost));
    assert_eq!(two().end(0, None).counts(), broken(Broken::Lost));
    assert_eq!(two().end(0, None).end(1, None).counts(), broken(Broken::Lost), "told once");
    assert_eq!(
        two().end(0, Some("b")).end(1, Some("a")).counts(),
        broken(Broken::Lost),
        "on one node"
    );
    assert_eq!(
        story().put(0, "a").put(1, "b").end(0, Some("a")).counts(),
        broken(Broken::Lost),
        "another writer"
    );
    let deleted = story().delete(0).put(0, "a").end(0, None);
    assert_eq!(deleted.counts(), broken(Broken::Lost), "the deletion is older");
}

#[test]
fn unacknowledged_writes_may_win_or_lose() {
    let attempted = || story().put(0, "a").put(0, "b").unknown();
    assert_eq!(attempted().end(0, Some("a")).counts(), GOOD);
    assert_eq!(attempted().end(0, Some("b")).counts(), GOOD);
    let late = story().put(0, "a").unknown().put(0, "b");
    assert_eq!(late.end(0, Some("a")).counts(), GOOD, "it may be carried out at last");
    let refused = story().put(0, "a").put(0, "b").refused();
    assert_eq!(refused.end(0, Some("a")).counts(), GOOD);
}

#[test]
fn a_write_that_only_a_killed_process_had_may_be_lost() {
    let killed = || story().put(0, "a").put(0, "b").kill(0);
    assert_eq!(killed().end(1, Some("a")).counts(), WITHIN);
    assert_eq!(killed().end(1, None).counts(), WITHIN);
    assert_eq!(killed().end(1, Some("b")).counts(), GOOD);
    let of_another = story().put(0, "a").put(0, "b").kill(2);
    assert_eq!(of_another.end(1, Some("a")).counts(), broken(Broken::Lost), "another was killed");
    let after = story().kill(0).put(0, "a").end(1, None);
    assert_eq!(after.counts(), broken(Broken::Lost), "the process that wrote it lives");
    let late = story().put(0, "a").later(SPREAD).kill(0).end(1, None);
    assert_eq!(late.counts(), broken(Broken::Lost), "all had it when it was killed");
    let cut_off = story().put(0, "a").disturbed(SPREAD).later(SPREAD).kill(0).end(1, None);
    assert_eq!(cut_off.counts(), WITHIN, "it may have reached nobody until then");
    let mended = story().put(0, "a").disturbed(SPREAD).later(2 * SPREAD).kill(0).end(1, None);
    assert_eq!(mended.counts(), broken(Broken::Lost), "long after it was mended");
}

#[test]
fn what_a_process_has_handed_over_may_not_be_lost() {
    assert_eq!(story().put(0, "a").leave(0).end(1, None).counts(), broken(Broken::Lost));
    let one_heir_killed = story().put(0, "a").leave(0).kill(1).end(2, None);
    assert_eq!(one_heir_killed.counts(), broken(Broken::Lost), "there are two heirs");
    let only_heir = story().put(0, "a").ends(0, End::HandedOver(1)).kill(1).end(2, None);
    assert_eq!(only_heir.counts(), WITHIN);
    let both_killed = story().put(0, "a").leave(0).kill(1).kill(2).end(3, None);
    assert_eq!(both_killed.counts(), WITHIN);
    let deleted = story().put(0, "a").get(1, Some("a")).delete(0).leave(0).end(1, Some("a"));
    assert_eq!(deleted.counts(), broken(Broken::Resurrected));
}

#[test]
fn a_write_that_a_surviving_process_had_may_not_be_lost() {
    let seen = || story().put(0, "a").get(1, Some("a")).kill(0);
    assert_eq!(seen().end(1, None).counts(), broken(Broken::Lost));
    assert_eq!(seen().kill(1).end(2, None).counts(), WITHIN, "both were killed");
    let confirmed = || story().add(0, Kind::PutHeld(1), Some("a")).kill(0);
    assert_eq!(confirmed().end(1, None).counts(), broken(Broken::Lost));
    assert_eq!(confirmed().kill(1).end(2, None).counts(), WITHIN, "both were killed at once");
    assert_eq!(
        confirmed().later(SPREAD).kill(1).end(2, None).counts(),
        broken(Broken::Lost),
        "long afterwards"
    );
}

#[test]
fn a_write_that_n_others_hold_survives_n_kills() {
    let held = || story().add(0, Kind::PutHeld(2), Some("a")).kill(0).kill(1);
    assert_eq!(held().end(3, None).counts(), broken(Broken::Lost));
    assert_eq!(held().kill(2).end(3, None).counts(), WITHIN);
    assert_eq!(held().later(SPREAD).kill(2).end(3, None).counts(), broken(Broken::Lost));
}

#[test]
fn a_deleted_key_that_is_present_is_resurrected() {
    let deleted = || story().put(0, "a").delete(0);
    assert_eq!(deleted().end(0, Some("a")).counts(), broken(Broken::Resurrected));
    assert_eq!(deleted().end(0, None).end(1, Some("a")).counts(), broken(Broken::Resurrected));
    assert_eq!(deleted().end(0, None).counts(), GOOD);
    assert_eq!(deleted().put(0, "b").unknown().end(0, Some("b")).counts(), GOOD);
    assert_eq!(
        deleted().put(0, "b").unknown().end(0, Some("a")).counts(),
        broken(Broken::Resurrected)
    );
}

#[test]
fn a_deletion_that_only_a_killed_process_had_may_be_lost() {
    let killed = || story().put(0, "a").get(1, Some("a")).delete(0);
    assert_eq!(killed().kill(0).end(1, Some("a")).counts(), WITHIN);
    assert_eq!(
        killed().get(1, None).kill(0).end(2, Some("a")).counts(),
        broken(Broken::Resurrected),
        "seen elsewhere"
    );
    assert_eq!(killed().get(2, None).kill(0).end(1, Some("a")).counts(), WITHIN, "never had it");
}

#[test]
fn a_value_with_a_ttl_expires() {
    let put = || story().add(0, Kind::PutFor(500), Some("a"));
    assert_eq!(put().end(0, Some("a")).counts(), GOOD);
    assert_eq!(put().end(0, None).counts(), GOOD);
    assert_eq!(
        put().later(500_000 + END_SLACK).end(0, Some("a")).counts(),
        broken(Broken::Resurrected)
    );
}

#[test]
fn a_version_that_names_two_values_is_ambiguous() {
    let two = |version| {
        let story = story().put(0, "a").put(1, "b").together();
        story.get(2, Some("a")).version("1-0").get(3, Some("b")).version(version)
    };
    assert_eq!(two("1-0").counts(), broken(Broken::Ambiguous));
    assert_eq!(two("2-0").counts(), GOOD);
    let written = story().put(0, "a").version("1-0").put(1, "b").version("1-0");
    assert_eq!(written.counts(), broken(Broken::Ambiguous));
}

#[test]
fn a_later_write_with_a_smaller_version_is_misordered() {
    let two = |second| story().put(0, "a").version("2-0").put(1, "b").version(second);
    assert_eq!(two("1-0").counts(), broken(Broken::Misordered));
    assert_eq!(two("3-0").counts(), GOOD);
    assert_eq!(two("1-0").together().counts(), GOOD, "at the same time");
    let mut jumps = two("1-0");
    jumps.history.clocks_jump = true;
    assert_eq!(jumps.counts(), GOOD, "the clocks jump");
}

#[test]
fn if_match_proceeds_only_if_nothing_newer_was_there() {
    let two = |node| {
        let story = story().put(0, "a").version("1-0").put(0, "b").version("2-0");
        story.add(node, Kind::PutIf, Some("c")).known("1-0").version("3-0")
    };
    assert_eq!(two(0).counts(), broken(Broken::Condition));
    assert_eq!(two(1).counts(), GOOD, "it is local to a pod");
    let twice = story().put(0, "a").version("1-0");
    let twice = twice.add(0, Kind::PutIf, Some("b")).known("1-0").version("2-0");
    let twice = twice.add(0, Kind::PutIf, Some("c")).known("1-0").version("3-0");
    assert_eq!(twice.counts(), broken(Broken::Condition), "only one of two");
}

#[test]
fn if_match_is_refused_only_if_something_may_have_changed() {
    let refused = |node| {
        let story = story().put(0, "a").version("1-0").add(node, Kind::PutIf, Some("b"));
        story.known("1-0").outcome(Outcome::Changed)
    };
    assert_eq!(refused(0).counts(), broken(Broken::Condition));
    assert_eq!(refused(1).counts(), GOOD, "that process may not have had it");
    let written = story().put(0, "a").version("1-0").put(1, "c").version("2-0");
    let written = written.add(0, Kind::PutIf, Some("b")).known("1-0").outcome(Outcome::Changed);
    assert_eq!(written.counts(), GOOD);
    let refused_value = refused(0).get(0, Some("b"));
    assert!(refused_value.counts().0.contains(&Broken::Invented), "it was not written");
}

#[test]
fn a_blocking_query_returns_when_there_is_news_or_its_time_is_over() {
    let us = WATCH_FOR.as_micros() as u64;
    let known = || story().put(0, "a").version("1-0");
    let unchanged = |story: Story, us| {
        let story = story.add(0, Kind::Watch, None).known("1-0").version("1-0");
        story.outcome(Outcome::Unchanged).lasting(us)
    };
    assert_eq!(unchanged(known(), us).counts(), GOOD);
    assert_eq!(unchanged(known(), us / 2).counts(), broken(Broken::Wait), "too early");
    // Another client writes just after the query began, on the same node or another.
    let missed = |node, outcome: Outcome, version: Option<&str>| {
        let story = unchanged(known(), us).outcome(outcome);
        let value = version.map(|_| "b");
        let began = story.time - us;
        let mut story = story.put(node, "b").version("2-0");
        story.last().began = began + 1_000;
        story.last().ended = began + 2_000;
        let count = story.history.operations.len();
        let watch = &mut story.history.operations[count - 2];
        watch.version = version.map(str::to_owned);
        watch.value = value.map(str::to_owned);
        story
    };
    let late = |node| missed(node, Outcome::Acknowledged, Some("2-0"));
    let never = |node| missed(node, Outcome::Unchanged, None);
    assert_eq!(late(0).counts(), broken(Broken::Wait), "it came late");
    assert_eq!(never(0).counts(), broken(Broken::Wait), "it never came");
    assert_eq!([late(1).counts(), never(1).counts()], [GOOD, GOOD], "on another node");
    let mut halted = late(0);
    halted.history.disturbed.push((0, us));
    assert_eq!(halted.counts(), GOOD, "the process may have been halted");
    let news = |version| {
        let story = known().put(0, "b").version("2-0").add(0, Kind::Watch, Some("b"));
        story.known("1-0").version(version)
    };
    assert_eq!(news("2-0").counts(), GOOD);
    let none = known().add(0, Kind::Watch, Some("a")).known("1-0").version("1-0");
    assert_eq!(none.counts(), broken(Broken::Wait), "it was known");
}

#[test]
fn a_process_without_a_key_that_all_had_is_early() {
    let started = || story().put(0, "a").all_have_it().start(1);
    assert_eq!(started().ready(1).get(1, None).counts(), broken(Broken::Early), "ready");
    assert_eq!(started().get(1, None).counts(), broken(Broken::Early), "not ready, and no 503");
    assert_eq!(started().ready(1).get(1, Some("a")).counts(), GOOD);
    let older = story().put(0, "a").start(1).all_have_it().ready(1).get(1, None);
    assert_eq!(older.counts(), GOOD, "it was started before all had it");
    let late = started().later(10_000_000).ready(1).get(1, None);
    assert_eq!(late.counts(), GOOD, "READY_TIMEOUT was over");
    let newcomers = check(&started().ready(1).get(1, Some("a")).history, &[]).newcomers;
    assert_eq!(newcomers, 1);
}

#[test]
fn a_power_cut_may_lose_only_what_was_not_saved_yet() {
    let cut_after = |us, has_snapshots| {
        let mut cut = story().put(0, "a").later(us).kill(0).kill(1).end(1, None);
        cut.history.has_snapshots = has_snapshots;
        cut.counts()
    };
    assert_eq!(cut_after(SAVED_AFTER - 20_000, true), WITHIN);
    assert_eq!(cut_after(SAVED_AFTER, true), broken(Broken::Lost));
    assert_eq!(cut_after(SAVED_AFTER, false), WITHIN);
}

#[test]
fn an_expiry_does_not_uncover_the_value_that_was_replaced() {
    let expired = || story().put(0, "a").add(0, Kind::PutFor(1), Some("b")).later(END_SLACK);
    assert_eq!(expired().end(1, None).counts(), GOOD);
    assert_eq!(expired().end(1, Some("a")).counts(), broken(Broken::Lost));
}
