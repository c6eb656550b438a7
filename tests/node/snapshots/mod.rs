//! `SNAPSHOT_FILE`: the map on disk, as a snapshot (`map`) and a journal of later changes
//! (`map.journal`).
//!
//! Each node has a [`Volume`], a folder for these files. To fake bad hardware, a node is started
//! with the library built from `hardware.c`, which also logs each `fsync`.

mod files;
mod volumes;
mod sharing;
mod hangs;
mod unready;
mod empty_start;
mod importing;
mod power_cuts;
mod random_cuts;

use crate::support::{Addresses, Cluster, Node, Scratch, eventually, same, wait_until};
use gossip_sidecar::internals::core::disk::{BadJournal, read_records};
use gossip_sidecar::internals::core::store::{Limits, Store, WallTime};
use std::fs;
use std::path::Path;
use std::process::Command;

/// A fault that `hardware.c` fakes while a file of its name exists in the volume.
#[derive(Clone, Copy)]
enum Fault {
    /// Every read and sync of a file hangs.
    HangingDisk,
    /// Syncing a file fails for lack of space.
    FullDisk,
    /// The wall clock stands still at its beginning.
    ClockAt1970,
    /// In a node that starts meanwhile, every attempt at a lock fails as unsupported.
    NoLocks,
    /// In a node that starts meanwhile, a lock that is not waited for gives `EACCES`, as on SMB.
    LocksLikeSmb,
}

impl Fault {
    fn file_name(self) -> &'static str {
        match self {
            Self::HangingDisk => "hang",
            Self::FullDisk => "full",
            Self::ClockAt1970 => "1970",
            Self::NoLocks => "nolocks",
            Self::LocksLikeSmb => "smb",
        }
    }
}

/// A node's directory, removed when dropped.
struct Volume {
    folder: Scratch,
}

impl Volume {
    fn new() -> Self {
        Self { folder: Scratch::within(Path::new(env!("CARGO_TARGET_TMPDIR"))) }
    }

    /// A volume whose node can be given a [`Fault`].
    fn faulty() -> Self {
        let volume = Self::new();
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/snapshots/hardware.c");
        let arguments = ["-shared", "-fPIC", source, "-o", &volume.path("hardware.so")];
        assert!(Command::new("cc").args(arguments).status().expect("Rust links with cc").success());
        volume
    }

    fn with_snapshot(self) -> Self {
        prepare_snapshot(&self);
        self
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder.path)
    }

    fn begin_fault(&self, fault: Fault) {
        fs::write(self.path(fault.file_name()), "").unwrap();
    }

    fn end_fault(&self, fault: Fault) {
        fs::remove_file(self.path(fault.file_name())).unwrap();
    }

    /// Starts a node that keeps its snapshot on this volume.
    fn start(&self, addresses: &Addresses, index: usize, settings: &[(&str, &str)]) -> Node {
        let file = self.path("map");
        let folder = self.path("");
        let list = addresses.list();
        let ip = addresses.ips[index];
        let mut all = vec![
            ("SERVICE_DNS_NAME", list.as_str()),
            ("SNAPSHOT_FILE", &file),
            ("SNAPSHOT_INTERVAL", "100ms"),
            ("READY_TIMEOUT", "1h"),
        ];

        let mut shell_command = None;
        if Path::new(&self.path("hardware.so")).exists() {
            // LD_PRELOAD cannot hold a path with a space.
            all.extend([("LD_PRELOAD", "hardware.so"), ("LD_LIBRARY_PATH", &folder)]);
            all.push(("FAULTS", &folder));
            // Preloading needs the dynamically linked binary, whichever one is under test.
            shell_command = Some(concat!("exec '", env!("CARGO_BIN_EXE_gossip-sidecar"), "'"));
        }
        all.extend(settings);

        let http = (ip, addresses.http_port).into();
        let peer = (ip, addresses.peer_port).into();
        Node::start_after(shell_command, http, peer, &all)
    }

    /// Whether the snapshot or the journal contains this text.
    fn holds(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.saved()).contains(text)
    }

    /// The snapshot, followed by its journal.
    fn saved(&self) -> Vec<u8> {
        ["map", "map.journal"].map(|name| fs::read(self.path(name)).unwrap_or_default()).concat()
    }

    /// The sorted names of the files that the sidecar has made.
    fn names(&self) -> Vec<String> {
        let names = fs::read_dir(&self.folder.path).unwrap().map(|file| file.unwrap().file_name());
        let mut names: Vec<String> = names.map(|name| name.into_string().unwrap()).collect();
        names.retain(|name| name.starts_with("map"));
        names.sort();
        names
    }

    /// Waits until the records in the files have the same digest as the node's map.
    fn wait_for_map_of(&self, node: &Node) {
        let limits = Limits { max_store_bytes: 1 << 30, tombstone_ttl_ms: 86_400_000 };
        eventually("the map is saved", || {
            let mut store = Store::new(1, 1, limits);
            let merge = &mut |entry| {
                let _ = store.merge(entry, WallTime::from_unix_ms(0));
                Ok(())
            };
            read_records(&mut &self.saved()[..], BadJournal::Refuse, merge)
                .map_err(|why| why.to_string())?;

            same(format!("{:016x}", store.root().xor), node.stats()["digest"].clone())
        });
    }

    /// Waits until the snapshot or the journal contains this text.
    fn wait_for(&self, text: &str) {
        wait_until(&format!("{text:?} is saved"), || self.holds(text));
    }
}

/// Writes `key-0`, `key-1`, … with values of 100 bytes.
fn fill(node: &Node, keys: usize) {
    node.write_fields((0..keys).map(|number| format!("key-{number}={number:0100}")));
}

fn status(node: &Node, method: &str, target: &str) -> u16 {
    node.request(method, target, &[]).status
}

/// Starts a node without peers on the volume, and waits until it is ready.
fn start_alone(volume: &Volume, settings: &[(&str, &str)]) -> Node {
    let node = volume.start(&Cluster::addresses(1), 0, settings);
    node.wait_until_ready();
    node
}

/// Leaves a snapshot in which `key` has the value `saved`, beside a thousand other keys. Returns
/// the stopped node that wrote it.
fn prepare_snapshot(volume: &Volume) -> Node {
    let mut node = start_alone(volume, &[("SNAPSHOT_INTERVAL", "1h")]);
    fill(&node, 1_000);
    node.write("key", "saved");
    assert!(!volume.holds("saved"), "the interval is not over");

    node.stop();
    node
}
