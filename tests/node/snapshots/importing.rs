//! Importing a snapshot: `import` reads a copy of it and its journal, and a throw-away sidecar
//! reads a copy of the whole folder.

use super::{Volume, fill, start_alone, status};
use crate::command_line::dry_import::assert_predicts_import;
use crate::support::{
    Node, binary_path, clean_command, eventually, fresh_ips, run_with_input, same,
};
use std::fs;
use std::path::Path;
use std::process::Output;

fn import(node: &Node, input: &[u8]) -> Output {
    run_with_input(&["import", "--server", &node.http.to_string()], &[], input)
}

/// The files of a running node, with keys that have several records.
fn copied_files() -> Vec<u8> {
    let volume = Volume::new();
    let mut node = start_alone(&volume, &[("CLUSTER", "elsewhere")]);
    fill(&node, 1_500);

    // After a clean stop the snapshot has all of these, so that the journal has room for the rest.
    node.stop();
    node.start_again(&[]);
    node.wait_until_ready();

    node.write("key-1", b"two\nlines \xff");
    assert_eq!(status(&node, "DELETE", "/map/key-2"), 204);
    assert_eq!(status(&node, "PUT", "/map/hour?ttl=1h"), 201);
    volume.wait_for_map_of(&node);

    assert_eq!(status(&node, "PUT", "/map/key-3?ttl=1ms"), 204);
    eventually("the value has expired", || same(node.get("key-3"), None));
    let records_of_key = || String::from_utf8_lossy(&volume.saved()).matches("\nkey-3\n").count();
    eventually("the expiry is saved", || same(records_of_key(), 1));
    volume.saved()
}

#[test]
fn a_snapshot_comes_back_as_new_writes_although_its_keys_were_deleted_since() {
    let backup = copied_files();
    let node = Node::alone(&[]);
    fill(&node, 20);
    assert_eq!(status(&node, "DELETE", "/map?all=true"), 200);
    node.write("newer", "stays");

    let output = import(&node, &backup);
    assert_eq!(output.status.code(), Some(0));

    // The expired key is counted as skipped only if it was saved before it became a tombstone.
    let said = String::from_utf8_lossy(&output.stderr);
    let said = said.replace("; skipped 1 key whose time is over", "");
    assert_eq!(said, "gossip-sidecar: imported 1499 keys\n");
    assert_eq!(node.count("keys"), 1_500);
    assert_eq!(node.get("key-1").unwrap(), b"two\nlines \xff");
    assert_eq!([node.read("key-2"), node.read("key-3")], ["(absent)"; 2]);
    assert!(node.client().get("/map/hour").header("Ttl").is_some());
}

#[test]
fn a_restore_takes_the_last_record_of_each_key() {
    let node = Node::alone(&[]);
    node.write("key-4", "newer");

    let output =
        run_with_input(&["restore", "--server", &node.http.to_string()], &[], &copied_files());
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && said.contains("restored 1497 keys; kept 1 key"), "{said}");
    assert_eq!(node.get("key-1").unwrap(), b"two\nlines \xff");
    assert_eq!(node.read("key-4"), "newer");
    assert_eq!(["key-2", "key-3", "hour"].map(|key| node.read(key)), ["(absent)"; 3]);
}

#[test]
fn a_dry_run_counts_only_the_last_record_of_each_key() {
    assert_predicts_import(&[], &copied_files());
}

#[test]
fn a_damaged_snapshot_changes_nothing() {
    let node = Node::alone(&[]);
    let backup = copied_files();
    let end_line = backup.windows(5).position(|bytes| bytes == b"\nend ").unwrap();
    let mut flipped = backup.clone();
    flipped[end_line - 2] ^= 1;

    for damaged in [&backup[..end_line], &flipped] {
        let output = import(&node, damaged);
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{message}");
        assert!(message.contains("damaged or truncated"), "{message}");
        assert_eq!(node.count("keys"), 0);
        assert_eq!(run_with_input(&["import", "--dry-run"], &[], damaged).status.code(), Some(2));
    }
}

#[test]
fn a_damaged_journal_is_refused_and_the_message_names_the_way_to_its_whole_batches() {
    let backup = copied_files();
    let position = backup.windows(9).position(|bytes| bytes == b"two\nlines").unwrap();
    let mut damaged = backup.clone();
    damaged[position] ^= 1;

    let node = Node::alone(&[]);
    let output = import(&node, &damaged);
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{message}");
    assert!(
        message.contains("the journal is damaged") && message.contains("--salvage"),
        "{message}"
    );
    assert_eq!(node.count("keys"), 0);

    let output =
        run_with_input(&["import", "--salvage", "--server", &node.http.to_string()], &[], &damaged);
    assert_eq!(output.status.code(), Some(0));
    assert!(String::from_utf8_lossy(&output.stderr).contains("some changes are missing"));
    assert_eq!(node.read("key-1"), format!("{:0100}", 1));
    assert_eq!(node.read("key-3"), "(absent)", "the last batch is used");
}

/// Runs the manual's script on the volume. Returns the export, if the script has succeeded.
fn export_as_documented(volume: &Volume, cluster: &str) -> Option<Vec<u8>> {
    let page = include_str!("../../../docs/internals/DISK.md");
    let (_, script) = page.split_once("# export-backup.sh\n").expect("the page has the script");
    let (script, _) = script.split_once("```").expect("the block ends");

    let ip = fresh_ips(1)[0].to_string();
    let script = script.replace("my-shop", cluster).replace("127.0.0.1", &ip);
    let path = format!("{}:/usr/bin:/bin", Path::new(binary_path()).parent().unwrap().display());

    let work = Volume::new();
    std::os::unix::fs::symlink(&volume.folder.path, work.path("backup")).unwrap();
    let mut shell = clean_command("sh");
    shell.args(["-c", &script]).env("PATH", path).current_dir(&work.folder.path);
    let is_done = shell.output().expect("there is a shell").status.success();
    is_done.then(|| fs::read(work.path("map.ndjson")).unwrap())
}

#[test]
fn the_documented_steps_give_what_a_pod_would_serve_from_several_pairs_of_files() {
    let volume = Volume::new();
    let mut holder = start_alone(&volume, &[]);
    for key in ["changed", "deleted"] {
        holder.write(key, "old");
    }
    volume.wait_for_map_of(&holder);
    holder.signal("STOP");

    let mut other = start_alone(&volume, &[]);
    other.write("changed", "new");
    assert_eq!(status(&other, "DELETE", "/map/deleted"), 204);
    other.stop();
    holder.kill();

    let names = volume.names();
    assert!(names.contains(&"map.aside-4".into()));
    assert_eq!(export_as_documented(&volume, "mistaken"), None);

    let node = Node::alone(&[]);
    let export = export_as_documented(&volume, "default").expect("the script succeeds");
    assert!(import(&node, &export).status.success());
    assert_eq!((node.read("changed"), node.count("keys")), ("new".into(), 1));
    assert_eq!(volume.names(), names, "the backup stays as it is");
}
