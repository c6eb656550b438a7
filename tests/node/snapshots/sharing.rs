//! Nodes that share a volume.

use super::{Fault, Volume, start_alone, status};
use crate::support::{Addresses, Cluster, Node, eventually, same, wait_until};
use gossip_sidecar::internals::core::disk::{BadJournal, read_records};
use std::fs;

/// Starts nodes one after the other, so that the first gets the lock.
fn start_group(volume: &Volume, nodes: usize, settings: &[(&str, &str)]) -> Vec<Node> {
    let addresses = Cluster::addresses(nodes as u32);
    let start = |index| {
        let node = volume.start(&addresses, index, settings);
        node.wait_for_log("restored");
        node
    };

    let nodes: Vec<Node> = (0..nodes).map(start).collect();
    nodes.iter().for_each(Node::wait_until_ready);
    nodes
}

/// Whether any file on the volume contains this text.
fn is_anywhere(volume: &Volume, text: &str) -> bool {
    let read = |name: &String| fs::read(volume.path(name)).unwrap_or_default();
    let names = volume.names().into_iter().filter(|name| !name.contains(".tmp"));
    names.map(|name| read(&name)).any(|bytes| String::from_utf8_lossy(&bytes).contains(text))
}

/// Writes through each node until a whole round of writes is saved by one node alone.
fn wait_for_one_writer(volume: &Volume, nodes: &[Node]) {
    let counts = || nodes.iter().map(|node| node.count("nSnapshotsWritten")).collect::<Vec<_>>();
    eventually("one node saves for all", || {
        let before = counts();
        for node in nodes {
            let value = format!("value {:016x}", fastrand::u64(..));
            node.write("key", &value);
            wait_until("the write is saved", || is_anywhere(volume, &value));
        }

        let writers =
            counts().iter().zip(before).filter(|&(&after, before)| after > before).count();
        same((writers, volume.names().iter().any(|name| name.contains("aside"))), (1, false))
    });
}

#[test]
fn one_pod_writes_a_shared_file_and_another_takes_over_when_it_goes() {
    for fault in [None, Some(Fault::LocksLikeSmb), Some(Fault::NoLocks)] {
        let volume = Volume::faulty().with_snapshot();
        fault.into_iter().for_each(|fault| volume.begin_fault(fault));

        let mut nodes = start_group(&volume, 3, &[]);
        let has_locks = !matches!(fault, Some(Fault::NoLocks));
        assert_eq!(nodes[2].log().contains("locks are faked"), fault.is_some());
        eventually("the last node knows whether another has the lock", || {
            same(nodes[2].log().contains("another pod writes"), has_locks)
        });

        while !nodes.is_empty() {
            wait_for_one_writer(&volume, &nodes);
            nodes[0].write("pods", nodes.len().to_string() + " are left");
            volume.wait_for(&format!("{} are left", nodes.len()));
            assert!(!has_locks || nodes.iter().all(|node| node.count("nSnapshotsFailed") == 0));

            let writer =
                (0..nodes.len()).max_by_key(|&index| nodes[index].count("nSnapshotsWritten"));
            nodes.remove(writer.unwrap()).kill();
        }

        let node = start_alone(&volume, &[]);
        assert_eq!(node.read("pods"), "1 are left");
        assert_eq!(node.count("keys"), 1_002);
    }
}

#[test]
fn pods_without_locks_that_never_meet_lose_nothing_and_tear_no_file() {
    let volume = Volume::faulty().with_snapshot();
    volume.begin_fault(Fault::NoLocks);
    let nodes: Vec<Node> =
        (0..3).map(|_| start_alone(&volume, &[("SNAPSHOT_INTERVAL", "10ms")])).collect();

    assert!(!nodes[2].log().contains("another pod writes"), "each has got the lock");

    let mut rounds = 0;
    eventually("all of them have saved many times", || {
        rounds += 1;
        for (index, node) in nodes.iter().enumerate() {
            node.write(&format!("node-{index}"), format!("node {index} in round {rounds}."));
        }

        // The snapshot may be about to be set aside.
        let snapshot = fs::read(volume.path("map")).map_err(|error| error.to_string())?;
        read_records(&mut &snapshot[..], BadJournal::Refuse, &mut |_| Ok(())).expect("it is whole");
        same(nodes.iter().all(|node| node.count("nSnapshotsWritten") > 20), true)
    });

    let last_value = |index| format!("node {index} in round {rounds}.");
    for index in 0..nodes.len() {
        wait_until("the write is saved", || is_anywhere(&volume, &last_value(index)));
    }
    drop(nodes);

    let node = start_alone(&volume, &[]);
    for index in 0..3 {
        assert_eq!(node.read(&format!("node-{index}")), last_value(index));
    }
}

#[test]
fn a_pod_saves_for_itself_while_the_holder_is_frozen() {
    let volume = Volume::new().with_snapshot();
    let nodes = start_group(&volume, 2, &[("SNAPSHOT_INTERVAL", "")]);

    nodes[0].signal("STOP");
    eventually("the standby gives up", || {
        nodes[1].write("key", "meanwhile");
        same(nodes[1].log().contains("so it saves the map to"), true)
    });
    assert!(is_anywhere(&volume, "meanwhile"));

    nodes[0].signal("CONT");
    wait_for_one_writer(&volume, &nodes);
    nodes[0].wait_for_log("this pod has saved everything that was in the file");
    nodes[1].wait_for_log("saves this pod's writes too");
    assert!(!nodes[1].problems().contains("snapshot"));
}

#[test]
fn a_standby_that_exits_leaves_its_writes_on_a_volume_whose_lock_is_never_released() {
    let volume = Volume::new().with_snapshot();
    let holder = start_alone(&volume, &[]);
    holder.signal("STOP");

    for round in 0..6 {
        let mut node = start_alone(&volume, &[]);
        node.wait_for_log("another pod writes");
        assert_eq!(node.count("keys"), 1_001 + round);

        node.write(&format!("round-{round}"), "value");
        node.stop();
    }
}

#[test]
fn saved_writes_that_do_not_fit_beside_the_others_are_a_problem() {
    let volume = Volume::new();
    let small = [("MAX_STORE_BYTES", "65536"), ("MAX_VALUE_BYTES", "1024")];
    let holder = start_alone(&volume, &small);
    let standby = start_alone(&volume, &small);
    for (mut node, name) in [(standby, "standby"), (holder, "holder")] {
        for number in 0..58 {
            node.write(&format!("{name}-{number}"), "v".repeat(1_000));
        }
        node.stop();
    }

    let node = start_alone(&volume, &small);
    let problems = node.problems();
    assert!(problems.starts_with("snapshot_set_aside: ") && problems.contains("map.aside-4"));
    assert_eq!(node.count("keys"), 58);
}

/// A node without the lock that never meets the holder, and the address of a peer for it.
fn start_apart(volume: &Volume, settings: &[(&str, &str)]) -> (Node, Addresses) {
    let addresses = Cluster::addresses(2);
    let node = volume.start(&addresses, 0, &[settings, &[("READY_TIMEOUT", "0s")]].concat());
    node.wait_for_log("another pod writes");
    (node, addresses)
}

#[test]
fn what_the_last_holder_alone_has_saved_is_merged_by_the_next() {
    let volume = Volume::new();
    let mut holder = start_alone(&volume, &[]);
    let (next, _) = start_apart(&volume, &[]);

    holder.write("theirs", "value");
    holder.stop();
    next.wait_for_log("merged changes that this pod lacked");

    assert_eq!(next.read("theirs"), "value");
    assert!(!next.problems().contains("snapshot"));
    assert!(!volume.names().iter().any(|name| name.contains("aside")));
}

#[test]
fn an_idle_group_gets_what_a_gone_pod_has_saved_and_removes_its_files() {
    let volume = Volume::new().with_snapshot();
    let nodes = start_group(&volume, 2, &[]);

    let mut gone = start_alone(&volume, &[]);
    gone.write("new", "value");
    assert_eq!(status(&gone, "DELETE", "/map/key"), 204);
    gone.stop();
    gone.wait_for_log("so it saves the map to");

    for node in &nodes {
        let read = || ["new", "key"].map(|key| node.read(key));
        eventually("the changes arrive", || same(read(), ["value", "(absent)"].map(String::from)));
    }
    nodes[0].wait_for_log("this pod has saved everything that was in the file");
    assert!(volume.holds("new"));
}

#[test]
fn old_writes_in_a_file_are_a_problem_until_a_start_merges_them() {
    let volume = Volume::new();
    let forgetful = [("TOMBSTONE_TTL", "2s")];
    let mut holder = start_alone(&volume, &forgetful);
    let (next, addresses) = start_apart(&volume, &forgetful);

    holder.write("theirs", "value");
    let written_at_s = holder.count("upTimeSecs");
    wait_until("the write is old", || holder.count("upTimeSecs") > written_at_s + 2);
    holder.stop();

    next.wait_for_log(&volume.path("map.aside-1"));
    let has_problem = || next.problems().contains("snapshot_set_aside: ");
    assert!(has_problem());
    assert_eq!(next.read("theirs"), "(absent)");

    let _newcomer = volume.start(&addresses, 1, &forgetful);
    next.wait_for("theirs", "value");
    eventually("the problem is gone", || same(has_problem(), false));
    next.wait_for_log("this pod has saved everything that was in the file");
    assert!(volume.holds("theirs") && !volume.names().contains(&"map.aside-1".into()));
}

#[test]
fn the_problem_of_a_file_that_does_not_fit_ends_when_the_file_is_deleted() {
    let volume = Volume::new().with_snapshot();
    let node = start_alone(&volume, &[("MAX_STORE_BYTES", "65536"), ("MAX_VALUE_BYTES", "1024")]);
    let problems = || node.problems();
    wait_until("the problem names the file", || problems().contains("map.aside-1"));

    fs::remove_file(volume.path("map.aside-1")).unwrap();
    eventually("the problem is gone", || same(problems(), String::new()));
}
