//! The mark on files that a pod has saved before it was ever ready.

use super::Volume;
use crate::support::{Cluster, Node, eventually, same};
use std::path::Path;

/// A node takes no write while it is still looking at its files.
fn write_and_await_save(node: &Node, volume: &Volume, key: &str) {
    eventually("a write is taken", || same(node.put(key, "value").status, 201));
    volume.wait_for(key);
}

#[test]
fn files_are_marked_until_a_ready_node_has_saved_them() {
    let volume = Volume::new();
    let addresses = Cluster::addresses(2);
    let is_marked = || Path::new(&volume.path("map.unready")).exists();

    let mut node = volume.start(&addresses, 0, &[]);
    write_and_await_save(&node, &volume, "early");
    assert!(!node.is_ready() && is_marked());
    node.kill();

    let mut node = volume.start(&addresses, 0, &[("READY_TIMEOUT", "0s")]);
    node.wait_until_ready();
    assert_eq!(node.read("early"), "value");
    eventually("the mark is gone", || same(is_marked(), false));
    node.kill();

    let node = volume.start(&addresses, 0, &[]);
    write_and_await_save(&node, &volume, "late");
    assert!(!node.is_ready() && !is_marked(), "the files still hold the map");
}
