//! A sidecar that has started without the map takes no file away.

use super::{PREFIX, contents, delete, read_folder, start_mirror, wait_for_files, write_together};
use crate::command_line::running::Running;
use crate::command_line::{Scratch, run_client, stderr, stdout_of};
use crate::support::{Cluster, Node, eventually, same, wait_until};

fn has_missing_keys(node: &Node) -> bool {
    node.problems().contains("keys_missing")
}

/// Starts two nodes that have the value `default` for this name. The second is ready.
fn start_pair_with_default(defaults: &Scratch, name: &str) -> [Node; 2] {
    std::fs::create_dir(format!("{}/{PREFIX}", defaults.path)).unwrap();
    defaults.file(&format!("{PREFIX}{name}"), "default");

    let addresses = Cluster::addresses(2);
    let nodes = [0, 1].map(|index| addresses.start(index, &[("DEFAULTS_DIR", &defaults.path)]));
    nodes[1].wait_until_ready();
    nodes
}

/// Restarts the node while its peer is frozen. It gives up waiting at once.
pub(super) fn restart_cut_off(node: &mut Node, peer: &Node) {
    peer.signal("STOP");
    node.kill();
    node.start_again(&[("READY_TIMEOUT", "0s")]);
    wait_until("it says that keys may be missing", || has_missing_keys(node));
}

#[test]
fn only_what_is_seen_to_happen_changes_the_files_until_the_map_is_back() {
    let defaults = Scratch::new();
    let [peer, mut own] = start_pair_with_default(&defaults, "overridden");
    let mut files =
        contents(&[("kept", "1"), ("overridden", "2"), ("revoked", "3"), ("gone", "4")]);
    write_together(&peer, &files);
    let folder = Scratch::new();
    let mut mirror = start_mirror(&own, &folder, &[]);
    wait_for_files(&folder, &files);

    // The mirror does not see this deletion, and the sidecar forgets it.
    mirror.signal("STOP");
    delete(&peer, "gone");

    // This default would make a folder of a kept file.
    std::fs::create_dir(format!("{}/files/gone", defaults.path)).unwrap();
    defaults.file("files/gone/inner", "default");
    restart_cut_off(&mut own, &peer);
    mirror.signal("CONT");
    mirror.wait_until_it_says("keeping 4");

    // Too quickly for the mirror to see the value.
    mirror.signal("STOP");
    write_together(&own, &contents(&[("revoked", ""), ("new", "5")]));
    delete(&own, "revoked");
    mirror.signal("CONT");
    files.remove("revoked");
    files.insert("new".into(), "5".into());
    wait_for_files(&folder, &files);

    drop(mirror);
    let once = run_client(&own, &["mirror", PREFIX, &folder.path, "--once"], b"");
    assert!(once.status.success() && stderr(&once).contains("may lack keys"));
    assert_eq!(read_folder(folder.path.as_ref()).unwrap(), files);

    mirror = start_mirror(&own, &folder, &[]);
    mirror.wait_until_it_says("keeping 3");
    peer.signal("CONT");
    files.remove("gone");
    files.insert("gone/inner".into(), "default".into());
    wait_for_files(&folder, &files);
}

#[test]
fn kept_files_outlast_the_problem_until_the_sidecar_reaches_a_peer() {
    let addresses = Cluster::addresses(2);
    let [mut peer, mut own] = [0, 1].map(|index| addresses.start(index, &[]));
    own.wait_until_ready();
    let files = contents(&[("kept", "1")]);
    // A key without a TTL would also outlast the change to another group below.
    assert_eq!(own.request("PUT", &format!("/map/{PREFIX}kept?ttl=1h"), b"1").status, 201);
    let folder = Scratch::new();
    let mirror = start_mirror(&own, &folder, &[]);
    wait_for_files(&folder, &files);

    restart_cut_off(&mut own, &peer);
    let marker = std::path::Path::new(&folder.path).join("..mirror-keeping");
    wait_until("the mirror has noted that it keeps files", || marker.exists());
    drop(mirror);

    // The problem takes an hour to expire. This empty sidecar is in the same state at once.
    let addresses = Cluster::addresses(2);
    peer = addresses.start(0, &[]);
    let expired = addresses.start(1, &[]);
    expired.wait_until_ready();
    peer.kill();
    eventually("it fails to reach its peer", || {
        same(expired.client().get("/peers").text().contains("failures=0"), false)
    });
    assert!(!has_missing_keys(&expired));

    let mirror = start_mirror(&expired, &folder, &[]);
    mirror.wait_until_it_says("keeping 1");
    assert_eq!(read_folder(folder.path.as_ref()).unwrap(), files);

    peer.start_again(&[]);
    wait_for_files(&folder, &contents::<&str>(&[]));
}

#[test]
fn a_key_that_ends_while_no_mirror_runs_loses_its_kept_file() {
    let defaults = Scratch::new();
    let [peer, mut own] = start_pair_with_default(&defaults, "overridden");
    let folder = Scratch::new();
    let names = ["kept", "revoked", "expired", "overridden"];
    write_together(&own, &contents(&names.map(|name| (name, "1"))));
    stdout_of(&own, &["mirror", PREFIX, &folder.path, "--once"]);

    restart_cut_off(&mut own, &peer);
    for name in ["revoked", "overridden"] {
        write_together(&own, &contents(&[(name, "2")]));
        delete(&own, name);
    }

    // Only a value that has replaced a lasting one leaves a tombstone when it expires.
    write_together(&own, &contents(&[("expired", "2")]));
    own.client().put(&format!("/map/{PREFIX}expired?ttl=1ms"), b"2");
    eventually("the key has expired", || same(own.get(&format!("{PREFIX}expired")), None));

    assert!(run_client(&own, &["mirror", PREFIX, &folder.path, "--once"], b"").status.success());
    let files = contents(&[("kept", "1"), ("overridden", "default")]);
    assert_eq!(read_folder(folder.path.as_ref()).unwrap(), files);
    assert!(has_missing_keys(&own));
}

#[test]
fn a_tombstone_from_a_peer_that_lacks_the_map_too_takes_a_kept_file_away() {
    let folder = Scratch::new();
    let earlier = Node::alone(&[]);
    write_together(&earlier, &contents(&[("kept", "1"), ("revoked", "1")]));
    stdout_of(&earlier, &["mirror", PREFIX, &folder.path, "--once"]);

    // The third pod never answers.
    let addresses = Cluster::addresses(3);
    let [peer, own] = [0, 1].map(|index| addresses.start(index, &[("READY_TIMEOUT", "0s")]));
    let mirror = start_mirror(&own, &folder, &[]);
    mirror.wait_until_it_says("keeping 2");

    // The mirror's sidecar never sees the value, and so reports no change.
    own.signal("STOP");
    let target = format!("/map/{PREFIX}revoked");
    let write_and_delete = format!(
        "PUT {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n\
         DELETE {target} HTTP/1.1\r\nHost: localhost\r\n\r\n"
    );
    peer.client().send(write_and_delete.as_bytes());
    wait_until("the peer has the tombstone", || {
        peer.client().get(&target).header("Tombstone").is_some()
    });
    own.signal("CONT");

    wait_for_files(&folder, &contents(&[("kept", "1")]));
    assert!(has_missing_keys(&own));
}

#[test]
fn a_default_is_followed_unless_it_would_displace_a_kept_file() {
    let [defaults, folder] = [Scratch::new(), Scratch::new()];
    let earlier = Node::alone(&[]);
    write_together(&earlier, &contents(&[("kept", "1"), ("same", "default")]));
    stdout_of(&earlier, &["mirror", PREFIX, &folder.path, "--once"]);

    std::fs::create_dir_all(format!("{}/files/kept", defaults.path)).unwrap();
    defaults.file("files/kept/inner", "default");
    defaults.file("files/same", "default");
    let settings = [("READY_TIMEOUT", "0s"), ("DEFAULTS_DIR", &defaults.path)];
    let own = Cluster::addresses(2).start(0, &settings);
    let mirror = start_mirror(&own, &folder, &[]);
    mirror.wait_until_it_says("keeping 1");

    defaults.file("files/same", "changed");
    wait_for_files(&folder, &contents(&[("kept", "1"), ("same", "changed")]));

    mirror.signal("STOP");
    write_together(&own, &contents(&[("kept", "")]));
    delete(&own, "kept");
    mirror.signal("CONT");
    wait_for_files(&folder, &contents(&[("kept/inner", "default"), ("same", "changed")]));
    assert!(has_missing_keys(&own));
}

/// A guest that finds no pod is in the state of a pod whose Service is gone, and needs no DNS.
#[test]
fn a_sidecar_that_does_not_claim_the_map_is_not_believed_even_without_the_problem() {
    let folder = Scratch::new();
    let earlier = Node::alone(&[]);
    let lacks_map = |node: &Node| node.client().get("/problems").header("Has-Map") == Some("false");
    write_together(&earlier, &contents(&[("kept", "1")]));
    stdout_of(&earlier, &["mirror", PREFIX, &folder.path, "--once"]);
    assert!(!lacks_map(&earlier));

    let guest = Cluster::addresses(1).start(0, &[("GUEST", "true")]);
    guest.wait_until_ready();
    assert!(lacks_map(&guest) && !has_missing_keys(&guest));

    write_together(&guest, &contents(&[("new", "2")]));
    let mirror = start_mirror(&guest, &folder, &[]);
    wait_for_files(&folder, &contents(&[("kept", "1"), ("new", "2")]));
    mirror.wait_until_it_says("keeping 1");

    drop(mirror);
    delete(&guest, "new");
    let _mirror = start_mirror(&guest, &folder, &[]);
    wait_for_files(&folder, &contents(&[("kept", "1")]));
}

#[test]
fn a_sidecar_without_the_map_is_believed_about_the_keys_that_it_has_had_itself() {
    let folder = Scratch::new();
    let own = Cluster::addresses(2).start(0, &[("READY_TIMEOUT", "0s")]);
    wait_until("it says that keys may be missing", || has_missing_keys(&own));
    let files_after_once = || {
        assert!(
            run_client(&own, &["mirror", PREFIX, &folder.path, "--once"], b"").status.success()
        );
        read_folder(folder.path.as_ref()).unwrap().len()
    };

    let target = format!("/map/{PREFIX}short-lived");
    eventually("the key has a file before it expires", || {
        own.client().put(&format!("{target}?ttl=1s"), b"");
        same(files_after_once(), 1)
    });
    eventually("the key has left no trace", || {
        let response = own.client().get(&target);
        same((response.status, response.header("Tombstone")), (404, None))
    });

    assert_eq!(files_after_once(), 0);
}

#[test]
fn a_watch_does_not_report_such_keys_as_gone() {
    let addresses = Cluster::addresses(2);
    let [peer, mut own] = [0, 1].map(|index| addresses.start(index, &[]));
    own.wait_until_ready();
    own.write("a", "1");
    let mut watch = Running::start(&own, &["watch", "--prefix", ""]);
    watch.assert_prints("a=1\n");

    restart_cut_off(&mut own, &peer);
    watch.wait_until_it_says("keeping 1");
    own.write("b", "2");
    watch.assert_prints("b=2\n");
}
