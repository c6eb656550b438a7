//! Power cuts under a sidecar with `SNAPSHOT_FILE`. Unlike a kill, they lose what was not synced.
//!
//! The machine boots several times with one disk. Each boot checks the keys of all earlier ones,
//! and then writes and deletes keys of its own. Once those are saved, `../boot.sh` cuts the power,
//! while further writes keep the sidecar appending to its journal and replacing its snapshot.

use crate::checks::{HANG_LIMIT, check, eventually};
use crate::http::{ask, delete, get, put};
use crate::peers::Group;
use crate::sidecar::{Sidecar, manifest_limit_bytes, metric, problems};
use std::fs;
use std::process::Command;
use std::thread::{self, sleep};
use std::time::Duration;

pub const SNAPSHOT_FILE: &str = "/data/volume/map";

const KEYS_A_BOOT: usize = 20;

/// Too long for a file system to keep in the inode, which another file's sync may write out.
const UNSYNCED: &[u8] = &[b'u'; 64 * 1024];

pub fn mount_volume() {
    let script = "mount -t ext4 /dev/vda /data && mkdir -p -m 777 /data/volume && sync";
    assert!(Command::new("sh").args(["-c", script]).status().unwrap().success());
}

/// Starts the sidecar from a disk that has been through so many cuts.
pub fn restore(cuts: u64) -> Sidecar {
    mount_volume();

    let flags = ["--snapshot-file", SNAPSHOT_FILE];
    let sidecar = Sidecar::start(manifest_limit_bytes(), Group::ALONE, &flags);
    if cuts > 0 {
        check_restored(cuts);
    }
    sidecar
}

fn check_restored(cuts: u64) {
    let unsynced = fs::read(unsynced_path(cuts - 1)).unwrap_or_default();
    check(unsynced != UNSYNCED, "the last cut has lost a file that was not synced");

    let read = |key: &str| ask(&get(&format!("/map/{key}")));
    let all = |kind| (0..cuts).flat_map(move |boot| keys(kind, boot));
    let lost: Vec<_> = all("kept").filter(|key| read(key).text() != *key).collect();
    check(lost.is_empty(), format!("no saved key is lost: {lost:?}"));
    let back: Vec<_> = all("deleted").filter(|key| read(key).status != 404).collect();
    check(back.is_empty(), format!("no deleted key is back: {back:?}"));

    let problems = problems();
    let is_whole =
        metric("snapshots_rejected_total") == 0 && !problems.contains("snapshot_set_aside");
    check(is_whole, format!("no damage is reported: {problems:?}"));
}

pub fn write_until_cut(boot: u64) -> ! {
    thread::spawn(keep_writing);

    // These have to be on the disk first, or they could not come back.
    for key in keys("deleted", boot) {
        assert_eq!(ask(&put(&key, &key)).status, 201);
    }
    wait_until_saved();

    for (kept, deleted) in keys("kept", boot).zip(keys("deleted", boot)) {
        assert_eq!(ask(&put(&kept, &kept)).status, 201);
        assert_eq!(ask(&delete(&deleted)).status, 204);
    }
    wait_until_saved();

    fs::write(unsynced_path(boot), UNSYNCED).unwrap();
    println!("# armed");
    sleep(HANG_LIMIT);
    panic!("the power was not cut");
}

fn keep_writing() {
    for number in 0_u64.. {
        let value = format!("{number:010}").repeat(5000);
        let response = ask(&put(&format!("busy/{}", number % 20), &value));
        assert!(matches!(response.status, 201 | 204), "{response:?}");
        sleep(Duration::from_millis(50));
    }
}

/// Waits for two saves, since the first may have begun before the last write.
fn wait_until_saved() {
    let saves = || metric("snapshots_total{outcome=\"written\"}");
    let before = saves();
    assert!(eventually(|| saves() >= before + 2), "the sidecar does not save");
}

fn keys(kind: &str, boot: u64) -> impl Iterator<Item = String> {
    (0..KEYS_A_BOOT).map(move |number| format!("{kind}/{boot}/{number}"))
}

fn unsynced_path(boot: u64) -> String {
    format!("/data/unsynced-{boot}")
}
