//! What Linux reports about a process in `/proc`. Each answer is `None` once the process is gone.

use std::fs;
use std::path::PathBuf;
use std::str::FromStr;

/// Fields of the file `stat`, numbered as in proc(5).
const FIRST_FIELD_AFTER_NAME: usize = 3;
const USER_TIME_FIELD: usize = 14;
const SYSTEM_TIME_FIELD: usize = 15;

/// The unit of the times in `stat`.
const TICK_MS: u64 = 10;

/// The directory of a process or a thread in `/proc`.
pub struct ProcDir {
    pub path: PathBuf,
}

impl ProcDir {
    pub fn of(pid: u32) -> Self {
        Self { path: format!("/proc/{pid}").into() }
    }

    /// The CPU time used so far, including that of threads that have ended. It is known to 10 ms.
    pub fn cpu_ms(&self) -> Option<u64> {
        let user_ticks: u64 = self.stat_field(USER_TIME_FIELD)?;
        let system_ticks: u64 = self.stat_field(SYSTEM_TIME_FIELD)?;
        Some((user_ticks + system_ticks) * TICK_MS)
    }

    #[allow(dead_code, reason = "the fault suite measures no memory")]
    pub fn resident_kib(&self) -> Option<u64> {
        self.status_kib("VmRSS")
    }

    /// The number of open file descriptors.
    #[allow(dead_code, reason = "the benchmark does not count them")]
    pub fn descriptors(&self) -> Option<usize> {
        Some(fs::read_dir(self.path.join("fd")).ok()?.count())
    }

    /// Whether SIGSTOP has taken effect. In a process's directory this describes its first thread.
    #[allow(dead_code, reason = "the benchmark sends no signals")]
    pub fn is_stopped(&self) -> Option<bool> {
        let state: char = self.stat_field(FIRST_FIELD_AFTER_NAME)?;
        Some(state == 'T')
    }

    /// A field of the file `stat`, numbered as in proc(5).
    pub fn stat_field<T: FromStr>(&self, number: usize) -> Option<T> {
        let stat = fs::read_to_string(self.path.join("stat")).ok()?;
        // The name of the program is in brackets, and may contain spaces and brackets itself.
        let (_, after_name) = stat.rsplit_once(") ")?;
        after_name.split(' ').nth(number - FIRST_FIELD_AFTER_NAME)?.parse().ok()
    }

    /// The number in a line of the file `status` such as `VmRSS:   1234 kB`.
    pub fn status_kib(&self, name: &str) -> Option<u64> {
        let status = fs::read_to_string(self.path.join("status")).ok()?;
        let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        value.split_whitespace().next()?.parse().ok()
    }
}
