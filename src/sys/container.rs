//! The memory of the container, as its control group (version 1 or 2) reports it.
//!
//! This includes what no budget of ours sees: the kernel's buffers for data that clients have not
//! read, and other processes such as those of `kubectl exec`. The server asks here before it gives
//! the kernel more to hold, since a container that exceeds its limit is killed.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Version 1 reports the lack of a limit as a huge one.
const NO_LIMIT_BYTES: u64 = 1 << 60;

/// With this much free, memory is never short. It covers what the process itself may need next.
const MARGIN_BYTES: u64 = 8 * 1024 * 1024;

/// How much may be handed to the kernel between two measurements.
const MEASURE_EVERY_BYTES: usize = 1024 * 1024;

/// How much of `memory.stat` is read. Our lines are at its start, or in version 1 in its middle.
const STAT_BYTES: usize = 4096;

/// A control group with a memory limit. Its files stay open, so that they can still be read when
/// the process is out of file descriptors.
pub struct Container {
    names: &'static Names,
    pub limit_bytes: u64,
    usage_file: File,
    stat_file: File,
    /// How much may still be handed to the kernel before the next measurement.
    allowance_bytes: AtomicUsize,
}

struct Usage {
    /// What is left below the limit. Caches count as free, since the kernel can drop them.
    free_bytes: u64,
    /// What is neither a process's memory, a file nor a cache: mostly the buffers of sockets.
    kernel_bytes: u64,
}

/// What one version of control groups calls its files, and the lines in `memory.stat`.
struct Names {
    /// The controller in `/proc/self/cgroup`, and its folder in `/sys/fs/cgroup`.
    controller: &'static str,
    limit_file: &'static str,
    usage_file: &'static str,
    /// The memory of processes.
    process_line: &'static str,
    /// The files that are in memory.
    files_line: &'static str,
    /// Those among the files that exist only in memory, and so cannot be dropped.
    shared_line: &'static str,
    /// The kernel's own caches. Version 1 lacks this line.
    slab_line: &'static str,
}

/// Version 1, then version 2, which has one tree for all controllers and so names none.
const VERSIONS: [Names; 2] = [
    Names {
        controller: "memory",
        limit_file: "memory.limit_in_bytes",
        usage_file: "memory.usage_in_bytes",
        process_line: "total_rss",
        files_line: "total_cache",
        shared_line: "total_shmem",
        slab_line: "slab_reclaimable",
    },
    Names {
        controller: "",
        limit_file: "memory.max",
        usage_file: "memory.current",
        process_line: "anon",
        files_line: "file",
        shared_line: "shmem",
        slab_line: "slab_reclaimable",
    },
];

impl Container {
    /// The group with the lowest limit among those that this process is in, if any has one.
    pub fn find() -> Option<Self> {
        let memberships = fs::read_to_string("/proc/self/cgroup").ok()?;
        Self::find_below(Path::new("/sys/fs/cgroup"), &memberships)
    }

    fn find_below(root: &Path, memberships: &str) -> Option<Self> {
        VERSIONS.iter().find_map(|names| {
            let own_group = own_group(memberships, names.controller)?;

            // Inside a container the group itself is mounted at the root, and its path may not
            // exist. The root is one of the ancestors, so the group is found all the same.
            Path::new(own_group)
                .ancestors()
                .filter_map(|group| Self::open(&root.join(names.controller).join(group), names))
                .min_by_key(|container| container.limit_bytes)
        })
    }

    /// `None` if the folder is not that of a group with a limit.
    fn open(folder: &Path, names: &'static Names) -> Option<Self> {
        let open = |name| File::open(folder.join(name)).ok();
        let limit_bytes = read_number(&open(names.limit_file)?)?;
        if limit_bytes >= NO_LIMIT_BYTES {
            return None;
        }

        Some(Self {
            names,
            limit_bytes,
            usage_file: open(names.usage_file)?,
            stat_file: open("memory.stat")?,
            allowance_bytes: AtomicUsize::new(0),
        })
    }

    pub fn free_bytes(&self) -> u64 {
        self.measure().map_or(self.limit_bytes, |usage| usage.free_bytes)
    }

    /// Whether the kernel may be given `bytes` more to hold for us. The bytes are deducted from an
    /// allowance, and only when that runs out is the memory measured again.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        let deduct = |allowance: usize| allowance.checked_sub(bytes);
        if self.allowance_bytes.fetch_update(Relaxed, Relaxed, deduct).is_ok() {
            return true;
        }

        let has_room = !self.is_short();
        let allowance = if has_room { MEASURE_EVERY_BYTES } else { 0 };
        self.allowance_bytes.store(allowance, Relaxed);
        has_room
    }

    /// Whether little is free, and the kernel holds more than is free. A container that is nearly
    /// filled by the map does not count as short: holding clients back would free nothing.
    fn is_short(&self) -> bool {
        // The total alone usually settles the question, and is cheaper to read.
        let used_bytes = read_number(&self.usage_file).unwrap_or(0);
        if used_bytes + MARGIN_BYTES <= self.limit_bytes {
            return false;
        }

        let Some(usage) = self.measure() else { return false };
        usage.free_bytes < MARGIN_BYTES && usage.free_bytes < usage.kernel_bytes
    }

    /// Whether the kernel holds so much that a little more would get the container killed.
    pub fn is_exhausted(&self) -> bool {
        let Some(usage) = self.measure() else { return false };
        usage.free_bytes < MARGIN_BYTES / 2 && usage.kernel_bytes > MARGIN_BYTES
    }

    fn measure(&self) -> Option<Usage> {
        let used_bytes = read_number(&self.usage_file)?;
        let mut buffer = vec![0; STAT_BYTES];
        let stat = read_start(&self.stat_file, &mut buffer)?;

        let process_bytes = stat_value(stat, self.names.process_line);
        let file_bytes = stat_value(stat, self.names.files_line);
        let shared_bytes = stat_value(stat, self.names.shared_line);
        let slab_bytes = stat_value(stat, self.names.slab_line);

        let droppable_bytes = file_bytes.saturating_sub(shared_bytes) + slab_bytes;
        Some(Usage {
            free_bytes: (self.limit_bytes + droppable_bytes).saturating_sub(used_bytes),
            kernel_bytes: used_bytes.saturating_sub(process_bytes + file_bytes + slab_bytes),
        })
    }
}

/// The path of this process's group for a controller. Each line of `memberships` has the form
/// `ID:CONTROLLER,CONTROLLER:/PATH`.
fn own_group<'a>(memberships: &'a str, controller: &str) -> Option<&'a str> {
    memberships.lines().find_map(|line| {
        let (_id, rest) = line.split_once(':')?;
        let (controllers, path) = rest.split_once(":/")?;
        controllers.split(',').any(|name| name == controller).then_some(path)
    })
}

/// The number in the line `NAME NUMBER` of `memory.stat`, or 0 if there is no such line.
fn stat_value(stat: &str, name: &str) -> u64 {
    let value_in = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
    stat.lines().find_map(value_in).unwrap_or(0)
}

fn read_number(file: &File) -> Option<u64> {
    let mut buffer = [0; 32];
    read_start(file, &mut buffer)?.trim_end().parse().ok()
}

fn read_start<'a>(file: &File, buffer: &'a mut [u8]) -> Option<&'a str> {
    let length = file.read_at(buffer, 0).ok()?;
    std::str::from_utf8(&buffer[..length]).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    const MIB: u64 = 1 << 20;

    /// A folder in place of `/sys/fs/cgroup`.
    struct Groups {
        root: PathBuf,
    }

    impl Groups {
        fn new(test: &str) -> Self {
            let name = format!("gossip-{test}-{}", std::process::id());
            Self { root: std::env::temp_dir().join(name) }
        }

        /// Writes a group's files. `used` has the MiB of processes, cached files and the kernel.
        fn write(&self, names: &Names, group: &str, limit: &str, used: [u64; 3]) {
            let folder = self.root.join(names.controller).join(group);
            let [process, file, kernel] = used.map(|mib| mib * MIB);
            let Names { process_line, files_line, .. } = names;
            let stat =
                format!("{files_line}_mapped 7\n{process_line} {process}\n{files_line} {file}\n");

            fs::create_dir_all(&folder).unwrap();
            fs::write(folder.join(names.limit_file), format!("{limit}\n")).unwrap();
            fs::write(folder.join(names.usage_file), format!("{}\n", process + file + kernel))
                .unwrap();
            fs::write(folder.join("memory.stat"), stat).unwrap();
        }

        fn limit_for(&self, memberships: &str) -> Option<u64> {
            Container::find_below(&self.root, memberships).map(|container| container.limit_bytes)
        }
    }

    impl Drop for Groups {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.root);
        }
    }

    #[test]
    fn the_lowest_limit_on_the_way_to_the_root_counts() {
        let cases = [("4:cpu,memory:/", "9223372036854771712"), ("0::/", "max")];
        for (names, (membership, no_limit)) in VERSIONS.iter().zip(cases) {
            let groups = Groups::new("limits");
            let limit_in =
                |group| groups.limit_for(&format!("8:pids:/other\n{membership}{group}\n"));

            groups.write(names, "pod/sidecar", no_limit, [0; 3]);
            assert_eq!(limit_in("pod/sidecar"), None);

            groups.write(names, "pod", "2000", [0; 3]);
            groups.write(names, "", "3000", [0; 3]);
            assert_eq!(limit_in("pod/sidecar"), Some(2000));
            assert_eq!(limit_in("docker/not-mounted"), Some(3000));
            assert_eq!(limit_in(""), Some(3000));
        }
    }

    #[test]
    fn memory_is_short_only_if_the_kernel_holds_more_than_the_little_that_is_free() {
        for names in &VERSIONS {
            let groups = Groups::new("usage");
            let limit = (32 * MIB).to_string();
            groups.write(names, "", &limit, [0; 3]);
            let container = Container::find_below(&groups.root, "4:memory:/\n0::/\n").unwrap();

            for (used, free_mib, has_room) in [
                ([8, 0, 16], 8, true),
                ([8, 0, 17], 7, false),
                ([8, 0, 21], 3, false),
                ([8, 20, 4], 20, true),
                ([28, 0, 1], 3, true),
                ([28, 0, 3], 1, false),
            ] {
                groups.write(names, "", &limit, used);
                assert_eq!(container.free_bytes(), free_mib * MIB, "{used:?}");
                assert_eq!(container.has_room_for(MEASURE_EVERY_BYTES + 1), has_room, "{used:?}");
                assert_eq!(container.has_room_for(1), has_room, "{used:?}");
                assert_eq!(container.is_exhausted(), used == [8, 0, 21], "{used:?}");
            }
        }
    }
}
