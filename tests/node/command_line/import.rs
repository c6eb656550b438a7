//! `export` and `import`, as used to move a map to another group.

use super::terminal::on_terminal;
use super::{
    Scratch, assert_fails, assert_notes, line, line_with, records_of, run_client, saved_forms,
    spawn, stderr, stdout_of, ttl_secs, utf16,
};
use crate::support::{KIB, MIB, Node, wait_until};
use std::io::Write;

/// Imports the input, and asserts that the command succeeds with this summary.
fn import(node: &Node, input: &str, summary: &str) {
    assert_notes(&run_client(node, &["import"], input.as_bytes()), &[summary]);
}

#[test]
fn input_without_a_key_is_an_error() {
    let node = Node::alone(&[]);
    let empty_file = Scratch::new();

    for command in [&["import"][..], &["import", "--dry-run"], &["restore"]] {
        let empty_object = if command == ["restore"] { "" } else { "{}" };
        for input in ["", "\n", "\u{feff}\r\n", "[]", empty_object] {
            let output = run_client(&node, command, input.as_bytes());
            assert_fails(&output, 1, &["kubectl exec needs -i"]);
        }

        let path = empty_file.file("export", "");
        let output = run_client(&node, &[command, &[&path]].concat(), b"");
        assert_fails(&output, 1, &["the file has no keys"]);
    }
}

#[test]
fn ttls_survive() {
    let [from, to] = [Node::alone(&[]), Node::alone(&[])];
    stdout_of(&from, &["put", "hour", "v", "--ttl", "1h"]);
    stdout_of(&from, &["put", "day", "v", "--ttl", "24h"]);
    from.write("lasting", "v");
    let exported = stdout_of(&from, &["export"]);

    import(&to, &exported, "imported 3 keys");
    let hours = |key| ttl_secs(&to, key).map(|secs| secs.div_ceil(3600));
    assert_eq!(["hour", "day", "lasting"].map(hours), [Some(1), Some(24), None]);

    // `--ttl` is an upper limit: the shorter TTL stays.
    assert!(run_client(&to, &["import", "--ttl", "2h"], exported.as_bytes()).status.success());
    assert_eq!(["hour", "day", "lasting"].map(hours), [Some(1), Some(2), Some(2)]);
}

#[test]
fn a_key_ends_when_it_would_have_ended() {
    let [from, to] = [Node::alone(&[]), Node::alone(&[])];
    stdout_of(&from, &["put", "long", "v", "--ttl", "1h"]);

    // On a busy machine, a short-lived key can expire before it is exported.
    let mut exported = String::new();
    wait_until("the export has the short-lived key", || {
        stdout_of(&from, &["put", "short", "v", "--ttl", "500ms"]);
        exported = stdout_of(&from, &["export"]);
        exported.contains("short")
    });
    wait_until("the key has expired", || from.get("short").is_none());

    let said = stderr(&run_client(&to, &["import"], exported.as_bytes()));
    assert!(said.ends_with("imported 1 key; skipped 1 key whose time is over\n"), "{said}");
    assert_eq!(to.get("short"), None);
    assert!(ttl_secs(&to, "long").is_some_and(|secs| secs < 3600));
}

#[test]
fn a_clock_that_is_behind_the_export_gives_no_key_more_time_than_it_had() {
    let node = Node::alone(&[]);
    let in_2100 = r#","expiresMs":4102444800000"#;
    import(&node, &line_with("k", "v", &format!(r#","ttl":"3600000ms"{in_2100}"#)), "imported 1");
    assert_eq!(ttl_secs(&node, "k").map(|secs| secs.div_ceil(3600)), Some(1));

    import(&node, &line_with("k", "v", in_2100), "imported 1");
    assert_eq!(ttl_secs(&node, "k").map(|secs| secs.div_ceil(24 * 3600)), Some(366));

    for invalid in [r#""soon""#, "-1", "1.5", "true"] {
        let input = line_with("k", "v", &format!(r#","expiresMs":{invalid}"#));
        let output = run_client(&node, &["import"], input.as_bytes());
        assert_fails(&output, 2, &["line 1", "invalid expiresMs"]);
    }
}

#[test]
fn a_default_becomes_a_value_only_in_a_group_that_has_no_defaults() {
    let [old, new] = [Scratch::new(), Scratch::new()];
    for key in ["same", "edited", "removed"] {
        old.file(key, "1");
    }
    new.file("same", "1");
    new.file("edited", "2");
    let [from, to] = [&old, &new].map(|dir| Node::alone(&[("DEFAULTS_DIR", &dir.path)]));

    let exported = stdout_of(&from, &["export"]);
    assert!(exported.contains(&line_with("removed", "1", ",\"default\":true")), "{exported}");

    import(&to, &exported, "imported 0 keys; skipped 3 keys with only a default");
    assert_eq!(["same", "edited", "removed"].map(|key| to.read(key)), ["1", "2", "(absent)"]);

    // A Job does not mount the defaults of its group.
    let guest = Node::alone(&[("GUEST", "true"), ("READY_TIMEOUT", "0s")]);
    import(&guest, &exported, "imported 0 keys; skipped 3 keys with only a default");

    let without_defaults = Node::alone(&[]);
    let said = stderr(&run_client(&without_defaults, &["import"], exported.as_bytes()));
    assert!(said.contains("imported 3 keys; 3 keys turned from a default"), "{said}");
    assert_eq!(without_defaults.read("edited"), "1");
}

#[test]
fn an_invalid_ttl_ends_the_import_before_its_key_is_written() {
    let node = Node::alone(&[]);
    let invalid = [
        r#""400d""#,
        r#""366d 1ms""#,
        r#""0s""#,
        r#""1us""#,
        r#""soon""#,
        r#""""#,
        "0",
        "-1",
        "true",
    ];
    let members = invalid.map(|ttl| format!(r#","ttl":{ttl}"#));

    for member in members.iter().map(String::as_str).chain([r#","ttlMs":0"#, r#","ttlMs":"5s""#]) {
        let input = line("before", "1") + &line_with("bad", "2", member) + &line("after", "3");
        for command in [&["import"][..], &["import", "--dry-run"]] {
            let output = run_client(&node, command, input.as_bytes());
            assert_fails(&output, 2, &["line 2", "invalid ttl", "366d", "1 key"]);
        }
    }
    assert_eq!(records_of(&node, &[]), line("before", "1"));
}

#[test]
fn every_ttl_that_an_export_can_have_is_imported() {
    const LONGEST_SECS: u64 = 366 * 24 * 3600;
    let [from, to] = [Node::alone(&[]), Node::alone(&[])];

    stdout_of(&from, &["put", "longest", "v", "--ttl", "366d"]);
    let about_to_expire = line_with("brief", "v", r#","ttl":"1ms""#);
    import(&to, &(stdout_of(&from, &["export"]) + &about_to_expire), "imported 2 keys");

    // The exporting sidecar's clock was behind the writer's: by a millisecond, and by decades.
    for (key, ttl_ms) in [("close", LONGEST_SECS * 1000 + 1), ("far", 1_800_000_000_000)] {
        let input = line_with(key, "v", &format!(r#","ttl":"{ttl_ms}ms""#));
        let output = run_client(&to, &["import"], input.as_bytes());
        assert!(output.status.success(), "{output:?}");
        assert!(stderr(&output).contains("line 1: shortening its ttl to 366 days"), "{output:?}");
    }

    for key in ["longest", "close", "far"] {
        assert_eq!(ttl_secs(&to, key).map(|secs| secs.div_ceil(24 * 3600)), Some(366), "{key}");
    }
}

#[test]
fn a_default_that_is_no_boolean_gets_a_warning() {
    let node = Node::alone(&[]);
    import(&node, &line_with("a", "1", r#","default":false"#), "imported 1 key");

    let output = run_client(&node, &["import"], line_with("b", "2", r#","default":1"#).as_bytes());
    assert!(stderr(&output).contains(r#"line 1: ignoring the member "default""#), "{output:?}");
    assert_eq!(node.read("b"), "2");
}

#[test]
fn lines_that_do_not_fit_are_named_and_the_rest_is_written() {
    let node = Node::alone(&[("MAX_STORE_BYTES", "64KiB"), ("MAX_VALUE_BYTES", "4KiB")]);
    node.write("last", "old");
    let mut lines = vec![line("huge", &"v".repeat(5000)), line(&"a".repeat(1025), "")];
    lines.extend((0..100).map(|number| line(&format!("k{number}"), &"v".repeat(1000))));
    lines.push(line("last", "new"));

    let output = run_client(&node, &["import"], lines.concat().as_bytes());

    let error = stderr(&output);
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert_eq!(node.read("last"), "new", "{error}");

    let imported = node.count("keys");
    let left_out = lines.len() as u64 - imported;
    let summary = format!("imported {imported} keys; {left_out} keys did not fit\n");
    assert!(imported > 50 && error.ends_with(&summary), "{error}");
    assert_eq!(error.lines().count(), 21, "twenty messages and the summary: {error}");

    let named =
        ["line 1: \"huge\"", "line 2", "MAX_VALUE_BYTES", "MAX_KEY_BYTES", "(400)", "(507)"];
    for part in named {
        assert!(error.contains(part), "{part}: {error}");
    }
}

#[test]
fn the_longest_value_fits_however_it_is_escaped_and_a_far_longer_line_is_skipped() {
    let node = Node::alone(&[("MAX_VALUE_BYTES", "512KiB")]);
    let escaped = line("escaped", &"\\u0000".repeat(512 * KIB));
    let input = escaped + &line("long", &"v".repeat(4 * MIB)) + &line("last", "v");

    let output = run_client(&node, &["import"], input.as_bytes());
    let error = stderr(&output);
    assert!(
        error.contains("line 2: the key does not fit") && error.contains("524288 bytes"),
        "{error}"
    );
    assert_eq!((output.status.code(), node.count("keys")), (Some(1), 2), "{error}");
    assert_eq!(node.get("escaped"), Some(vec![0; 512 * KIB]));
}

#[test]
fn lines_are_written_as_they_arrive_and_input_is_read_to_its_end_after_an_error() {
    let node = Node::alone(&[]);
    let mut import = spawn(&node, &["import"]);
    let input = import.stdin.as_mut().unwrap();

    input.write_all(line("k", "v").as_bytes()).unwrap();
    node.wait_for("k", "v");

    input.write_all(&b"malformed\n".repeat(200_000)).expect("the pipe stays open");
    assert_fails(&import.wait_with_output().unwrap(), 2, &["line 2", "imported 1 key"]);
}

/// Imports `count` lines, and asserts that a request carries more than 30 of them on average.
/// Every other line has a TTL, and no two TTLs are equal.
fn import_in_batches(count: u64) {
    let node = Node::alone(&[]);
    let mut input = String::new();
    for number in 0..count {
        let ttl = format!(",\"ttl\":\"{}ms\"", 3_600_000 + number);
        let members = if number % 2 == 0 { ttl.as_str() } else { "" };
        input += &line_with(&format!("k {number}"), "a=+&%", members);
    }

    let requests_before = node.count("nGoodHttpReqs");
    import(&node, &input, &format!("imported {count} keys"));

    assert!(node.count("nGoodHttpReqs") - requests_before < count / 30);
    assert_eq!(node.count("keys"), count);
    assert_eq!(node.read("k 7"), "a=+&%");
}

#[test]
fn many_lines_take_few_requests() {
    import_in_batches(3_000);
}

#[test]
#[ignore = "imports 200 000 lines"]
fn a_large_export_takes_few_requests() {
    import_in_batches(200_000);
}

#[test]
fn the_last_line_for_a_key_wins() {
    let node = Node::alone(&[]);
    let input = line("k", "1") + &line_with("k", "2", ",\"ttl\":\"1h\"");
    import(&node, &input, "imported 2");
    assert_eq!(node.read("k"), "2");
}

#[test]
fn a_terminal_shows_progress() {
    let node = Node::alone(&[]);
    let dir = Scratch::new();
    let file = dir.file("export", line("k", "v"));

    let shown = on_terminal(&node, &format!("import <'{file}'"));
    assert!(shown.contains("imported 1 key…\r"), "{shown:?}");
}

#[test]
fn an_export_is_read_however_it_was_saved() {
    // In UTF-16, one byte of 上 is a line feed.
    let export = line("a", "é上🦀") + &line("b", "2");

    for form in saved_forms(&export) {
        let node = Node::alone(&[]);
        assert_notes(&run_client(&node, &["import"], &form), &["imported 2 keys"]);
        assert_eq!(records_of(&node, &[]), export);
    }
}

#[test]
fn text_that_cannot_be_decoded_is_refused_and_not_stored() {
    let node = Node::alone(&[]);
    let export = line("a", "é");
    let latin1 = b"{\"key\":\"a\",\"value\":\"\xe9\"}\n";
    let cut_within_a_character = utf16("\u{feff}{\"key\":\"a\",\"value\":\"🦀");

    for (input, cause) in [
        (&latin1[..], "is not UTF-8"),
        (&["\u{feff}".as_bytes(), latin1].concat(), "is not UTF-8"),
        (&utf16(&export), "byte order mark"),
        (&utf16(&line("a", "ASCII")), "byte order mark"),
        (&cut_within_a_character[..cut_within_a_character.len() - 1], "cut off"),
        (&cut_within_a_character[..cut_within_a_character.len() - 2], "cut off"),
    ] {
        assert_fails(&run_client(&node, &["import"], input), 2, &["line 1", cause]);
    }
    assert_eq!(node.count("keys"), 0);
}

#[test]
fn half_of_a_surrogate_pair_in_utf16_gets_a_warning_with_its_line() {
    let mut input = utf16(&format!("\u{feff}{}{}", line("a", "1"), line("b", "🦀")));
    let second_half = input.len() - utf16("\"}\n").len() - 2;
    input.drain(second_half..second_half + 2);

    let output = run_client(&Node::alone(&[]), &["import"], &input);
    assert!(stderr(&output).contains("line 2: the input has the character U+FFFD"), "{output:?}");
}

#[test]
fn lines_in_utf16_are_written_as_they_arrive() {
    let node = Node::alone(&[]);
    let mut import = spawn(&node, &["import"]);
    let input = import.stdin.as_mut().unwrap();

    for (mark, value) in [("\u{feff}", "1"), ("", "2")] {
        input.write_all(&utf16(&format!("{mark}{}", line("k", value)))).unwrap();
        node.wait_for("k", value);
    }
    assert_notes(&import.wait_with_output().unwrap(), &["imported 2 keys"]);
}
