//! `mirror` with many small keys on ext4, under its own memory limit. The kernel charges the
//! container for each inode until it has written the inode to the disk.

use crate::checks::{check, eventually};
use crate::http::{CLIENT_PORT, ask, put, request};
use crate::peers::Group;
use crate::sidecar::{Sidecar, manifest_limit_bytes};
use std::fs;
use std::process::{Child, Command};

const KEYS: usize = 10_000;

const GROUP: &str = "/sys/fs/cgroup/mirror";

/// As in a pod: `--once` writes the files, and a second mirror takes them over.
pub fn many_keys(limit_mib: u64) {
    let _sidecar = Sidecar::start(manifest_limit_bytes(), Group::ALONE, &[]);
    let header = "Content-Type: application/x-www-form-urlencoded\r\n";
    let fields: Vec<String> = (0..KEYS).map(|number| format!("files/sites/{number}=0")).collect();
    for fields in fields.chunks(1000) {
        assert_eq!(ask(&request("POST", "/map", header, &fields.join("&"))).status, 204);
    }

    let script = format!(
        "mount -t ext4 /dev/vda /data && mkdir {GROUP} && echo {limit_mib}M >{GROUP}/memory.max"
    );
    assert!(Command::new("sh").args(["-c", &script]).status().unwrap().success());

    let status = start_mirror("--once").wait().unwrap();
    let files = fs::read_dir("/data/live/sites").map_or(0, Iterator::count);
    check(status.success() && files == KEYS, format!("--once writes {files} files: {status}"));

    let mut mirror = start_mirror("--exec 'cp /data/live/sites/0 /tmp/loaded'");
    for value in ["1", "2"] {
        assert_eq!(ask(&put("files/sites/0", value)).status, 204);
        let is_loaded = || fs::read_to_string("/tmp/loaded").is_ok_and(|text| text == value);
        let has_ended = eventually(|| is_loaded() || mirror.try_wait().unwrap().is_some());
        check(has_ended && is_loaded(), format!("the next mirror publishes change {value}"));
    }

    let events = fs::read_to_string(format!("{GROUP}/memory.events")).unwrap();
    check(!events.contains("max 0\n"), "the container has reached its limit");
    check(events.contains("oom_kill 0\n"), "the kernel has killed nothing in the container");
}

fn start_mirror(options: &str) -> Child {
    let script = format!(
        "echo 0 >{GROUP}/cgroup.procs &&
         exec gossip-sidecar mirror files/ /data/live --server localhost:{CLIENT_PORT} {options}"
    );
    Command::new("sh").args(["-c", &script]).spawn().unwrap()
}
