//! `export --output`: the file is whole, or all is as it was.

use super::mirror::disk::Disk;
use super::{assert_fails, assert_notes, bare_records, line, run_client, stdout, stdout_of};
use crate::support::{
    Cluster, HANG_LIMIT, Node, Scratch, binary, binary_path, clean_command, fresh_address, run,
    run_script, skip, wait_until,
};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Output, Stdio};

const EARLIER: &str = "an earlier backup\n";

/// A folder with an earlier backup.
struct Backup {
    folder: Scratch,
    path: String,
}

impl Backup {
    fn new() -> Self {
        let folder = Scratch::new();
        Self { path: folder.file("map.ndjson", EARLIER), folder }
    }

    fn export(&self, node: &Node) -> Output {
        run_client(node, &["export", "--output", &self.path], b"")
    }

    #[track_caller]
    fn assert_holds_only(&self, content: &str) {
        assert_eq!(fs::read_to_string(&self.path).unwrap(), content);
        assert_eq!(fs::read_dir(&self.folder.path).unwrap().count(), 1, "a file was left behind");
    }
}

/// A node whose export takes several pages.
fn filled_node() -> Node {
    let node = Node::alone(&[]);
    node.write_fields((0..3_000).map(|number| format!("key/{number}={number:0100}")));
    node.write("binary", b"two\nlines \xff");
    node
}

#[test]
fn the_file_has_what_export_prints_and_only_its_owner_can_read_it() {
    let node = filled_node();
    let backup = Backup::new();

    assert_notes(&backup.export(&node), &["exported 3001 keys"]);
    backup.assert_holds_only(&stdout_of(&node, &["export"]));
    assert_eq!(fs::metadata(&backup.path).unwrap().permissions().mode() & 0o777, 0o600);

    // The file is named without a folder here.
    let mut command = binary();
    command.args(["export", "bin", "--output", "map.ndjson", "--server", &node.http.to_string()]);
    assert_notes(&command.current_dir(&backup.folder.path).output().unwrap(), &["exported 1 key"]);
    backup.assert_holds_only(&stdout_of(&node, &["export", "bin"]));
}

#[test]
fn an_export_without_keys_replaces_no_file_that_has_some() {
    let defaults = Scratch::new();
    defaults.file("flag", "on");
    let node = Node::alone(&[("DEFAULTS_DIR", &defaults.path)]);
    let backup = Backup::new();
    let export = || run_client(&node, &["export", "--no-defaults", "--output", &backup.path], b"");

    assert_fails(&export(), 1, &["not replaced", "has no keys", "remove it"]);
    backup.assert_holds_only(EARLIER);

    fs::remove_file(&backup.path).unwrap();
    assert_notes(&export(), &["exported 0 keys"]);
    backup.assert_holds_only("");
}

#[test]
fn the_export_of_a_lost_map_does_not_replace_the_one_from_before() {
    let backup = Backup::new();
    assert_notes(&backup.export(&filled_node()), &["exported 3001 keys"]);
    let before_the_loss = fs::read_to_string(&backup.path).unwrap();

    let node = Node::alone(&[]);
    node.write("new", "key");
    assert_fails(&backup.export(&node), 1, &["not replaced", "older than the map", "restore"]);
    backup.assert_holds_only(&before_the_loss);

    assert!(run_client(&node, &["restore", &backup.path], b"").status.success());
    assert_notes(&backup.export(&node), &["exported 3002 keys"]);

    // Within one map, keys go only because somebody wants that.
    run_client(&node, &["del", "--prefix", "key/"], b"");
    assert_notes(&backup.export(&node), &["exported 2 keys"]);
}

#[test]
fn new_sessions_do_not_hide_that_a_lasting_key_of_the_file_was_lost() {
    let backup = Backup::new();
    let export = |node: &Node| {
        run_client(node, &["export", "--prefix", "shop/", "--output", &backup.path], b"")
    };
    let log_in =
        |node: &Node, session: &str| stdout_of(node, &["put", session, "v", "--ttl", "1h"]);

    let lost = Node::alone(&[]);
    lost.write("shop/price", "1.99");
    log_in(&lost, "shop/session-1");
    assert_notes(&export(&lost), &["exported 2 keys"]);

    let node = Node::alone(&[]);
    log_in(&node, "shop/session-2");
    log_in(&node, "shop/session-3");
    assert_fails(&export(&node), 1, &["not replaced", "keys that the map lacks"]);

    assert_notes(&run_client(&node, &["restore", &backup.path], b""), &["restored 1 key"]);
    assert_notes(&export(&node), &["exported 3 keys"]);
}

#[test]
fn the_name_of_a_format_is_not_taken_for_that_of_a_file() {
    let node = filled_node();
    let folder = Scratch::new();
    let export = |output: &str| {
        let arguments = ["export", "--output", output, "--server", &node.http.to_string()];
        binary().args(arguments).current_dir(&folder.path).output().unwrap()
    };

    for format in ["json", "JSON", "yaml", "xml", "ndjson", "wide", "jsonpath={.key}"] {
        assert_fails(&export(format), 2, &["not of a format"]);
    }
    assert_eq!(fs::read_dir(&folder.path).unwrap().count(), 0);
    assert_notes(&export("./json"), &["exported"]);
}

#[test]
fn only_a_regular_file_is_replaced() {
    let node = filled_node();
    let backup = Backup::new();
    let others = Scratch::new();
    let script =
        r#"cd "$0" && mkdir folder && mkfifo fifo && ln -s "$1" link && ln -s no dangling"#;
    run_script(script, &[&others.path, &backup.path]);
    let export_to = |path: &str| run_client(&node, &["export", "--output", path], b"");

    for name in ["folder", "fifo", "link", "dangling"] {
        let path = format!("{}/{name}", others.path);
        assert_fails(&export_to(&path), 1, &[name, "not a regular file"]);
        assert!(!fs::symlink_metadata(&path).unwrap().is_file());
    }
    for name in ["missing/file", "missing/"] {
        assert_fails(&export_to(&format!("{}/{name}", backup.folder.path)), 1, &["cannot write"]);
    }
    for path in ["", "-"] {
        assert_fails(&export_to(path), 2, &["--output needs the name of a file"]);
    }
    backup.assert_holds_only(EARLIER);
}

#[test]
fn without_a_sidecar_nothing_changes() {
    let backup = Backup::new();
    let server = fresh_address().to_string();

    let output = run(&["export", "--output", &backup.path, "--server", &server], &[]);
    assert_fails(&output, 1, &[&server]);
    backup.assert_holds_only(EARLIER);
}

#[test]
fn a_guest_or_a_pod_is_exported_only_once_it_has_the_map() {
    for is_guest in ["true", "false"] {
        let addresses = Cluster::addresses(2);
        let node = addresses.start(0, &[("GUEST", is_guest), ("READY_TIMEOUT", "0s")]);
        node.wait_until_ready();
        node.write("key", "value");

        let backup = Backup::new();
        assert_fails(&backup.export(&node), 1, &["may be incomplete", "may lack keys"]);
        backup.assert_holds_only(EARLIER);

        let printed = run_client(&node, &["export"], b"");
        assert_eq!(printed.status.code(), Some(1));
        assert_eq!(bare_records(&stdout(&printed)), line("key", "value"));
        assert!(!stdout(&printed).contains("exportEnds"), "a failed export passes for whole");

        let _peer = addresses.start(1, &[("SERVICE_DNS_NAME", &addresses.list_of(&[1]))]);
        wait_until("the export succeeds", || backup.export(&node).status.success());
        backup.assert_holds_only(&stdout_of(&node, &["export"]));
    }
}

#[test]
fn a_sidecar_that_is_too_small_for_the_map_is_not_exported() {
    let addresses = Cluster::addresses(2);
    let large = addresses.start(0, &[]);
    let small = addresses.start(1, &[("MAX_STORE_BYTES", "4KiB")]);
    small.wait_until_ready();
    large.write("large", [0; 10_000]);
    wait_until("the record is refused", || small.count("full") == 1);

    let backup = Backup::new();
    for output in [backup.export(&small), run_client(&small, &["export"], b"")] {
        assert_fails(&output, 1, &["may be incomplete", "MAX_STORE_BYTES"]);
    }
    backup.assert_holds_only(EARLIER);
}

/// An export from a fake sidecar, which has sent its first page and been asked for the second.
struct HalfwayExport {
    command: Child,
    connection: BufReader<TcpStream>,
}

impl HalfwayExport {
    fn start(backup: &Backup) -> Self {
        let listener = TcpListener::bind(fresh_address()).unwrap();
        let server = listener.local_addr().unwrap().to_string();
        let mut command = binary();
        command.args(["export", "--output", &backup.path, "--server", &server]);
        let command = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

        let mut export = Self { command, connection: BufReader::new(listener.accept().unwrap().0) };
        export.answer_questions("node=1\n");
        export.expect("/map");
        export.respond("Has-More: true\r\n", &"{\"key\":\"a\",\"value\":\"b\"}\n".repeat(1_000));
        export.expect("after=a");
        export
    }

    /// The fake sidecar's clock shows the second second of 1970.
    fn answer_questions(&mut self, stats: &str) {
        self.expect("/stats");
        self.respond("", stats);
        self.expect("/problems");
        self.respond("Cluster-Time: 1000\r\n", "");
    }

    fn expect(&mut self, target: &str) {
        let lines = (&mut self.connection).lines().map(Result::unwrap);
        let head: String = lines.take_while(|line| !line.is_empty()).collect();
        assert!(head.contains(target), "{target} is not in {head:?}");
    }

    fn respond(&mut self, headers: &str, body: &str) {
        let length = body.len();
        let response =
            format!("HTTP/1.1 200 OK\r\n{headers}Content-Length: {length}\r\n\r\n{body}");
        self.connection.get_mut().write_all(response.as_bytes()).unwrap();
    }

    fn hang_up(self) -> Output {
        drop(self.connection);
        self.command.wait_with_output().unwrap()
    }
}

#[test]
fn the_end_of_a_key_is_told_by_the_clock_of_the_sidecar() {
    let backup = Backup::new();
    let mut export = HalfwayExport::start(&backup);
    export.respond("Has-More: false\r\n", "{\"key\":\"b\",\"value\":\"\",\"ttlMs\":5000}\n");
    export.answer_questions("node=1\n");
    assert_notes(&export.hang_up(), &["exported 1001 keys"]);

    let file = fs::read_to_string(&backup.path).unwrap();
    let (_, expires_ms) = file.split_once(r#""ttl":"5000ms","expiresMs":"#).unwrap();
    let expires_ms: u128 = expires_ms.split(',').next().unwrap().parse().unwrap();
    assert!((6_000..6_000 + HANG_LIMIT.as_millis()).contains(&expires_ms), "{expires_ms}");
}

#[test]
fn a_sidecar_that_dies_halfway_changes_nothing() {
    let backup = Backup::new();

    assert_fails(&HalfwayExport::start(&backup).hang_up(), 1, &[]);
    backup.assert_holds_only(EARLIER);
}

#[test]
fn a_sidecar_that_restarts_between_two_pages_changes_nothing() {
    let backup = Backup::new();
    let mut export = HalfwayExport::start(&backup);
    export.respond("Has-More: false\r\n", "");
    export.answer_questions("node=2\n");

    assert_fails(&export.hang_up(), 1, &["may be incomplete", "restarted"]);
    backup.assert_holds_only(EARLIER);
}

#[test]
#[ignore = "needs a file system with O_TMPFILE; run by ./test.sh host"]
fn host_an_export_that_is_killed_leaves_nothing_behind() {
    let backup = Backup::new();
    let mut export = HalfwayExport::start(&backup);
    export.command.kill().unwrap();

    assert_eq!(export.hang_up().status.code(), None);
    backup.assert_holds_only(EARLIER);
}

/// Exports to a small file system of its own with the mount options `$3`. Then prints the names
/// there, and the beginning of the file. Without `/proc`, the unfinished file has a name.
const ON_SMALL_DISK: &str = r#"
    mount -t tmpfs -o size=64k none "$1" && cd "$1" && echo earlier >file || exit 9
    mount -o "remount,$3" "$1" || exit 9
    [ "$4" = "with /proc" ] || mount -t tmpfs none /proc || exit 9

    "$0" export --output file --server "$2"
    echo "$? $(ls -A) $(head -c 7 file)"
"#;

#[test]
#[ignore = "needs root; run by ./test.sh host"]
fn host_a_full_or_read_only_disk_changes_nothing() {
    if !clean_command("unshare").args(["--mount", "true"]).status().is_ok_and(|it| it.success()) {
        return skip("mounting needs root and unshare");
    }
    let node = filled_node();
    let folder = Scratch::new();

    for proc in ["with /proc", "without /proc"] {
        for (options, message, outcome) in [
            ("size=64k", "No space left", "1 file earlier\n"),
            ("ro", "Read-only", "1 file earlier\n"),
            ("size=1m", "exported 3001 keys", "0 file {\"key\":\n"),
        ] {
            let mut command = clean_command("unshare");
            command.args(["--mount", "sh", "-c", ON_SMALL_DISK, binary_path(), &folder.path]);
            let output = command.args([&node.http.to_string(), options, proc]).output().unwrap();

            assert!(super::stderr(&output).contains(message), "{options} {proc}: {output:?}");
            assert_eq!(super::stdout(&output), outcome, "{options} {proc}");
        }
    }
}

#[test]
#[ignore = "needs root and mkfs.ext4; run by ./test.sh host"]
fn host_the_file_survives_a_power_cut() {
    let Some(disk) = Disk::new() else { return skip("this needs root and mkfs.ext4") };
    let node = filled_node();

    let path = format!("{}/file", disk.folder.path);
    assert_notes(&run_client(&node, &["export", "--output", &path], b""), &["exported"]);

    let after_cut = disk.after_power_cut();
    let content = fs::read_to_string(format!("{}/file", after_cut.folder.path)).unwrap();
    assert_eq!(content, stdout_of(&node, &["export"]));
}
