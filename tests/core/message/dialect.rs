//! What the forms that exist only for older releases mean.

use gossip_sidecar::internals::core::store::{Entry, Timestamp, Version, WallTime};
use gossip_sidecar::internals::core::wire::{
    Closing, Dialect, Heard, Hello, Message, USUAL_TOMBSTONE_TTL_MS,
};

const HELLO_AT: Timestamp = Timestamp::from_unix_ms(5_000);
const DONE: &str = "done 00000002 0 0\n";
const DEL: &str = "del 0000000000010002-00000003 1\nk\n";

/// Reads the lines in an exchange of this protocol version. Returns what the last one means, and
/// the version of the next exchange.
fn hear(version: u64, lines: &str) -> (Heard, u64) {
    let cluster = "default".into();
    let hello = Hello {
        version,
        cluster,
        node: 1,
        clock: WallTime::from_unix_ms(HELLO_AT.unix_ms()),
        count: 0,
        root: 0,
    };
    let mut dialect = Dialect::new(&hello, version);

    let mut input = lines.as_bytes();
    let mut last = Heard::Nothing;
    while !input.is_empty() {
        last = dialect.hear(Message::read(&mut input).expect("the lines are in the grammar"));
    }
    (last, dialect.next_version())
}

fn closing_after(version: u64, lines: &str) -> (Closing, u64) {
    match hear(version, &format!("{lines}{DONE}")) {
        (Heard::Done(closing), next_version) => (closing, next_version),
        _ => panic!("`done` does not end the exchange after {lines:?}"),
    }
}

fn tombstone_after(lines: &str) -> Entry {
    match hear(1, &format!("{lines}{DEL}")) {
        (Heard::Record(record), _) => record,
        _ => panic!("`del` is no record after {lines:?}"),
    }
}

#[test]
fn keeps_states_a_ttl_or_announces_version_2_or_belongs_to_a_record() {
    for (lines, expected) in [
        ("", (USUAL_TOMBSTONE_TTL_MS, 1)),
        ("keeps 86400000\n", (USUAL_TOMBSTONE_TTL_MS, 2)),
        ("keeps 5000\n", (5_000, 1)),
        ("keeps 5000\nkeeps 5000\n", (5_000, 2)),
        (&format!("seen\nkeeps 5000\n{DEL}"), (USUAL_TOMBSTONE_TTL_MS, 1)),
    ] {
        let (closing, next_version) = closing_after(1, lines);
        assert_eq!((closing.tombstone_ttl_ms, next_version), expected, "{lines:?}");
    }
}

#[test]
fn an_empty_seen_marks_only_the_record_directly_behind_it() {
    assert!(tombstone_after("seen\n").is_ephemeral());
    assert_eq!(
        tombstone_after("seen\nkeeps 5000\n").tombstone_start(),
        Some(Timestamp::from_unix_ms(5_000))
    );

    for lines in ["", "seen\nmissing\n", "seen\n\n", &format!("seen\n{DEL}")] {
        assert!(!tombstone_after(lines).is_ephemeral(), "{lines:?}");
    }
}

#[test]
fn a_del_is_a_deletion_only_if_it_is_fresh_or_its_sender_would_have_marked_an_expiry() {
    let is_deletion = |version, lines: &str, written_at| {
        let del = format!("del {} 1\nk\n", Version::new(written_at, 0, 3));
        let (Heard::Record(record), _) = hear(version, &format!("{lines}{del}")) else { panic!() };

        // The tombstone lasts as long either way.
        assert_eq!(record.tombstone_start().unwrap_or(written_at), written_at);
        record.is_deletion(HELLO_AT)
    };

    assert!(is_deletion(1, "", HELLO_AT - 1_000));
    assert!(!is_deletion(1, "", HELLO_AT - 1_001));
    assert!(!is_deletion(1, "", HELLO_AT + 1_001));
    assert!(is_deletion(1, "keeps 86400000\n", Timestamp::BEGINNING));
    assert!(is_deletion(2, "", Timestamp::BEGINNING));
}

#[test]
fn the_last_at_is_the_revision_at_the_hello_and_one_before_it_the_final_revision() {
    for (lines, expected) in
        [("", (None, None)), ("at 3\n", (Some(3), None)), ("at 5\nat 3\n", (Some(3), Some(5)))]
    {
        let (closing, _) = closing_after(2, lines);
        assert_eq!((closing.revision_at_hello, closing.final_revision), expected, "{lines:?}");
    }
}

#[test]
fn only_the_second_cut_asks_for_all_that_we_have_seen() {
    let meaning_of_last = |count| hear(1, &"cut 00000007\n".repeat(count)).0;

    assert!(matches!(meaning_of_last(1), Heard::Plain(Message::Isolated(7))));
    assert!(matches!(meaning_of_last(2), Heard::RequestForWholeVector));
    // The answer is long, so no number of lines may bring another.
    assert!((3..300).all(|count| matches!(meaning_of_last(count), Heard::Nothing)));
}

#[test]
fn a_responder_that_could_say_legacy_and_does_not_purges_by_the_old_rule() {
    for (version, lines, expected) in [
        (2, "?legacy 0\n", Some(0)),
        (2, "", Some(u64::MAX)),
        (1, "", Some(u64::MAX)),
        (1, "keeps 86400000\n", None),
    ] {
        assert_eq!(
            closing_after(version, lines).0.legacy_until,
            expected.map(Timestamp::from_unix_ms),
            "{lines:?}"
        );
    }
}
