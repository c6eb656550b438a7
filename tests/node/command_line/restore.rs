//! `restore`: adds what the map lacks, and undoes nothing.

use super::{
    Scratch, assert_fails, assert_notes, bare_records, keys_of_dry_run, line, line_with,
    records_of, run_client, saved_forms, spawn, stderr, stdout_of, ttl_secs,
};
use crate::support::{Cluster, KIB, Node, next_millisecond, wait_until};
use std::io::Write;
use std::process::Output;

fn restore(node: &Node, options: &[&str], input: &str) -> Output {
    run_client(node, &[&["restore"], options].concat(), input.as_bytes())
}

/// Lines for the keys `key/0` and so on.
fn many_lines(count: usize, value: &str) -> String {
    (0..count).map(|number| line(&format!("key/{number}"), value)).collect()
}

#[test]
fn only_the_keys_that_the_map_lacks_are_written_and_each_other_is_counted() {
    let defaults = Scratch::new();
    defaults.file("overridden", "default");
    let node = Node::alone(&[("DEFAULTS_DIR", &defaults.path)]);
    node.write("written", "old");
    node.write("deleted", "new");
    stdout_of(&node, &["del", "deleted"]);
    assert_eq!(node.request("DELETE", "/map/deleted-while-absent", b"").status, 404);

    let lasting = ["lost", "overridden", "written", "deleted", "deleted-while-absent"];
    let backup = lasting.map(|key| line(key, "old")).concat()
        + &line_with("session", "old", r#","ttl":"1h""#)
        + &line_with("former-default", "old", r#","default":true"#);
    let others = "2 keys; kept 1 key that the map has; skipped 2 keys removed from the map \
                  since; skipped 1 key with a ttl, which --with-ttl restores; skipped 1 key with \
                  only a default";

    let bytes_before = node.count("storeBytes");
    let look = restore(&node, &["--dry-run"], &backup);
    assert_eq!(
        keys_of_dry_run(&look, &[&format!("would restore {others}")]),
        ["lost", "overridden"]
    );
    assert_eq!(node.count("storeBytes"), bytes_before);

    assert_notes(&restore(&node, &[], &backup), &[&format!("restored {others}")]);
    let restored = line("lost", "old") + &line("overridden", "old") + &line("written", "old");
    assert_eq!(records_of(&node, &[]), restored);

    assert_notes(&restore(&node, &[], &backup), &["restored 0 keys; kept 3 keys"]);
    assert_eq!(records_of(&node, &[]), restored);
}

#[test]
fn del_and_a_restore_on_any_pod_say_that_a_deletion_was_not_remembered() {
    let cluster = Cluster::start(2, &[("MAX_STORE_BYTES", "16KiB")]);
    let [first, second] = &cluster.nodes[..] else { unreachable!() };
    let delete = |key: &str| {
        let output = run_client(first, &["del", key, "--replicas", "all", "--wait", "1m"], b"");
        assert!(output.status.success(), "{output:?}");
        stderr(&output)
    };

    assert!(!delete("remembered").contains("can return"));
    let said = stderr(&restore(second, &[], &(line("remembered", "old") + &line("a", "old"))));
    assert!(said.contains("restored 1 key;") && !said.contains("can return"), "{said}");

    let is_forgotten = |number: u32| delete(&format!("junk/{number}")).contains("can return");
    assert!((0..20).any(is_forgotten));
    let said = stderr(&restore(second, &[], &line("b", "old")));
    assert!(said.contains("no room to remember") && said.contains("can return"), "{said}");
}

#[test]
fn keys_that_expire_are_restored_on_request_unless_their_time_is_over() {
    let node = Node::alone(&[]);
    let backup = line_with("alive", "v", r#","ttl":"1h""#)
        + &line_with("over", "v", r#","ttl":"1h","expiresMs":1"#);

    let said = stderr(&restore(&node, &["--with-ttl"], &backup));
    assert!(
        said.contains("restored 1 key;") && said.contains("1 key whose time is over"),
        "{said}"
    );
    assert_eq!(ttl_secs(&node, "alive").map(|secs| secs.div_ceil(3600)), Some(1));
    assert_eq!(node.get("over"), None);
}

#[test]
fn a_key_that_is_written_or_deleted_while_the_input_is_read_stays_so() {
    let node = Node::alone(&[]);
    let mut command = spawn(&node, &["restore"]);
    let input = command.stdin.as_mut().unwrap();

    // The pipe holds far less than this, so the first keys have been found lacking by the end.
    input.write_all(many_lines(20_000, &"v".repeat(50)).as_bytes()).unwrap();
    assert_eq!(node.count("keys"), 0, "a key was written before the input was verified");
    node.write("key/0", "new");
    node.request("DELETE", "/map/key/1", b"");

    let counts = "restored 19998 keys; kept 1 key that the map has, 1 of them with other values; \
                  skipped 1 key removed";
    let output = command.wait_with_output().unwrap();
    let said = stderr(&output);
    assert!(
        output.status.success() && said.contains(counts) && said.contains("\"key/0\""),
        "{said}"
    );
    assert_eq!([node.read("key/0"), node.read("key/1")], ["new", "(absent)"]);
}

#[test]
fn the_last_line_for_a_key_counts() {
    let node = Node::alone(&[]);
    let newer = line("key/0", "new")
        + &line_with("key/1", "new", r#","ttl":"1h""#)
        + &line_with("key/2", "new", r#","expiresMs":1"#)
        + &line_with("key/4", "new", r#","default":true"#)
        + &line_with("key/2999", "new", r#","expiresMs":1"#);

    let output = restore(&node, &[], &(many_lines(3_000, "old") + &newer));
    assert_notes(&output, &["restored 2996 keys"]);
    assert_eq!(node.get("key/4"), None, "an override that had ended has returned");
    assert_eq!(["key/0", "key/3"].map(|key| node.read(key)), ["new", "old"]);
    assert_eq!(["key/1", "key/2", "key/2999"].map(|key| node.get(key)), [None, None, None]);
}

#[test]
fn a_backup_is_read_however_it_was_saved() {
    let backup = line("a=&%", "é上🦀+") + &line("b", "");
    for form in saved_forms(&backup) {
        let node = Node::alone(&[]);
        assert_notes(&run_client(&node, &["restore"], &form), &["restored 2 keys"]);
        assert_eq!(records_of(&node, &[]), backup);
    }
}

#[test]
fn an_input_that_is_malformed_or_cannot_fit_changes_nothing() {
    let node = Node::alone(&[("MAX_STORE_BYTES", "256KiB"), ("MAX_VALUE_BYTES", "4KiB")]);
    let fitting = many_lines(1_500, "v");

    for (last_lines, code, cause) in [
        (r#"{"key":"cut","val"#.to_owned(), 2, "line 1501"),
        (line("large", &"v".repeat(5_000)), 1, "MAX_VALUE_BYTES"),
        (line(&"k".repeat(1_025), "v"), 1, "MAX_KEY_BYTES"),
        (many_lines(3_000, "v"), 1, "raise the pods' memory limit"),
        (line("again", &"v".repeat(4_000)).repeat(2_100), 1, "one file at a time"),
    ] {
        for options in [&[][..], &["--dry-run"]] {
            let output = restore(&node, options, &(fitting.clone() + &last_lines));
            let said = stderr(&output);
            assert_eq!(output.status.code(), Some(code), "{said}");
            assert!(said.contains(cause) && said.contains("nothing was restored"), "{said}");
        }
    }
    assert_eq!(node.count("keys"), 0);
}

#[test]
fn a_backup_that_fills_the_map_exactly_fits_twice() {
    let source = Node::alone(&[]);
    source.write_fields((0..1_500).map(|number| format!("key/{number}=value")));
    source.write("longest", [0xff; 300 * KIB]);
    let backup = stdout_of(&source, &["export"]);

    let limit = source.count("storeBytes").to_string();
    let node = Node::alone(&[("MAX_STORE_BYTES", &limit), ("MAX_VALUE_BYTES", "300KiB")]);
    assert_notes(&restore(&node, &[], &backup), &["restored 1501 keys"]);
    assert_notes(&restore(&node, &[], &backup), &["restored 0 keys; kept 1501 keys"]);
    assert_eq!(records_of(&node, &[]), bare_records(&backup));
}

#[test]
fn lasting_keys_are_restored_although_sessions_have_filled_the_map() {
    let node = Node::alone(&[("MAX_STORE_BYTES", "256KiB")]);
    run_client(&node, &["import", "--ttl", "1h"], many_lines(1_900, "v").as_bytes());
    let flags = line("flags/a", "on") + &line("flags/b", "off");
    let dry_run = |ttl: &[&str]| {
        run_client(&node, &[&["import", "--dry-run"], ttl].concat(), flags.as_bytes())
    };

    let refusal = dry_run(&["--ttl", "1h"]);
    assert!(refusal.status.code() == Some(1) && stderr(&refusal).contains("do not all fit"));
    assert_eq!(keys_of_dry_run(&dry_run(&[]), &["would import 2 keys"]), ["flags/a", "flags/b"]);
    assert_notes(&restore(&node, &[], &flags), &["restored 2 keys"]);
}

#[test]
fn a_guest_restores_only_what_fits_into_the_pods_and_hands_that_over() {
    let addresses = Cluster::addresses(2);
    let only_pod = addresses.list_of(&[0]);
    let pod = addresses.start(0, &[("SERVICE_DNS_NAME", &only_pod), ("MAX_STORE_BYTES", "256KiB")]);
    pod.wait_until_ready();
    let guest = addresses.start(1, &[("SERVICE_DNS_NAME", &only_pod), ("GUEST", "true")]);
    guest.wait_until_ready();

    assert_fails(&restore(&guest, &[], &many_lines(3_000, "v")), 1, &["room for 262144"]);
    assert_notes(&restore(&guest, &[], &many_lines(1_500, "v")), &["restored 1500 keys"]);
    assert_eq!(pod.count("keys"), 1_500);
}

#[test]
fn afterwards_every_pod_has_the_keys_and_none_says_that_they_were_lost() {
    let cluster = Cluster::start(3, &[]);
    wait_until("a pod has begun empty", || cluster.sum("startedEmpty") > 0);

    assert_notes(
        &restore(&cluster.nodes[2], &[], &many_lines(5_000, "v")),
        &["restored 5000 keys"],
    );
    assert_eq!([cluster.sum("keys"), cluster.sum("startedEmpty")], [3 * 5_000, 0]);
    for node in &cluster.nodes {
        let notes = stderr(&run_client(node, &["check"], b""));
        assert!(!notes.contains("began empty"), "{notes}");
    }
}

#[test]
fn a_map_that_may_only_be_out_of_reach_needs_force_and_still_wins_when_it_is_back() {
    let addresses = Cluster::addresses(2);
    let only_itself = addresses.list_of(&[1]);
    let old_pod = addresses.start(1, &[("SERVICE_DNS_NAME", &only_itself)]);
    old_pod.wait_until_ready();
    old_pod.write("price", "newer than the backup");
    old_pod.freeze();

    let node = addresses.start(0, &[("READY_TIMEOUT", "0s")]);
    node.wait_until_ready();
    let backup = line("price", "old") + &line("other", "old");
    assert_fails(&restore(&node, &[], &backup), 1, &["may lack keys", "--force"]);
    assert_eq!(node.count("keys"), 0);

    let mut forced = spawn(&node, &["restore", "--force"]);
    forced.stdin.take().unwrap().write_all(backup.as_bytes()).unwrap();
    node.wait_for("price", "old");

    old_pod.signal("CONT");
    assert_notes(&forced.wait_with_output().unwrap(), &["restored 2 keys"]);
    node.wait_for("price", "newer than the backup");
    old_pod.wait_for("other", "old");
}

#[test]
fn it_says_when_deletions_since_the_loss_may_be_forgotten() {
    let node = Node::alone(&[("TOMBSTONE_TTL", "1s")]);
    wait_until("the map is older than its tombstones", || node.count("upSecs") > 1);

    let said = stderr(&restore(&node, &[], &line("k", "v")));
    assert!(said.contains("keys that were deleted more than 1 s ago can return"), "{said}");
    assert_eq!(node.read("k"), "v");
}

#[test]
fn a_token_for_reading_allows_only_the_dry_run() {
    let folder = Scratch::new();
    let token = folder.file("token", "only-for-reading-the-map");
    let other = folder.file("other", "also-for-writing-the-map");
    let node = Node::alone(&[("API_READ_TOKEN_FILE", &token), ("API_TOKEN_FILE", &other)]);
    let backup = line("k", "v");

    let look = restore(&node, &["--api-token-file", &token, "--dry-run"], &backup);
    assert_eq!(keys_of_dry_run(&look, &["1 key"]), ["k"]);
    assert_fails(&restore(&node, &["--api-token-file", &token], &backup), 1, &["(403)"]);
}

#[test]
fn it_names_the_lasting_keys_for_which_the_backup_has_other_values() {
    let node = Node::alone(&[]);
    node.write_fields((0..60).map(|number| format!("key/{number}=factory")));
    node.write("same", "v");
    node.write("session", "new");
    let backup =
        many_lines(60, "tuned") + &line("same", "v") + &line_with("session", "v", r#","ttl":"1h""#);

    let look = restore(&node, &["--dry-run"], &backup);
    assert!(keys_of_dry_run(&look, &["60 of them with other values"]).is_empty());
    assert!(!stderr(&look).contains("key/"));

    let said = stderr(&restore(&node, &["--with-ttl"], &backup));
    assert!(said.contains("for 60 keys: \"key/0\", ") && said.contains("and 10 more;"), "{said}");
    assert!(said.contains("--overwrite --prefix 'key/'") && !said.contains("\"s"), "{said}");
}

#[test]
fn a_value_keeps_its_time_if_that_is_before_the_map_began() {
    let earlier = Node::alone(&[]);
    earlier.write("old", "v");
    let backup = stdout_of(&earlier, &["export"]);
    next_millisecond();

    let node = Node::alone(&[]);
    assert_notes(&restore(&node, &[], &backup), &["restored 1 key"]);
    assert!(backup.contains("\"modifiedMs\":"), "{backup}");
    assert_eq!(stdout_of(&node, &["export"]), backup);

    earlier.write("recent", "v");
    assert_notes(&restore(&node, &[], &stdout_of(&earlier, &["export"])), &["restored 1 key"]);
    assert!(!stdout_of(&node, &["export", "recent"]).contains("modifiedMs"));
}

#[test]
fn an_export_that_is_cut_off_anywhere_adds_its_whole_lines_and_fails() {
    let source = Node::alone(&[]);
    source.write_fields(["a=é", "b=é", "c=é"].map(str::to_owned));
    let whole = stdout_of(&source, &["export"]);
    let second_line = whole.find('\n').unwrap() + 1;

    let node = Node::alone(&[]);
    for end in second_line..whole.len() - 1 {
        let output = run_client(&node, &["restore", "--dry-run"], &whole.as_bytes()[..end]);
        assert_eq!(output.status.code(), Some(1), "{end}: {output:?}");
        assert!(stderr(&output).contains("was cut off") && output.stdout.starts_with(b"a\n"));
    }

    let cut = &whole[..whole.len() - 10];
    assert_fails(&restore(&node, &[], cut), 1, &["restored 2 keys", "was cut off"]);
    assert_fails(&restore(&node, &[], &[cut, &whole].join("\n")), 2, &["line 3"]);

    let [first, _, last] = Vec::from_iter(whole.split_inclusive('\n'))[..] else {
        panic!("{whole}")
    };
    for passing in [
        [&whole, &line("d", "v"), &whole].map(String::as_str).concat(),
        [last, first].concat(),
        last.to_owned(),
    ] {
        assert_notes(&restore(&node, &[], &passing), &["restored"]);
    }
    assert_notes(&run_client(&node, &["import"], first.as_bytes()), &["imported 1 key", "cut off"]);
}

#[test]
fn a_servers_error_is_no_backup() {
    let node = Node::alone(&[]);
    let error = r#"{"error": {"code": 403, "message": "Access denied"}}"#;

    assert_fails(&restore(&node, &[], error), 2, &["server's error", "--from object"]);
    assert_eq!(node.count("startedEmpty"), 1);
    assert_notes(&restore(&node, &["--from", "object"], error), &["restored 1 key"]);
}

#[test]
fn a_guest_that_is_alone_confirms_nothing() {
    let guest = Node::alone(&[("GUEST", "true"), ("READY_TIMEOUT", "0s")]);
    let response = guest.request("POST", "/restore?k=k&replicas=ready&wait=10ms", b"v");
    assert_eq!(response.status, 504, "{}", response.text());
}
