//! What lines mean together with the lines around them.

use gossip_sidecar::internals::core::wire::{
    Closing, Heard, Message, SequenceReader, USUAL_TOMBSTONE_TTL_MS,
};

/// Reads the lines in one exchange, and returns what the last one means.
fn hear(lines: &str) -> Heard {
    let mut reader = SequenceReader::default();

    let mut input = lines.as_bytes();
    let mut last = Heard::Nothing;
    while !input.is_empty() {
        last = reader.hear(Message::read(&mut input).expect("the lines are in the grammar"));
    }
    last
}

fn closing_after(lines: &str) -> Closing {
    match hear(&format!("{lines}done 00000002 0 0\n")) {
        Heard::Done(closing) => closing,
        _ => panic!("`done` does not end the exchange after {lines:?}"),
    }
}

#[test]
fn a_responder_that_says_no_keeps_has_the_usual_tombstone_ttl() {
    assert_eq!(closing_after("").tombstone_ttl_ms, USUAL_TOMBSTONE_TTL_MS);
    assert_eq!(closing_after("keeps 5000\n").tombstone_ttl_ms, 5_000);
}

#[test]
fn an_empty_seen_marks_only_the_line_directly_behind_it() {
    let has_watermarks_after = |lines: &str| match hear(&format!("{lines}seen 00000007:3\n")) {
        Heard::Seen(items) => items[0].has_watermarks,
        _ => panic!("`seen` has no items after {lines:?}"),
    };

    assert!(has_watermarks_after("seen\n"));
    for lines in ["", "seen\nmissing\n", "seen\n\n", "seen\nseen 00000006:1\n"] {
        assert!(!has_watermarks_after(lines), "{lines:?}");
    }
}

#[test]
fn the_last_at_is_the_revision_at_the_hello_and_one_before_it_the_final_revision() {
    for (lines, expected) in
        [("", (None, None)), ("at 3\n", (Some(3), None)), ("at 5\nat 3\n", (Some(3), Some(5)))]
    {
        let closing = closing_after(lines);
        assert_eq!((closing.revision_at_hello, closing.final_revision), expected, "{lines:?}");
    }
}

#[test]
fn only_the_second_cut_asks_for_all_that_we_have_seen() {
    let meaning_of_last = |count| hear(&"cut 00000007\n".repeat(count));

    assert!(matches!(meaning_of_last(1), Heard::Plain(Message::Isolated(7))));
    assert!(matches!(meaning_of_last(2), Heard::RequestForWholeVector));
    // The answer is long, so no number of lines may bring another.
    assert!((3..300).all(|count| matches!(meaning_of_last(count), Heard::Nothing)));
}
