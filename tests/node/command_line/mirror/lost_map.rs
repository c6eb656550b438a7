//! A map that is lost and begins empty takes no file away. A later deletion does.

use super::{
    Contents, PREFIX, contents, delete, read_folder, start_mirror, wait_for_files, write_together,
};
use crate::command_line::running::Running;
use crate::command_line::{Scratch, run_client, stderr};
use crate::support::{Cluster, Node, encode, eventually, same, wait_until};

const SHORT_MEMORY: (&str, &str) = ("TOMBSTONE_TTL", "1s");
const LONG_MEMORY: (&str, &str) = ("TOMBSTONE_TTL", "1h");

/// `more` is the rest of the query.
pub(super) fn delete_absent(node: &Node, name: &str, more: &str) {
    let target = format!("/map?k={}{more}", encode(format!("{PREFIX}{name}").as_bytes()));
    assert_eq!(node.request("DELETE", &target, b"").status, 404, "{name:?}");
}

fn wait_for_map(node: &Node) {
    node.wait_until_ready();
    wait_until("it claims the map", || node.client().get("/problems").header("Has-Map").is_none());
}

fn kill_and_start(node: &mut Node, settings: &[(&str, &str)]) {
    node.kill();
    node.start_again(settings);
    wait_for_map(node);
}

/// The files after a new mirror has brought the folder up to date.
fn mirror_once(node: &Node, folder: &Scratch) -> Contents {
    let output = run_client(node, &["mirror", PREFIX, &folder.path, "--once"], b"");
    assert!(output.status.success(), "{}", stderr(&output));
    read_folder(folder.path.as_ref()).unwrap()
}

fn delete_without_trace(nodes: &[&Node], name: &str) {
    delete(nodes[0], name);
    wait_until("the tombstone is purged", || {
        let lacks_key = |node: &&Node| node.get(&format!("{PREFIX}{name}")).is_none();
        nodes.iter().all(|node| lacks_key(node) && node.count("tombstones") == 0)
    });
}

#[test]
fn files_outlast_the_only_sidecar_until_their_keys_are_written_or_deleted() {
    let [folder, volume] = [Scratch::new(), Scratch::new()];
    let mut node = Node::alone(&[SHORT_MEMORY]);
    let mut files = contents(&[("written", "1"), ("deleted", "1"), ("confirmed", "1")]);
    write_together(&node, &files);
    let mirror = start_mirror(&node, &folder, &[]);
    wait_for_files(&folder, &files);

    kill_and_start(&mut node, &[]);
    mirror.wait_until_it_says("keeping 3");
    drop(mirror);

    // A key of the new map goes by that map's word, while the earlier ones stay.
    write_together(&node, &contents(&[("new", "")]));
    assert_eq!(mirror_once(&node, &folder).len(), 4);
    delete_without_trace(&[&node], "new");
    assert_eq!(mirror_once(&node, &folder), files);

    // No mirror sees this loss before the next map has been restored from its snapshot.
    write_together(&node, &contents(&[("second", "2")]));
    files.insert("second".into(), "2".into());
    assert_eq!(mirror_once(&node, &folder), files);
    kill_and_start(&mut node, &[("SNAPSHOT_FILE", &format!("{}/map", volume.path)), LONG_MEMORY]);
    node.write("saved", "1");
    node.stop();
    node.start_again(&[]);
    wait_for_map(&node);
    assert_eq!(node.read("saved"), "1");

    let mirror = start_mirror(&node, &folder, &[]);
    mirror.wait_until_it_says("keeping 4");
    write_together(&node, &contents(&[("written", "2")]));
    assert_eq!(run_client(&node, &["del", "files/deleted"], b"").status.code(), Some(1));
    delete_absent(&node, "confirmed", "&replicas=all");
    wait_for_files(&folder, &contents(&[("written", "2"), ("second", "2")]));
}

#[test]
fn files_outlast_a_whole_group_and_a_rollout_and_any_pod_takes_their_deletion() {
    let mut nodes = Cluster::start(3, &[]).nodes;
    let folders = [(); 3].map(|()| Scratch::new());
    let files = contents(&[("kept", "1"), ("deleted", "1"), ("confirmed", "1")]);
    write_together(&nodes[0], &files);
    let mirrors = [0, 1, 2].map(|index| start_mirror(&nodes[index], &folders[index], &[]));
    folders.iter().for_each(|folder| wait_for_files(folder, &files));
    drop(mirrors);

    nodes.iter_mut().for_each(Node::kill);
    nodes.iter_mut().for_each(|node| node.start_again(&[]));
    nodes.iter().for_each(wait_for_map);
    for node in &mut nodes {
        kill_and_start(node, &[]);
        assert_eq!(node.count("startedEmpty"), 0);
    }

    let mirrors = [0, 1, 2].map(|index| start_mirror(&nodes[index], &folders[index], &[]));
    mirrors.iter().for_each(|mirror| mirror.wait_until_it_says("keeping 3"));
    delete_absent(&nodes[1], "deleted", "");
    delete_absent(&nodes[2], "confirmed", "&replicas=all&wait=60s");
    folders.iter().for_each(|folder| wait_for_files(folder, &contents(&[("kept", "1")])));
}

#[test]
fn a_map_that_has_lived_through_a_rollout_or_on_disk_is_believed_without_a_tombstone() {
    let volume = Scratch::new();
    let snapshot = format!("{}/map", volume.path);
    let group = Cluster::start(2, &[SHORT_MEMORY]).nodes;
    let with_snapshot = vec![Node::alone(&[SHORT_MEMORY, ("SNAPSHOT_FILE", &snapshot)])];

    for mut nodes in [group, with_snapshot] {
        let folder = Scratch::new();
        nodes.iter().for_each(wait_for_map);
        write_together(&nodes[0], &contents(&[("kept", "1"), ("deleted", "1")]));
        assert_eq!(mirror_once(&nodes[0], &folder).len(), 2);
        delete_without_trace(&nodes.iter().collect::<Vec<_>>(), "deleted");

        for node in &mut nodes {
            node.stop();
            node.start_again(&[]);
            wait_for_map(node);
        }
        assert_eq!(mirror_once(&nodes[0], &folder), contents(&[("kept", "1")]));
    }
}

#[test]
fn once_the_old_map_turns_up_the_keys_that_it_lacks_go() {
    let [folder, volume] = [Scratch::new(), Scratch::new()];
    let addresses = Cluster::addresses(2);
    let snapshot = format!("{}/map", volume.path);
    let mut other = addresses.start(0, &[("SNAPSHOT_FILE", &snapshot), SHORT_MEMORY]);
    let mut own = addresses.start(1, &[SHORT_MEMORY]);
    [&own, &other].into_iter().for_each(wait_for_map);
    write_together(&own, &contents(&[("kept", "1"), ("deleted", "1")]));
    other.wait_for("files/deleted", "1");
    assert_eq!(mirror_once(&own, &folder).len(), 2);
    delete_without_trace(&[&own, &other], "deleted");
    other.stop();

    // Both pods start without the snapshot.
    own.kill();
    own.start_again(&[]);
    other.start_again(&[("SNAPSHOT_FILE", &format!("{}/another", volume.path))]);
    wait_for_map(&own);
    let mirror = start_mirror(&own, &folder, &[]);
    mirror.wait_until_it_says("begun empty");
    assert_eq!(read_folder(folder.path.as_ref()).unwrap().len(), 2);

    kill_and_start(&mut other, &[("SNAPSHOT_FILE", &snapshot)]);
    wait_for_files(&folder, &contents(&[("kept", "1")]));
    assert_eq!(own.read("files/kept"), "1");
    assert_eq!(own.client().get("/map/files/deleted").header("Tombstone"), None);
}

#[test]
fn the_files_of_defaults_and_of_keys_with_a_ttl_go_with_their_map() {
    let [folder, defaults] = [Scratch::new(), Scratch::new()];
    std::fs::create_dir(format!("{}/{PREFIX}", defaults.path)).unwrap();
    let default = defaults.file("files/default", "1");
    let mut node = Node::alone(&[("DEFAULTS_DIR", &defaults.path)]);
    let put = |name_and_query: &str| {
        let status = node.request("PUT", &format!("/map/{PREFIX}{name_and_query}"), b"1").status;
        assert!(matches!(status, 201 | 204));
    };
    let wait_for_count = |count: usize| {
        let found = || read_folder(folder.path.as_ref()).map(|files| files.len()).ok();
        eventually("the files are there", || same(found(), Some(count)));
    };

    let mirror = start_mirror(&node, &folder, &[]);
    ["expiring?ttl=1h", "gets-ttl", "loses-ttl?ttl=1h"].into_iter().for_each(put);
    wait_for_count(4);
    ["gets-ttl?ttl=1h", "loses-ttl", "last"].into_iter().for_each(put);
    wait_for_count(5);
    drop(mirror);

    std::fs::remove_file(default).unwrap();
    kill_and_start(&mut node, &[]);
    assert_eq!(mirror_once(&node, &folder), contents(&[("loses-ttl", "1"), ("last", "1")]));
}

#[test]
fn a_watch_reports_none_of_thousands_of_lost_keys_until_one_is_deleted() {
    let mut node = Node::alone(&[]);
    let names = || (1_000..4_000).map(|number| format!("{PREFIX}{number}"));
    node.write_fields(names().map(|key| key + "=1"));
    let mut watch = Running::start(&node, &["watch", "--prefix", PREFIX]);
    watch.assert_prints(&names().map(|key| key + "=1\n").collect::<String>());

    kill_and_start(&mut node, &[]);
    watch.wait_until_it_says("keeping 3000");
    delete_absent(&node, "2500", "");
    watch.assert_prints("files/2500\n");
}
