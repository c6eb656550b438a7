//! Control groups that limit a node's memory or threads, in whichever version the machine has.

use crate::machine::PREFIX;
use std::fs;
use std::path::{Path, PathBuf};

const ROOT: &str = "/sys/fs/cgroup";

/// A control group of one controller; removed when dropped.
pub struct Cgroup {
    path: PathBuf,
    is_version_2: bool,
}

impl Cgroup {
    /// A group for the controller `memory` or `pids`. The error says why this machine has none.
    pub fn new(controller: &str) -> Result<Self, String> {
        let is_version_2 = root_file_lists("cgroup.controllers", controller);
        if is_version_2 && !root_file_lists("cgroup.subtree_control", controller) {
            write(&Path::new(ROOT).join("cgroup.subtree_control"), &format!("+{controller}"))?;
        }

        // Version 1 has a hierarchy for each controller.
        let hierarchy = if is_version_2 { "" } else { controller };
        let path = group_path(hierarchy, std::process::id());
        fs::create_dir(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Self { path, is_version_2 })
    }

    /// The file to which a process writes its id in order to join.
    pub fn procs_file(&self) -> String {
        self.path.join("cgroup.procs").to_string_lossy().into_owned()
    }

    /// A file whose name differs between the versions.
    fn file(&self, version_2: &str, version_1: &str) -> PathBuf {
        self.path.join(if self.is_version_2 { version_2 } else { version_1 })
    }

    /// Bytes in use.
    pub fn memory(&self) -> Result<u64, String> {
        read_number(&self.file("memory.current", "memory.usage_in_bytes"))
    }

    /// Limits the group to this many bytes.
    pub fn limit_memory(&self, bytes: u64) -> Result<(), String> {
        // Swap would defer the limit. A machine without swap lacks this file.
        let _ = fs::write(self.path.join("memory.swap.max"), "0");
        let file = self.file("memory.max", "memory.limit_in_bytes");
        write(&file, &bytes.to_string())
    }

    /// The number of processes that the kernel has killed for lack of memory.
    pub fn oom_kills(&self) -> u64 {
        self.event("memory.events", "memory.oom_control", "oom_kill")
    }

    /// The number of processes and threads in the group.
    pub fn threads(&self) -> Result<u64, String> {
        read_number(&self.path.join("pids.current"))
    }

    /// Limits the number of processes and threads, or lifts the limit.
    pub fn limit_threads(&self, most: Option<u64>) -> Result<(), String> {
        let most = most.map_or("max".into(), |most| most.to_string());
        write(&self.path.join("pids.max"), &most)
    }

    /// How often the kernel has refused a new thread.
    pub fn refused_threads(&self) -> u64 {
        self.event("pids.events", "pids.events", "max")
    }

    /// The count in a line `NAME COUNT` of a file.
    fn event(&self, version_2: &str, version_1: &str, name: &str) -> u64 {
        let text = fs::read_to_string(self.file(version_2, version_1)).unwrap_or_default();
        let count = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.trim().parse().ok();
        text.lines().find_map(count).unwrap_or(0)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // A group cannot be removed while a process is in it; `--clean` removes those of earlier
        // runs.
        let _ = fs::remove_dir(&self.path);
    }
}

fn group_path(hierarchy: &str, pid: u32) -> PathBuf {
    Path::new(ROOT).join(hierarchy).join(format!("{PREFIX}-{pid}"))
}

fn root_file_lists(file: &str, controller: &str) -> bool {
    let text = fs::read_to_string(Path::new(ROOT).join(file)).unwrap_or_default();
    text.split_whitespace().any(|word| word == controller)
}

fn write(path: &Path, value: &str) -> Result<(), String> {
    fs::write(path, value).map_err(|error| format!("{} = {value}: {error}", path.display()))
}

fn read_number(path: &Path) -> Result<u64, String> {
    let text = fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    text.trim().parse().map_err(|error| format!("{}: {text:?}: {error}", path.display()))
}

/// Removes the empty groups of runs that were killed.
pub fn clean_leftovers(pids: &[u32]) {
    for &pid in pids {
        for hierarchy in ["", "memory", "pids"] {
            let _ = fs::remove_dir(group_path(hierarchy, pid));
        }
    }
}
