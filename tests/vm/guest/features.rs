//! The features that take memory, each put to as much use as it allows: snapshots, defaults and
//! `LOG_CHANGES`.

use crate::checks::{check, eventually};
use crate::ram_disk::SNAPSHOT_FILE;
use crate::sidecar::{MIB, Sidecar, metric};
use std::time::Duration;
use std::{fs, thread};

const DEFAULTS_DIR: &str = "/tmp/defaults";
const DEFAULTS: usize = 1000;

/// During a reload, the old and the new defaults are in memory together.
const RELOAD_PAUSE: Duration = Duration::from_secs(5);

/// Prepares what they need, and returns the sidecar's flags.
pub fn turn_on() -> [&'static str; 6] {
    fs::create_dir(DEFAULTS_DIR).unwrap();
    let value = "d".repeat(MIB / DEFAULTS - 10);
    for number in 1..DEFAULTS {
        fs::write(format!("{DEFAULTS_DIR}/d{number}"), &value).unwrap();
    }
    thread::spawn(|| {
        for number in 0..u32::MAX {
            fs::write(format!("{DEFAULTS_DIR}/d0"), number.to_string()).unwrap();
            thread::sleep(RELOAD_PAUSE);
        }
    });

    ["--snapshot-file", SNAPSHOT_FILE, "--defaults-dir", DEFAULTS_DIR, "--log-changes", "*"]
}

pub fn check_used(sidecar: &Sidecar) {
    check(eventually(|| metric("unsaved_seconds") == 0), "the map is saved");
    check(metric("defaults") == DEFAULTS, "all defaults are loaded");

    let changes = sidecar.log_lines_with("1kB").len();
    check(changes > 0, format!("{changes} changes of the feeds' key are logged"));
}
