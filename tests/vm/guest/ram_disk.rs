//! A disk whose pages the kernel charges to the container and can drop again, as on a node. Those of
//! the machine's root file system belong to nobody, and with a disk of the machine the clock would
//! be real.

use std::process::Command;
use std::sync::Once;

pub const PROGRAM: &str = "/ram/gossip-sidecar";
pub const SNAPSHOT_FILE: &str = "/ram/volume/map";

/// Afterwards no page of the program is cached, so the container pays for all that it runs.
pub fn mount() {
    static MOUNT: Once = Once::new();

    let script = "modprobe brd rd_nr=1 rd_size=262144 && mke2fs /dev/ram0 >/dev/null &&
                  mkdir /ram && mount -t ext4 /dev/ram0 /ram && mkdir -m 777 /ram/volume &&
                  cp /bin/gossip-sidecar /ram && sync && echo 1 >/proc/sys/vm/drop_caches";
    MOUNT
        .call_once(|| assert!(Command::new("sh").args(["-c", script]).status().unwrap().success()));
}
