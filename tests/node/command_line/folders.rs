//! `du`, and `ls --separator`.

use super::{Scratch, assert_fails, run_client, stderr, stdout_of};
use crate::support::{Cluster, Node, Proxy, fresh_ips, run};
use gossip_sidecar::internals::core::store::{ENTRY_OVERHEAD_BYTES, EXPIRY_OVERHEAD_BYTES};
use serde_json::{Value, json};

fn du(node: &Node, arguments: &[&str]) -> Value {
    let output = run_client(node, &[&["du", "--json"], arguments].concat(), b"");
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// The name and the number of keys in each row.
fn rows(report: &Value) -> Vec<(&str, u64)> {
    let folders = report["folders"].as_array().unwrap().iter();
    folders.map(|row| (row["folder"].as_str().unwrap(), row["keys"].as_u64().unwrap())).collect()
}

fn shop() -> Node {
    let node = Node::alone(&[]);
    for key in ["cart/1/a", "cart/1/b", "cart/2/a", "cart/size", "flags/beta", "motd", "z::1"] {
        node.write(key, "v");
    }
    node.write("flags/long", "v".repeat(1000));
    node
}

#[test]
fn du_prints_the_folders_under_a_prefix_the_largest_first() {
    let node = shop();
    assert_eq!(rows(&du(&node, &[])), [("flags/", 2), ("cart/", 4), ("", 2)]);
    assert_eq!(rows(&du(&node, &["cart/"])), [("cart/1/", 2), ("cart/", 1), ("cart/2/", 1)]);
    assert_eq!(rows(&du(&node, &["--separator", "::"])), [("", 7), ("z::", 1)]);
    assert_eq!(du(&node, &["none"])["total"], json!({"keys": 0, "bytes": 0}));

    let table = stdout_of(&node, &["du"]);
    let total: Vec<&str> = table.lines().nth(4).unwrap().split_whitespace().collect();
    assert_eq!(total, ["8", &node.stats()["storeBytes"], "total"], "{table}");
    assert_fails(&run_client(&node, &["du", "--separator", ""], b""), 2, &["--separator"]);
}

#[test]
fn the_total_and_the_tombstones_are_what_the_store_counts() {
    let defaults = Scratch::new();
    defaults.file("plain", "a default");
    defaults.file("hidden", "a default");
    let node = Node::alone(&[("DEFAULTS_DIR", &defaults.path)]);

    node.write("hidden", "a value");
    node.write("a/empty", "");
    node.write("a/é\n", b"\xff\0");
    node.write("b/large", vec![1; 1024 * 1024]);
    stdout_of(&node, &["put", "b/short-lived", "for an hour", "--ttl", "1h"]);
    node.write("gone", "soon");
    stdout_of(&node, &["del", "gone"]);

    let report = du(&node, &[]);
    let tombstone_bytes = "gone".len() as u64 + ENTRY_OVERHEAD_BYTES + EXPIRY_OVERHEAD_BYTES;
    let live_bytes = node.count("storeBytes") - tombstone_bytes;
    assert_eq!(report["total"], json!({"keys": 5, "bytes": live_bytes}));
    assert_eq!(report["deleted"], json!({"keys": 1, "bytes": tombstone_bytes}));
}

#[test]
fn commands_download_no_values_that_they_do_not_print() {
    let node = Node::alone(&[]);
    node.write("a/large", "precious".repeat(1000));
    node.write("a", "before the folder");
    node.write("b", "behind it");
    let proxy = Proxy::to(node.http, fresh_ips(1)[0]);

    for command in [
        &["du", "a/"][..],
        &["del", "--dry-run", "--prefix", "a/"],
        &["del", "--dry-run", "a/large"],
        &["ls", "--separator", "/", "--values"],
        &["ls", "--separator", "/", "--json"],
    ] {
        let output = run(&[command, &["--server", &proxy.address.to_string()]].concat(), &[]);
        assert!(output.status.success(), "{output:?}");

        let received = proxy.tapes().pop().expect("the command has connected").responder;
        assert!(!String::from_utf8(received).unwrap().contains("precious"), "{command:?}");
    }
}

#[test]
fn du_sums_up_all_but_the_largest_folders() {
    let node = Node::alone(&[]);
    let records = (0..3000).map(|number| format!("{{\"key\":\"{number}/a\",\"value\":\"v\"}}\n"));
    run_client(&node, &["import"], records.collect::<String>().as_bytes());
    node.write("999/b", "v");

    let report = du(&node, &[]);
    assert_eq!(rows(&report).len(), 1000);
    assert_eq!(rows(&report)[0], ("999/", 2));
    assert_eq!(report["others"]["keys"], 2000);
    assert_eq!(report["total"], json!({"keys": 3001, "bytes": node.count("storeBytes")}));
}

#[test]
fn the_name_of_a_folder_cannot_forge_a_line_of_du() {
    let node = Node::alone(&[]);
    node.write("a\n\u{1b}[2Jb/c", "v");
    assert!(stdout_of(&node, &["du"]).contains("  a\\n\\u001b[2Jb/\n"));
}

#[test]
fn ls_lists_one_level() {
    let node = shop();
    let level =
        |arguments: &[&str]| stdout_of(&node, &[&["ls", "--separator=/"], arguments].concat());

    assert_eq!(level(&[]), "cart/\nflags/\nmotd\nz::1\n");
    assert_eq!(level(&["--encoded", "cart%2F", "-0"]), "cart/1/\0cart/2/\0cart/size\0");
    assert_eq!(level(&["cart/", "--values"]), "cart/1/\ncart/2/\ncart/size=v\n");

    let json = level(&["cart/", "--json"]);
    let beginning = "{\"folder\":\"cart/1/\"}\n{\"folder\":\"cart/2/\"}\n{\"key\":\"cart/size\",";
    assert!(json.starts_with(beginning), "{json}");
}

#[test]
fn ls_goes_on_behind_a_page_that_ends_with_a_folder() {
    let node = Node::alone(&[]);
    let keys = (0..1500).flat_map(|number| [format!("{number:04}/a"), format!("{number:04}/b")]);
    let records = keys.map(|key| format!("{{\"key\":\"{key}\",\"value\":\"v\"}}\n"));
    run_client(&node, &["import"], records.collect::<String>().as_bytes());

    let folders: String = (0..1500).map(|number| format!("{number:04}/\n")).collect();
    assert_eq!(stdout_of(&node, &["ls", "--separator", "/"]), folders);
    assert_eq!(stdout_of(&node, &["ls", "--separator", "/", "--values"]), folders);
}

#[test]
fn a_level_has_the_lines_of_a_whole_list_however_long_its_keys_and_values_are() {
    let node = Node::alone(&[("MAX_VALUE_BYTES", "64KiB")]);
    for number in 0..100 {
        node.write(&format!("{number:é>400}"), vec![0xff; 4096]);
    }
    node.write("", "of the empty key");
    node.write("quotes \"\n", vec![b'"'; 64 * 1024]);

    for format in ["--values", "--json"] {
        let level = run_client(&node, &["ls", format, "--separator", "/"], b"");
        assert!(level.status.success(), "{}", stderr(&level));
        assert!(level.stdout == run_client(&node, &["ls", format], b"").stdout, "{format}");
    }
}

#[test]
fn a_starting_sidecar_gives_no_partial_level_of_values() {
    let node = Cluster::addresses(2).start(0, &[("READY_TIMEOUT", "1h")]);
    node.write("a/1", "v");
    assert_fails(&run_client(&node, &["ls", "--values", "--separator", "/"], b""), 1, &["503"]);
}
