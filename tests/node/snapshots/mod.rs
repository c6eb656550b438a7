//! `SNAPSHOT_FILE`.

mod files;
mod volumes;
mod backups;
mod power_cuts;
mod random_cuts;

use crate::support::{Addresses, Cluster, FORM, Node, eventually, same};
use gossip_sidecar::disk::read_records;
use gossip_sidecar::{Limits, Store};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A node's directory, removed when dropped.
struct Volume(PathBuf);

impl Volume {
    fn new() -> Self {
        let name = format!("volume-{:016x}", fastrand::u64(..));
        let volume = Self(Path::new(env!("CARGO_TARGET_TMPDIR")).join(name));
        fs::create_dir_all(&volume.0).unwrap();
        volume
    }

    /// A volume whose node suffers the faults of `hardware.c`.
    fn faulty() -> Self {
        let volume = Self::new();
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/snapshots/hardware.c");
        let arguments = ["-shared", "-fPIC", source, "-o", &volume.path("hardware.so")];
        assert!(Command::new("cc").args(arguments).status().expect("Rust links with cc").success());
        volume
    }

    fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }

    fn set_fault(&self, name: &str, is_on: bool) {
        let path = self.path(name);
        if is_on { fs::write(path, "") } else { fs::remove_file(path) }.unwrap();
    }

    fn start(&self, addresses: &Addresses, index: usize, settings: &[(&str, &str)]) -> Node {
        let [file, library, faults] = ["map", "hardware.so", ""].map(|name| self.path(name));
        let list = addresses.list();
        let ip = addresses.ips[index];
        let mut all = vec![
            ("SERVICE_DNS_NAME", list.as_str()),
            ("SNAPSHOT_FILE", &file),
            ("SNAPSHOT_INTERVAL", "100ms"),
            ("READY_TIMEOUT", "1h"),
        ];
        let before = Path::new(&library).exists().then(|| {
            all.extend([("LD_PRELOAD", library.as_str()), ("FAULTS", &faults)]);
            // Preloading needs the dynamically linked binary, whichever one is under test.
            concat!("exec '", env!("CARGO_BIN_EXE_gossip-sidecar"), "'")
        });
        all.extend(settings);
        Node::start_after(
            before,
            (ip, addresses.http_port).into(),
            (ip, addresses.peer_port).into(),
            &all,
        )
    }

    fn holds(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.saved()).contains(text)
    }

    /// The snapshot, followed by its journal.
    fn saved(&self) -> Vec<u8> {
        ["map", "map.journal"].map(|name| fs::read(self.path(name)).unwrap_or_default()).concat()
    }

    fn names(&self) -> Vec<String> {
        let names = fs::read_dir(&self.0).unwrap().map(|file| file.unwrap().file_name());
        let mut names: Vec<String> = names.map(|name| name.into_string().unwrap()).collect();
        names.retain(|name| name.starts_with("map"));
        names.sort();
        names
    }

    /// Waits until the files amount to the node's map.
    fn wait_for_map_of(&self, node: &Node) {
        let limits = Limits { max_store_bytes: 1 << 30, tombstone_ttl_ms: 86_400_000 };
        eventually("the map is saved", || {
            let mut store = Store::new(1, 1, limits);
            let merge = &mut |entry| {
                let _ = store.merge(entry, 0);
                Ok(())
            };
            read_records(&mut &self.saved()[..], merge).map_err(|why| why.to_string())?;
            same(format!("{:016x}", store.root().xor), node.stats()["digest"].clone())
        });
    }

    fn wait_for(&self, text: &str) {
        eventually(&format!("{text:?} is saved"), || same(self.holds(text), true));
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Writes `key-0`, `key-1`, … with values of 100 bytes.
fn fill(node: &Node, keys: usize) {
    let mut client = node.client();
    for first in (0..keys).step_by(500) {
        let pair = |number| format!("key-{number}={number:0100}");
        let pairs: Vec<String> = (first..keys.min(first + 500)).map(pair).collect();
        let response = client.request("POST", "/map", &FORM, pairs.join("&").as_bytes());
        assert!(response.status < 300, "{response:?}");
    }
}

fn status(node: &Node, method: &str, target: &str) -> u16 {
    node.request(method, target, &[]).status
}

fn alone(volume: &Volume, settings: &[(&str, &str)]) -> Node {
    let node = volume.start(&Cluster::addresses(1), 0, settings);
    node.wait_until_ready();
    node
}

fn stop(node: &mut Node) {
    node.signal("TERM");
    assert!(node.wait_for_end().success());
}

/// Leaves a file in which `key` is `saved`, beside a thousand others.
fn prepare(volume: &Volume) -> Node {
    let mut node = alone(volume, &[("SNAPSHOT_INTERVAL", "1h")]);
    fill(&node, 1_000);
    node.write("key", "saved");
    assert!(!volume.holds("saved"), "the interval is not over");
    stop(&mut node);
    node
}
