//! Breaks each promise once, and shows for each exception that it is no violation.

mod story;
mod absences;

use super::contents::TTL_SLACK;
use super::survival::SPREAD;
use super::{Broken, check};
use crate::history::{Fate, Kind, Micros, Outcome, Span};
use crate::load::WATCH_FOR;
use story::{GOOD, MAY_BE_LOST, STEP, Story, broken, story};

#[test]
fn a_valid_history_passes() {
    let story = story().get(1, None).put(0, "a").get(1, None).put(0, "b").get(1, Some("a"));
    let story = story.get(1, Some("b")).delete(0).get(1, None).put(0, "c").get(1, Some("c"));
    assert_eq!(story.has_at_end(0, Some("c")).has_at_end(1, Some("c")).findings(), GOOD);
}

#[test]
fn a_value_that_nobody_wrote_is_invented() {
    assert_eq!(story().put(0, "a").get(1, Some("x")).findings(), broken(Broken::Invented));
    assert_eq!(
        story().get(1, Some("a")).put(0, "a").findings(),
        broken(Broken::Invented),
        "read too early"
    );
    assert_eq!(
        story().put(0, "a").refused().get(1, Some("a")).findings(),
        broken(Broken::Invented),
        "refused"
    );
    assert_eq!(
        story().get(0, None).has_at_end(0, Some("x")).findings(),
        broken(Broken::Invented),
        "at the end"
    );
    assert_eq!(
        story().has_at_end(0, Some("x")).findings(),
        broken(Broken::Invented),
        "a key that was never written"
    );
}

#[test]
fn a_deletion_of_an_absent_key_explains_only_the_loss_of_earlier_writes_on_other_nodes() {
    let delete_absent = |story: Story, node| story.request(node, Kind::DeleteAbsent, None);

    assert_eq!(delete_absent(story().put(0, "a"), 1).has_at_end(0, None).findings(), GOOD);
    assert_eq!(delete_absent(story().put(0, "a"), 0).findings(), broken(Broken::Stale));
    assert_eq!(
        delete_absent(story(), 1).put(0, "a").has_at_end(0, None).findings(),
        broken(Broken::Lost)
    );
}

#[test]
fn a_write_in_progress_may_be_read() {
    assert_eq!(story().put(0, "a").get(1, Some("a")).together().findings(), GOOD);
    assert_eq!(story().put(0, "a").unknown().get(1, Some("a")).findings(), GOOD);
}

#[test]
fn an_older_value_after_a_newer_one_is_stale() {
    let two = || story().put(0, "a").put(0, "b");
    assert_eq!(two().get(1, Some("b")).get(1, Some("a")).findings(), broken(Broken::Stale));
    assert_eq!(two().get(1, Some("b")).get(2, Some("a")).findings(), GOOD, "another node");

    let killed = two().get(1, Some("b")).kill(1).get(1, Some("a"));
    assert_eq!(killed.findings(), GOOD, "another process");
}

#[test]
fn versions_order_writes_that_times_do_not() {
    let two = || story().put(0, "a").put(1, "b").together();
    let read =
        |first, second| two().get(2, Some("a")).version(first).get(2, Some("b")).version(second);
    assert_eq!(read("2-0", "1-0").findings(), broken(Broken::Stale));
    assert_eq!(read("1-0", "2-0").findings(), GOOD);
    assert_eq!(two().get(2, Some("b")).get(2, Some("a")).findings(), GOOD, "either may win");
}

#[test]
fn a_value_that_disappears_without_a_deletion_is_stale() {
    assert_eq!(
        story().put(0, "a").get(1, Some("a")).get(1, None).findings(),
        broken(Broken::Stale)
    );

    let deleted = story().put(0, "a").delete(0).put(0, "b").get(1, Some("b")).get(1, None);
    assert_eq!(
        deleted.findings(),
        broken(Broken::Stale),
        "the deletion is older than what was seen"
    );
    assert_eq!(story().put(0, "a").get(1, Some("a")).delete(0).get(1, None).findings(), GOOD);

    let ended = story().request(0, Kind::PutFor(5), Some("a")).get(1, Some("a")).get(1, None);
    assert_eq!(ended.findings(), GOOD, "it was to end");
}

#[test]
fn a_node_that_does_not_show_its_own_write_is_stale() {
    assert_eq!(story().put(1, "a").put(1, "b").get(1, Some("a")).findings(), broken(Broken::Stale));
    assert_eq!(story().put(1, "a").get(1, None).findings(), broken(Broken::Stale));
    assert_eq!(story().put(1, "a").delete(1).get(1, Some("a")).findings(), broken(Broken::Stale));
    assert_eq!(story().put(1, "a").delete(1).get(1, None).findings(), GOOD);
    assert_eq!(story().put(1, "a").put(1, "b").get(2, Some("a")).findings(), GOOD, "another node");
    assert_eq!(story().put(1, "a").kill(1).get(1, None).findings(), GOOD, "another process");
}

#[test]
fn a_value_that_reappears_is_stale() {
    let deleted = || story().put(0, "a").get(1, Some("a")).delete(0).get(1, None);
    assert_eq!(deleted().get(1, Some("a")).findings(), broken(Broken::Stale));
    assert_eq!(deleted().put(0, "b").get(1, Some("b")).findings(), GOOD);
}

#[test]
fn a_missing_acknowledged_write_is_lost() {
    let two = || story().put(0, "a").put(0, "b");
    assert_eq!(two().has_at_end(0, Some("a")).findings(), broken(Broken::Lost));
    assert_eq!(two().has_at_end(0, None).findings(), broken(Broken::Lost));
    assert_eq!(
        two().has_at_end(0, None).has_at_end(1, None).findings(),
        broken(Broken::Lost),
        "reported once"
    );
    assert_eq!(
        two().has_at_end(0, Some("b")).has_at_end(1, Some("a")).findings(),
        broken(Broken::Lost),
        "on one node"
    );
    assert_eq!(
        story().put(0, "a").put(1, "b").has_at_end(0, Some("a")).findings(),
        broken(Broken::Lost),
        "another writer"
    );

    let deleted = story().delete(0).put(0, "a").has_at_end(0, None);
    assert_eq!(deleted.findings(), broken(Broken::Lost), "the deletion is older");
}

#[test]
fn unacknowledged_writes_may_win_or_lose() {
    let attempted = || story().put(0, "a").put(0, "b").unknown();
    assert_eq!(attempted().has_at_end(0, Some("a")).findings(), GOOD);
    assert_eq!(attempted().has_at_end(0, Some("b")).findings(), GOOD);

    let late = story().put(0, "a").unknown().put(0, "b");
    assert_eq!(late.has_at_end(0, Some("a")).findings(), GOOD, "it may be carried out at last");

    let refused = story().put(0, "a").put(0, "b").refused();
    assert_eq!(refused.has_at_end(0, Some("a")).findings(), GOOD);
}

#[test]
fn a_write_that_only_a_killed_process_had_may_be_lost() {
    let killed = || story().put(0, "a").put(0, "b").kill(0);
    assert_eq!(killed().has_at_end(1, Some("a")).findings(), MAY_BE_LOST);
    assert_eq!(killed().has_at_end(1, None).findings(), MAY_BE_LOST);
    assert_eq!(killed().has_at_end(1, Some("b")).findings(), GOOD);

    let of_another = story().put(0, "a").put(0, "b").kill(2);
    assert_eq!(
        of_another.has_at_end(1, Some("a")).findings(),
        broken(Broken::Lost),
        "another was killed"
    );

    let after = story().kill(0).put(0, "a").has_at_end(1, None);
    assert_eq!(after.findings(), broken(Broken::Lost), "the process that wrote it lives");

    let late = story().put(0, "a").later(SPREAD).kill(0).has_at_end(1, None);
    assert_eq!(late.findings(), broken(Broken::Lost), "all had it when it was killed");

    let cut_off = story().put(0, "a").disturbed(SPREAD).later(SPREAD).kill(0).has_at_end(1, None);
    assert_eq!(cut_off.findings(), MAY_BE_LOST, "it may have reached nobody until then");

    let mended =
        story().put(0, "a").disturbed(SPREAD).later(2 * SPREAD).kill(0).has_at_end(1, None);
    assert_eq!(mended.findings(), broken(Broken::Lost), "long after it was mended");
}

#[test]
fn what_a_process_has_handed_over_may_not_be_lost() {
    assert_eq!(story().put(0, "a").leave(0).has_at_end(1, None).findings(), broken(Broken::Lost));

    let one_of_two_killed = story().put(0, "a").leave(0).kill(1).has_at_end(2, None);
    assert_eq!(one_of_two_killed.findings(), broken(Broken::Lost), "two peers have it");

    let only_receiver_killed =
        story().put(0, "a").exit(0, Fate::HandedOver(1)).kill(1).has_at_end(2, None);
    assert_eq!(only_receiver_killed.findings(), MAY_BE_LOST);

    let both_killed = story().put(0, "a").leave(0).kill(1).kill(2).has_at_end(3, None);
    assert_eq!(both_killed.findings(), MAY_BE_LOST);

    let deleted = story().put(0, "a").get(1, Some("a")).delete(0).leave(0).has_at_end(1, Some("a"));
    assert_eq!(deleted.findings(), broken(Broken::Resurrected));
}

#[test]
fn a_write_that_a_surviving_process_had_may_not_be_lost() {
    let seen = || story().put(0, "a").get(1, Some("a")).kill(0);
    assert_eq!(seen().has_at_end(1, None).findings(), broken(Broken::Lost));
    assert_eq!(seen().kill(1).has_at_end(2, None).findings(), MAY_BE_LOST, "both were killed");

    let confirmed = || story().request(0, Kind::PutHeld(1), Some("a")).kill(0);
    assert_eq!(confirmed().has_at_end(1, None).findings(), broken(Broken::Lost));
    assert_eq!(
        confirmed().kill(1).has_at_end(2, None).findings(),
        MAY_BE_LOST,
        "both were killed at once"
    );
    assert_eq!(
        confirmed().later(SPREAD).kill(1).has_at_end(2, None).findings(),
        broken(Broken::Lost),
        "long afterwards"
    );
}

#[test]
fn a_write_that_n_others_hold_survives_n_kills() {
    let held = || story().request(0, Kind::PutHeld(2), Some("a")).kill(0).kill(1);
    assert_eq!(held().has_at_end(3, None).findings(), broken(Broken::Lost));
    assert_eq!(held().kill(2).has_at_end(3, None).findings(), MAY_BE_LOST);
    assert_eq!(held().later(SPREAD).kill(2).has_at_end(3, None).findings(), broken(Broken::Lost));
}

#[test]
fn a_holder_that_drains_leaves_only_as_many_copies_as_it_has_handed_over() {
    let drained = || story().request(0, Kind::PutHeld(2), Some("a")).leave(2).kill(0);
    assert_eq!(drained().has_at_end(3, None).findings(), broken(Broken::Lost));
    assert_eq!(drained().kill(1).has_at_end(3, None).findings(), MAY_BE_LOST, "0 and 1 had it");

    let one_of_three = story().request(0, Kind::PutHeld(3), Some("a")).leave(2).kill(0).kill(1);
    assert_eq!(one_of_three.has_at_end(3, None).findings(), broken(Broken::Lost), "one is left");
}

#[test]
fn a_deleted_key_that_is_present_is_resurrected() {
    let deleted = || story().put(0, "a").delete(0);
    assert_eq!(deleted().has_at_end(0, Some("a")).findings(), broken(Broken::Resurrected));
    assert_eq!(
        deleted().has_at_end(0, None).has_at_end(1, Some("a")).findings(),
        broken(Broken::Resurrected)
    );
    assert_eq!(deleted().has_at_end(0, None).findings(), GOOD);
    assert_eq!(deleted().put(0, "b").unknown().has_at_end(0, Some("b")).findings(), GOOD);
    assert_eq!(
        deleted().put(0, "b").unknown().has_at_end(0, Some("a")).findings(),
        broken(Broken::Resurrected)
    );
}

#[test]
fn a_deletion_that_only_a_killed_process_had_may_be_lost() {
    let killed = || story().put(0, "a").get(1, Some("a")).delete(0);
    assert_eq!(killed().kill(0).has_at_end(1, Some("a")).findings(), MAY_BE_LOST);
    assert_eq!(
        killed().get(1, None).kill(0).has_at_end(2, Some("a")).findings(),
        broken(Broken::Resurrected),
        "seen elsewhere"
    );
    assert_eq!(
        killed().get(2, None).kill(0).has_at_end(1, Some("a")).findings(),
        MAY_BE_LOST,
        "never had it"
    );
}

#[test]
fn a_value_with_a_ttl_expires() {
    let put = || story().request(0, Kind::PutFor(500), Some("a"));
    assert_eq!(put().has_at_end(0, Some("a")).findings(), GOOD);
    assert_eq!(put().has_at_end(0, None).findings(), GOOD);
    assert_eq!(
        put().later(500_000 + TTL_SLACK).has_at_end(0, Some("a")).findings(),
        broken(Broken::Resurrected)
    );
}

#[test]
fn a_version_that_names_two_values_is_ambiguous() {
    let two = |version| {
        let story = story().put(0, "a").put(1, "b").together();
        story.get(2, Some("a")).version("1-0").get(3, Some("b")).version(version)
    };
    assert_eq!(two("1-0").findings(), broken(Broken::Ambiguous));
    assert_eq!(two("2-0").findings(), GOOD);

    let written = story().put(0, "a").version("1-0").put(1, "b").version("1-0");
    assert_eq!(written.findings(), broken(Broken::Ambiguous));
}

#[test]
fn a_later_write_with_a_smaller_version_is_misordered() {
    let two = |second| story().put(0, "a").version("2-0").put(1, "b").version(second);
    assert_eq!(two("1-0").findings(), broken(Broken::Misordered));
    assert_eq!(two("3-0").findings(), GOOD);
    assert_eq!(two("1-0").together().findings(), GOOD, "at the same time");

    let mut jumps = two("1-0");
    jumps.history.clocks_jump = true;
    assert_eq!(jumps.findings(), GOOD, "the clocks jump");
}

#[test]
fn if_match_proceeds_only_if_nothing_newer_was_there() {
    let two = |node| {
        let story = story().put(0, "a").version("1-0").put(0, "b").version("2-0");
        story.request(node, Kind::PutIf, Some("c")).knowing("1-0").version("3-0")
    };
    assert_eq!(two(0).findings(), broken(Broken::Condition));
    assert_eq!(two(1).findings(), GOOD, "it is local to a pod");

    let twice = story().put(0, "a").version("1-0");
    let twice = twice.request(0, Kind::PutIf, Some("b")).knowing("1-0").version("2-0");
    let twice = twice.request(0, Kind::PutIf, Some("c")).knowing("1-0").version("3-0");
    assert_eq!(twice.findings(), broken(Broken::Condition), "only one of two");
}

#[test]
fn if_match_is_refused_only_if_something_may_have_changed() {
    let refused = |node| {
        let story = story().put(0, "a").version("1-0").request(node, Kind::PutIf, Some("b"));
        story.knowing("1-0").outcome(Outcome::Changed)
    };
    assert_eq!(refused(0).findings(), broken(Broken::Condition));
    assert_eq!(refused(1).findings(), GOOD, "that process may not have had it");

    let written = story().put(0, "a").version("1-0").put(1, "c").version("2-0");
    let written =
        written.request(0, Kind::PutIf, Some("b")).knowing("1-0").outcome(Outcome::Changed);
    assert_eq!(written.findings(), GOOD);

    let refused_value = refused(0).get(0, Some("b"));
    assert!(refused_value.findings().violations.contains(&Broken::Invented), "it was not written");
}

const FULL_WAIT: Micros = WATCH_FOR.as_micros() as Micros;

/// Node 0 has "a", and a client that knows this waits there for something else.
fn watched(response: Option<&str>, version: &str) -> Story {
    let written = story().put(0, "a").version("1-0");
    written.request(0, Kind::Watch, response).knowing("1-0").version(version)
}

#[test]
fn a_blocking_query_without_a_change_lasts_its_full_time() {
    let unchanged_after = |time| watched(None, "1-0").outcome(Outcome::Unchanged).lasting(time);

    assert_eq!(unchanged_after(FULL_WAIT).findings(), GOOD);
    assert_eq!(unchanged_after(FULL_WAIT / 2).findings(), broken(Broken::Wait), "too early");
}

#[test]
fn a_blocking_query_returns_only_changes() {
    let replaced = story().put(0, "a").version("1-0").put(0, "b").version("2-0");
    let change = replaced.request(0, Kind::Watch, Some("b")).knowing("1-0").version("2-0");

    assert_eq!(change.findings(), GOOD);
    assert_eq!(watched(Some("a"), "1-0").findings(), broken(Broken::Wait), "it was known");
}

#[test]
fn a_blocking_query_returns_as_soon_as_its_process_has_a_change() {
    // The query lasts its full time, although "b" is written at this node just after it began.
    let with_early_write = |watch: Story, node| {
        let began = watch.time;
        let mut story = watch.lasting(FULL_WAIT).put(node, "b").version("2-0");
        story.last().began = began + 1_000;
        story.last().ended = began + 2_000;
        story
    };
    let late = |node| with_early_write(watched(Some("b"), "2-0"), node);
    let never = |node| with_early_write(watched(None, "1-0").outcome(Outcome::Unchanged), node);

    assert_eq!(late(0).findings(), broken(Broken::Wait), "it came late");
    assert_eq!(never(0).findings(), broken(Broken::Wait), "it never came");
    assert_eq!(late(1).findings(), GOOD, "on another node");
    assert_eq!(never(1).findings(), GOOD, "on another node");

    let mut frozen = late(0);
    frozen.history.disturbances.push(Span { from: 0, until: FULL_WAIT });
    assert_eq!(frozen.findings(), GOOD, "the process may have been frozen");
}

#[test]
fn a_process_without_a_key_that_all_had_is_early() {
    let started = || story().put(0, "a").all_have_it().start(1);
    assert_eq!(started().ready(1).get(1, None).findings(), broken(Broken::Early), "ready");
    assert_eq!(started().get(1, None).findings(), broken(Broken::Early), "not ready, and no 503");
    assert_eq!(started().ready(1).get(1, Some("a")).findings(), GOOD);

    let older = story().put(0, "a").start(1).all_have_it().ready(1).get(1, None);
    assert_eq!(older.findings(), GOOD, "it was started before all had it");

    let late = started().later(10_000_000).ready(1).get(1, None);
    assert_eq!(late.findings(), GOOD, "READY_TIMEOUT was over");

    let newcomers = check(&started().ready(1).get(1, Some("a")).history, &[]).newcomers;
    assert_eq!(newcomers, 1);
}

#[test]
fn a_ready_process_without_a_write_for_all_ready_pods_was_skipped() {
    let confirmed = || story().start(1).request(0, Kind::PutReady, Some("a"));
    assert_eq!(confirmed().ready(1).get(1, None).findings(), broken(Broken::Skipped));
    assert_eq!(confirmed().get(2, None).findings(), broken(Broken::Skipped), "an old process");
    assert_eq!(confirmed().ready(1).get(1, Some("a")).findings(), GOOD);

    assert_eq!(confirmed().get(1, None).findings(), GOOD, "it was not ready");
    assert_eq!(confirmed().unknown().ready(1).get(1, None).findings(), GOOD, "504");
    assert_eq!(confirmed().get(2, None).together().findings(), GOOD, "not confirmed yet");
}

#[test]
fn a_power_cut_may_lose_only_what_was_not_saved_yet() {
    const SAVED_AFTER: u64 = 3_000_000;
    let cut_after = |us, has_snapshots: bool| {
        let mut cut = story().put(0, "a").later(us).kill(0).kill(1).has_at_end(1, None);
        cut.history.saved_after = has_snapshots.then_some(SAVED_AFTER);
        cut.findings()
    };
    assert_eq!(cut_after(SAVED_AFTER - 2 * STEP, true), MAY_BE_LOST);
    assert_eq!(cut_after(SAVED_AFTER, true), broken(Broken::Lost));
    assert_eq!(cut_after(SAVED_AFTER, false), MAY_BE_LOST);
}

#[test]
fn an_expiry_does_not_uncover_the_value_that_was_replaced() {
    let expired = || story().put(0, "a").request(0, Kind::PutFor(1), Some("b")).later(TTL_SLACK);
    assert_eq!(expired().has_at_end(1, None).findings(), GOOD);
    assert_eq!(expired().has_at_end(1, Some("a")).findings(), broken(Broken::Lost));
}
