//! `--reload-process`: finds a process by its name in `/proc`, and sends it a signal to reload.
//!
//! A signal kills a process that has no handler for it, and no program has a handler in its first
//! moments. So a process that started after the last change gets no signal, since it has read the
//! current files. For others the mirror waits until `/proc` shows a handler, or the process is old.

use super::watchdog::HookResult;
use crate::cli::error::{CommandResult, usage};
use crate::cli::output::reassure;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpid, kill_process};
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};
use std::{fmt, fs};

const SIGNALS: [(&str, Signal); 7] = [
    ("HUP", Signal::HUP),
    ("USR1", Signal::USR1),
    ("USR2", Signal::USR2),
    ("WINCH", Signal::WINCH),
    ("INT", Signal::INT),
    ("QUIT", Signal::QUIT),
    ("TERM", Signal::TERM),
];

/// Linux cuts the name of a process to this length.
const MAX_NAME_BYTES: usize = 15;

/// The unit of times in `/proc`, on every architecture that the sidecar is built for.
const TICK_MS: u64 = 10;

/// Among a process's flags: it has not run `exec` since its fork.
const PF_FORKNOEXEC: u64 = 0x40;

/// Go's runtime catches every signal from the start, and dies of those that the program has not
/// asked for yet. A process that catches every signal therefore has to be this old.
const MIN_AGE_OF_GO: Duration = Duration::from_secs(5);

/// `/proc` does not show every way of taking a signal, such as `sigwait`. A process of this age has
/// finished starting.
const MIN_AGE_WITHOUT_HANDLER: Duration = Duration::from_secs(60);

pub struct ProcessSignal<'a> {
    process_name: &'a str,
    signal_name: &'static str,
    signal: Signal,
    /// When the files last changed.
    changed_at: Instant,
    /// Whether the signal has had to wait for a process since then.
    has_waited: bool,
}

struct LocalProcess {
    pid: Pid,
    parent: i32,
    /// Up to a tick too high.
    age: Duration,
    /// Whether it goes on with its parent's program and memory, as a daemon does.
    is_forked: bool,
    /// Sets of signals, with a bit for each.
    caught: u64,
    blocked: u64,
}

impl<'a> ProcessSignal<'a> {
    pub fn new(process_name: &'a str, signal_name: Option<&str>) -> CommandResult<Self> {
        if process_name.is_empty() {
            return Err(usage("--reload-process is invalid: expected a name, such as nginx"));
        }

        let wanted = signal_name.unwrap_or("HUP").to_ascii_uppercase();
        let wanted = wanted.trim_prefix("SIG");
        let Some(&(signal_name, signal)) = SIGNALS.iter().find(|(name, _)| *name == wanted) else {
            let names = SIGNALS.map(|(name, _)| name).join(", ");
            return Err(usage(format!("--reload-signal is invalid: expected one of {names}")));
        };
        Ok(Self {
            process_name,
            signal_name,
            signal,
            changed_at: Instant::now(),
            has_waited: false,
        })
    }

    pub fn note_change(&mut self, changed_at: Instant) {
        self.changed_at = changed_at;
        self.has_waited = false;
    }

    /// Signals each process of that name, except for the children of one: a server passes the
    /// reload on to its workers itself.
    pub fn send(&mut self) -> HookResult {
        let age_of_files = self.changed_at.elapsed();
        let entries = fs::read_dir("/proc").map_err(|error| format!("/proc: {error}"))?;
        let pids = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let named: Vec<LocalProcess> = pids.filter_map(|pid| self.read_if_named(pid)).collect();
        if named.is_empty() {
            return Err(
                "there is no such process yet, or the pod lacks shareProcessNamespace".into()
            );
        }

        let is_worker = |child: &&LocalProcess| {
            named.iter().any(|it| it.pid.as_raw_nonzero().get() == child.parent)
        };
        let has_waited = self.has_waited;
        let has_old_files =
            |it: &LocalProcess| it.age >= age_of_files || (has_waited && it.is_forked);
        let mut servers = named.iter().filter(|it| !is_worker(it) && has_old_files(it));

        if servers.clone().next().is_none() {
            reassure(&format!("{self} is not needed: the process started after the last change"));
        }
        if !servers.clone().all(|process| process.is_ready_for(self.signal)) {
            self.has_waited = true;
            return Err("the process has no handler for the signal yet".into());
        }

        servers.try_for_each(|process| kill_process(process.pid, self.signal)).map_err(|error| {
            match error {
                Errno::PERM => "not permitted; run the mirror as the user of that process".into(),
                _ => error.to_string(),
            }
        })
    }

    /// `None` also if the process has ended.
    fn read_if_named(&self, pid: i32) -> Option<LocalProcess> {
        let pid = Pid::from_raw(pid).filter(|&pid| pid != getpid())?;
        let read = |file| fs::read(format!("/proc/{}/{file}", pid.as_raw_nonzero())).ok();

        let wanted = &self.process_name.as_bytes()[..self.process_name.len().min(MAX_NAME_BYTES)];
        if read("comm")?.strip_suffix(b"\n") != Some(wanted) {
            return None;
        }

        // The fields follow the name, which is in parentheses and may itself contain any character.
        let stat = String::from_utf8_lossy_owned(read("stat")?);
        let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
        let field = |number_in_manual: usize| fields.get(number_in_manual - 3)?.parse::<u64>().ok();

        // The first thread may have ended while others run.
        if fields[0] == "Z" && field(20)? == 1 {
            return None;
        }

        let uptime = Duration::try_from(clock_gettime(ClockId::Boottime)).ok()?;
        Some(LocalProcess {
            pid,
            parent: field(4)? as i32,
            age: uptime.saturating_sub(Duration::from_millis(field(22)? * TICK_MS)),
            is_forked: field(9)? & PF_FORKNOEXEC != 0,
            blocked: field(32)?,
            caught: field(34)?,
        })
    }
}

impl LocalProcess {
    fn is_ready_for(&self, signal: Signal) -> bool {
        let has = |set: u64, signal: Signal| set >> (signal.as_raw() - 1) & 1 == 1;

        // A program that reads a signal from a descriptor blocks that one. All signals are blocked,
        // even SIGSEGV, only for the moment of starting a thread or a child.
        let is_read = has(self.blocked, signal) && !has(self.blocked, Signal::SEGV);
        let catches_all = has(self.caught, Signal::URG) && has(self.caught, Signal::PROF);
        let may_be_starting = catches_all && self.age < MIN_AGE_OF_GO;

        let has_handler = (has(self.caught, signal) || is_read) && !may_be_starting;
        has_handler || self.age >= MIN_AGE_WITHOUT_HANDLER
    }
}

impl fmt::Display for ProcessSignal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SIG{} to {:?}", self.signal_name, self.process_name)
    }
}
