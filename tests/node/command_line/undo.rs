//! Bringing back earlier values: `restore --overwrite`, and what keeps `import` from doing harm
//! when it is used for that.

use super::{
    assert_fails, assert_notes, keys_of_dry_run, line, line_with, records_of, run_client, spawn,
    stderr, stdout, stdout_of,
};
use crate::support::{Cluster, Node, Scratch, wait_until};
use std::fs;
use std::process::Output;

const NO_KEYS: [&str; 0] = [];

fn run(node: &Node, words: &str, input: &str) -> Output {
    run_client(node, &Vec::from_iter(words.split(' ')), input.as_bytes())
}

/// Makes a backup, and then some mistakes and a logout.
fn backup_before_mistakes(node: &Node) -> String {
    for key in ["flags/changed", "flags/deleted", "flags/same", "price"] {
        node.write(key, "old");
    }
    stdout_of(node, &["put", "flags/login", "ann", "--ttl", "1h"]);
    let backup = stdout_of(node, &["export"]);

    for key in ["flags/changed", "flags/new", "price"] {
        node.write(key, "new");
    }
    assert!(run(node, "del flags/deleted flags/login", "").status.success());
    backup
}

#[test]
fn an_undo_writes_the_selected_keys_that_differ_and_every_pod_has_them() {
    let cluster = Cluster::start(2, &[]);
    let [node, other] = &cluster.nodes[..] else { unreachable!() };
    let backup = backup_before_mistakes(node);
    let version_of_same = stdout_of(node, &["get", "flags/same", "--json"]);

    let look = run(node, "restore --overwrite --prefix flags/ --dry-run", &backup);
    let counts = "2 keys; kept 1 key that the map has; skipped 1 key with a ttl";
    assert_eq!(keys_of_dry_run(&look, &[counts]), ["flags/changed", "flags/deleted"]);
    assert_eq!(node.read("flags/changed"), "new");

    assert_notes(&run(node, "restore --overwrite --prefix flags/", &backup), &[counts]);
    let values = ["flags/changed", "flags/deleted", "flags/login", "flags/new", "price"];
    assert_eq!(values.map(|key| other.read(key)), ["old", "old", "(absent)", "new", "new"]);
    assert_eq!(stdout_of(node, &["get", "flags/same", "--json"]), version_of_same);

    assert_notes(&run(node, "restore --overwrite --all --with-ttl", &backup), &["restored 2 keys"]);
    assert_eq!(["flags/login", "price"].map(|key| other.read(key)), ["ann", "old"]);
}

#[test]
fn an_undo_needs_a_selection_that_matches() {
    let node = Node::alone(&[]);
    let backup = backup_before_mistakes(&node);
    let before = records_of(&node, &[]);

    for (words, code, cause) in [
        ("restore --overwrite", 2, "confirm with --all"),
        ("restore --overwrite --prefix=", 2, "confirm with --all"),
        ("restore --overwrite --all --prefix flags/", 2, "cannot be used with"),
        ("restore --all", 2, "needs --overwrite"),
        ("restore --overwrite --all --backup 1", 2, "write restore FOLDER"),
        ("restore --overwrite --prefix flag/", 1, "no key of the input starts with \"flag/\""),
        ("restore --overwrite --prefix flags/*", 1, "* is no wildcard"),
    ] {
        assert_fails(&run(&node, words, &backup), code, &[cause]);
    }
    assert_eq!(records_of(&node, &[]), before);
}

#[test]
fn an_undo_in_a_full_map_uses_the_room_of_what_it_replaces_or_changes_nothing() {
    let node = Node::alone(&[("MAX_STORE_BYTES", "256KiB")]);
    let lines =
        |value: &str| String::from_iter((0..1_000).map(|n| line(&format!("k/{n:03}"), value)));
    let [right, wrong] = ["r", "w"].map(|letter| lines(&letter.repeat(155)));
    assert_notes(&run(&node, "import", &wrong), &["imported 1000 keys"]);

    let larger = lines(&"r".repeat(170));
    assert_fails(&run(&node, "restore --overwrite --all", &larger), 1, &["nothing was restored"]);
    assert_eq!(records_of(&node, &[]), wrong);

    assert_notes(&run(&node, "restore --overwrite --all", &right), &["restored 1000 keys"]);
    assert_eq!(records_of(&node, &[]), right);
}

/// More than a restore holds in memory for so small a map. Only the last line of each key counts.
fn lines_beyond_memory() -> String {
    let round = |value: &str| String::from_iter((0..50).map(|n| line(&format!("k/{n:02}"), value)));
    round(&"x".repeat(4_000)).repeat(45) + &round("last") + &line_with("odd", "v", r#","colour":1"#)
}

#[test]
fn a_file_whose_values_cannot_be_held_is_read_twice() {
    let folder = Scratch::new();
    let file = folder.file("joined.ndjson", lines_beyond_memory() + &line("k/49", "same"));

    for mode in [&["--overwrite", "--all"][..], &[]] {
        let node = Node::alone(&[("MAX_STORE_BYTES", "256KiB")]);
        node.write_fields(["k/48=other", "k/49=same"].map(str::to_owned));
        let restore =
            |more: &[&str]| run_client(&node, &[&["restore", &file], mode, more].concat(), b"");
        let (count, value) = if mode.is_empty() { (49, "other") } else { (50, "last") };

        let piped =
            run_client(&node, &[&["restore"], mode].concat(), lines_beyond_memory().as_bytes());
        assert!(stderr(&piped).contains("than can be held in memory"), "{piped:?}");
        assert_eq!(stdout(&restore(&["--dry-run"])).lines().count(), count);
        assert_eq!(node.count("keys"), 2);

        let said = stderr(&restore(&[]));
        assert!(said.contains(&format!("restored {count} keys;")), "{said}");
        assert_eq!(said.matches("ignoring the member").count(), 1, "{said}");
        assert_eq!(
            ["k/00", "k/47", "k/48", "k/49"].map(|key| node.read(key)),
            ["last", "last", value, "same"]
        );
    }
}

#[test]
fn a_file_that_changes_before_its_second_reading_is_not_restored() {
    let node = Node::alone(&[("MAX_STORE_BYTES", "256KiB")]);
    let folder = Scratch::new();
    let file = folder.file("joined.ndjson", lines_beyond_memory());

    // The command has looked at the file by the time that it calls the sidecar.
    node.freeze();
    let command = spawn(&node, &["restore", &file]);
    for opened in ["joined.ndjson", "socket:"] {
        wait_until(opened, || {
            let descriptors = fs::read_dir(format!("/proc/{}/fd", command.id())).unwrap();
            let mut targets = descriptors.filter_map(|it| fs::read_link(it.ok()?.path()).ok());
            targets.any(|target| target.to_string_lossy().contains(opened))
        });
    }

    folder.file("joined.ndjson", lines_beyond_memory() + &line("k/00", "changed"));
    node.signal("CONT");

    let output = command.wait_with_output().unwrap();
    assert!(stderr(&output).contains("has changed while it was read"), "{output:?}");
    assert_eq!((output.status.code(), node.count("keys")), (Some(1), 0));
}

#[test]
fn an_import_undoes_no_logout_unless_it_is_told_to() {
    let node = Node::alone(&[]);
    let backup = backup_before_mistakes(&node);
    let skipped = "skipped 1 key with a ttl deleted since, which --with-ttl writes";

    let look = run(&node, "import --dry-run", &backup);
    assert_eq!(keys_of_dry_run(&look, &[skipped]), ["flags/changed", "flags/deleted", "price"]);
    assert_notes(&run(&node, "import", &backup), &["imported 4 keys", skipped]);
    assert_eq!(node.get("flags/login"), None);

    assert_notes(&run(&node, "import --with-ttl", &backup), &["imported 5 keys"]);
    assert_eq!(node.read("flags/login"), "ann");
    assert_eq!(keys_of_dry_run(&run(&node, "import --dry-run", &backup), &[]), NO_KEYS);
}

#[test]
fn neither_a_new_ttl_nor_the_deletion_of_an_absent_key_stops_an_import() {
    let node = Node::alone(&[]);
    node.write("deleted", "old");
    assert_eq!(run(&node, "del deleted absent", "").status.code(), Some(0));

    let input = line_with("deleted", "v", r#","ttl":"1h""#)
        + &line_with("absent", "v", r#","expiresMs":4102444800000"#);
    assert_notes(&run(&node, "import", &input), &["imported 2 keys"]);
}

#[test]
fn a_dry_run_goes_by_the_last_line_for_a_key() {
    let node = Node::alone(&[]);
    node.write_fields(["back=old", "changed=old"].map(str::to_owned));
    let input = [("back", "new"), ("changed", "old"), ("back", "old"), ("changed", "new")];
    let input = input.map(|(key, value)| line(key, value)).concat();

    for words in ["import --dry-run", "restore --overwrite --all --dry-run"] {
        assert_eq!(keys_of_dry_run(&run(&node, words, &input), &[]), ["changed"], "{words}");
    }
}

#[test]
fn a_prefix_is_added_only_on_request_and_with_one_separator() {
    let node = Node::alone(&[]);
    let both_ways = ["--add-prefix", "restore --overwrite --prefix"];
    assert_fails(&run(&node, "import --prefix flags/", &line("a", "v")), 2, &both_ways);

    for (prefix, key, cause) in [("flags", "a", "no separator"), ("flags/", "/a", "two separators")]
    {
        let output = run(&node, &format!("import --add-prefix {prefix}"), &line(key, "v"));
        assert_fails(&output, 2, &[&format!("\"{prefix}{key}\""), cause, "on purpose"]);
    }
    assert_eq!(node.count("keys"), 0);

    for (prefix, key) in [("a/", "_id"), ("b", ":key"), ("c.", "key")] {
        let output = run(&node, &format!("import --add-prefix {prefix}"), &line(key, "v"));
        assert_notes(&output, &["imported 1 key"]);
        assert_eq!(node.read(&format!("{prefix}{key}")), "v");
    }

    let said = stderr(&run(&node, "import --add-prefix d/", &line("d/key", "v")));
    assert!(said.contains("has it twice"), "{said}");
}

#[test]
fn a_string_that_becomes_a_flag_of_another_type_is_named_and_stored_as_it_is() {
    let node = Node::alone(&[]);
    let flags = r#"{"version": "1.10", "quoted": "\"1.10\"", "word": "blue", "number": 1.5, "switch": "true"}"#;

    let said = stderr(&run(&node, "import --add-prefix flags/", flags));
    let [version, switch, _summary] = &Vec::from_iter(said.lines())[..] else { panic!("{said}") };
    assert!(version.contains("\"flags/version\"") && version.contains("a number"), "{said}");
    assert!(switch.contains("a boolean") && switch.contains(r#""\"1.10\"""#), "{said}");
    assert_eq!(node.read("flags/version"), "1.10");

    let quoted = node.request("POST", "/ofrep/v1/evaluate/flags/quoted", b"");
    assert!(quoted.text().contains(r#""value":"1.10""#), "{}", quoted.text());

    assert_notes(&run(&node, "import --add-prefix prices/", flags), &["imported 5 keys"]);
    assert_notes(&run(&node, "import", &line("flags/version", "1.10")), &["imported 1 key"]);
}
