//! Scenarios: faults of the machine, which has no disk, memory, threads or descriptors left.

use crate::cgroup::Cgroup;
use crate::harness::procfs::ProcDir;
use crate::history::{Kind, Outcome};
use crate::node::Surroundings;
use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::{http, machine};
use std::fs;
use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

const SPREAD_LIMIT: Duration = Duration::from_secs(5);
/// A node must serve again within this time after the shortage.
const SERVE_LIMIT: Duration = Duration::from_secs(10);
/// A shortage must show its effect within this time.
const FAULT_LIMIT: Duration = Duration::from_secs(10);
/// How much more memory a node may use before the kernel kills it.
const SPARE_MEMORY: u64 = 3 << 20;
/// Values that are written to make a node exceed its memory, and how many at most.
const BULK_BYTES: usize = 256 << 10;
const BULK_VALUES: usize = 40;
/// How many more descriptors a node may open.
const SPARE_DESCRIPTORS: usize = 10;

pub const SCENARIOS: &[Scenario] = &[
    scenario("disk-full", "the working directory and the log are on full disks", disk_full),
    scenario("unread-log", "nobody reads a node's log, and the pipe is full", unread_log),
    scenario("out-of-memory", "the kernel ends a node that takes too much", out_of_memory),
    scenario("no-threads", "a node can start no more threads", no_threads),
    scenario("no-descriptors", "a node can open no more connections", no_descriptors),
];

fn disk_full(run: &mut Run) -> Result<Proof, Unfinished> {
    let victim = run.cluster.nodes.len() - 1;
    let disk = Disk::new()?;
    let full = disk.fill()?;
    ensure(full == ErrorKind::StorageFull, || format!("the full disk says {full}"))?;

    let directory = Some(disk.path.clone());
    let log_to = Some("/dev/full".into());
    restart_in(run, victim, Surroundings { directory, log_to, group: None })?;
    let proc_dir = ProcDir::of(run.cluster.nodes[victim].pid()?);
    let cwd = fs::read_link(proc_dir.path.join("cwd")).unwrap_or_default();
    ensure(cwd == Path::new(&disk.path), || format!("node {victim} works in {}", cwd.display()))?;

    run.cluster.endure(run.time / 2)?;
    let read_only = disk.make_read_only()?;
    run.cluster.endure(run.time / 2)?;

    run.time_to_spread(victim, 0, SPREAD_LIMIT)?;
    for (index, node) in run.cluster.nodes.iter().enumerate() {
        let written = node.files_written()?;
        ensure(written.is_empty(), || format!("node {index} writes to {}", written.join(", ")))?;
    }

    // The node leaves the disk before the disk is removed.
    restart_in(run, victim, Surroundings::default())?;
    Ok(format!(
        "{}: {full:?}, then {read_only:?}, log to /dev/full; no node has a file open for writing",
        disk.path
    ))
}

fn unread_log(run: &mut Run) -> Result<Proof, Unfinished> {
    let victim = run.cluster.nodes.len() - 1;
    let mut pipe = FullPipe::new()?;
    let log_to = Some(pipe.path.clone());
    restart_in(run, victim, Surroundings { log_to, ..Surroundings::default() })?;
    run.endure()?;

    run.time_to_spread(victim, 0, SPREAD_LIMIT)?;
    run.time_to_spread(0, victim, SPREAD_LIMIT)?;
    let clients = run.clients();
    let key = format!("{}-held", clients.prefix);
    let held = clients.write(&run.cluster.nodes[victim].target, Kind::PutHeld(2), &key, "held");
    ensure(held == Outcome::Acknowledged, || format!("node {victim}, replicas=2: {held:?}"))?;
    ensure(pipe.refuses_a_byte(), || "somebody has read the log".into())?;

    let began = Instant::now();
    run.cluster.nodes[victim].leave()?;
    Ok(format!(
        "not a byte more fits into the pipe; node {victim} left within {:.1?} nevertheless",
        began.elapsed()
    ))
}

fn out_of_memory(run: &mut Run) -> Result<Proof, Unfinished> {
    let victim = run.cluster.nodes.len() - 1;
    let group = restart_in_cgroup(run, victim, "memory")?;
    let limit = group.memory()? + SPARE_MEMORY;
    group.limit_memory(limit)?;

    let (status, written) = write_until_it_ends(run, victim, limit)?;
    ensure(status.signal() == Some(libc::SIGKILL), || {
        format!("node {victim} ended with {status}")
    })?;
    let killed = group.oom_kills();
    ensure(killed > 0, || "the kernel counts no killed process".into())?;

    run.cluster.nodes[victim].surroundings = Surroundings::default();
    run.cluster.start(victim)?;
    run.cluster.wait_until_ready()?;
    run.cluster.wait("the node has the map again", SPREAD_LIMIT, |cluster| {
        let own = cluster.nodes[victim].count("keys");
        let others = cluster.nodes[0].count("keys");
        ensure(own >= others, || format!("node {victim} has {own} keys, node 0 {others}"))
    })?;
    let keys = run.cluster.nodes[victim].count("keys");

    // Later scenarios need not keep these large values.
    for number in 0..=written {
        put_bulk_value(run, 0, number, &[]);
    }
    Ok(format!(
        "oom_kill {killed} at {limit} bytes, signal 9; node {victim} has all {keys} keys again"
    ))
}

/// Writes large values until the node has ended. Returns how it ended, and how many values it took.
fn write_until_it_ends(
    run: &mut Run,
    victim: usize,
    limit: u64,
) -> Result<(ExitStatus, usize), String> {
    let began = Instant::now();
    let mut written = 0;
    loop {
        if let Some(status) = run.cluster.nodes[victim].try_wait() {
            return Ok((status, written));
        }
        ensure(written < BULK_VALUES && began.elapsed() < FAULT_LIMIT, || {
            format!("node {victim} has taken {written} values and lives with {limit} bytes")
        })?;

        let was_answered = put_bulk_value(run, victim, written, &vec![b'b'; BULK_BYTES]);
        if was_answered {
            written += 1;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Writes without entering the history, and returns whether the node responded.
fn put_bulk_value(run: &Run, index: usize, number: usize, value: &[u8]) -> bool {
    let target = format!("/map?k={}-bulk-{number}", run.clients().prefix);
    http::client(run.cluster.nodes[index].target.http).request("PUT", &target, &[], value).is_ok()
}

fn no_threads(run: &mut Run) -> Result<Proof, Unfinished> {
    let victim = run.cluster.nodes.len() - 1;
    let group = restart_in_cgroup(run, victim, "pids")?;
    let threads = group.threads()?;
    group.limit_threads(Some(1))?;

    // Clients need no thread, but the new connection of a peer does.
    let held = hold_connections(run, victim, 20);
    restart_in(run, 0, Surroundings::default())?;
    run.cluster.wait("the node is refused a thread", FAULT_LIMIT, |_| {
        ensure(group.refused_threads() > 0, || format!("{threads} threads, none refused"))
    })?;
    run.endure()?;
    let refused = group.refused_threads();

    group.limit_threads(None)?;
    drop(held);
    let seconds = wait_until_it_serves(run, victim)?.as_secs_f64();
    let panics = run.cluster.nodes[victim].count("panics");

    // The node leaves the group, so that the group can be removed.
    restart_in(run, victim, Surroundings::default())?;
    Ok(format!(
        "pids.events max {refused} at {threads} threads, {panics} panics caught; \
         served {seconds:.1} s after"
    ))
}

fn no_descriptors(run: &mut Run) -> Result<Proof, Unfinished> {
    let victim = run.cluster.nodes.len() - 1;
    let node = &run.cluster.nodes[victim];
    let pid = node.pid()?;
    let usual_limit = descriptor_limit(pid);
    let limit = node.descriptors() + SPARE_DESCRIPTORS;

    // These words are in both possible complaints: that clients have reached the limit derived from
    // that on open files, and that the system has refused a descriptor because peers took the rest.
    let complaints = || node.log.lines_with("open files");
    let complaints_before = complaints();
    set_descriptor_limit(pid, &limit.to_string())?;

    let held = hold_connections(run, victim, 3 * SPARE_DESCRIPTORS);
    let mut most = 0;
    run.cluster.wait("the node is out of descriptors", FAULT_LIMIT, |_| {
        most = most.max(node.descriptors());
        ensure(complaints() > complaints_before, || {
            format!("{most} of {limit} descriptors are open")
        })
    })?;
    run.endure()?;
    let lines = complaints();

    set_descriptor_limit(pid, &usual_limit)?;
    drop(held);
    let seconds = wait_until_it_serves(run, victim)?.as_secs_f64();
    let panics = node.count("panics");

    restart_in(run, victim, Surroundings::default())?;
    Ok(format!(
        "{most} of {limit} descriptors open, {lines} log lines about it, {panics} panics; \
         served {seconds:.1} s after"
    ))
}

/// The soft limit: a number, or "unlimited".
fn descriptor_limit(pid: u32) -> String {
    let limits = fs::read_to_string(ProcDir::of(pid).path.join("limits")).unwrap_or_default();
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    line.and_then(|line| line.split_whitespace().next()).unwrap_or("1024").to_owned()
}

fn set_descriptor_limit(pid: u32, soft: &str) -> Result<(), String> {
    machine::run("prlimit", &["--pid", &pid.to_string(), &format!("--nofile={soft}:")])?;
    Ok(())
}

fn restart_in(run: &mut Run, index: usize, surroundings: Surroundings) -> Result<(), String> {
    run.cluster.nodes[index].leave()?;
    run.cluster.nodes[index].surroundings = surroundings;
    run.cluster.start(index)?;
    run.cluster.wait_until_ready()?;
    Ok(())
}

/// Restarts a node in a new control group with this controller.
fn restart_in_cgroup(run: &mut Run, index: usize, controller: &str) -> Result<Cgroup, Unfinished> {
    let cgroup = Cgroup::new(controller).map_err(Unfinished::Impossible)?;
    let group = Some(cgroup.procs_file());
    restart_in(run, index, Surroundings { group, ..Surroundings::default() })?;
    Ok(cgroup)
}

/// Opens connections to a node, each with an incomplete request. Clients then avoid that node.
fn hold_connections(run: &Run, index: usize, count: usize) -> Vec<TcpStream> {
    let target = &run.cluster.nodes[index].target;
    target.set_serves(false);

    let connect = |_| {
        let mut stream = http::client(target.http).connect().ok()?;
        stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: si").ok()?;
        Some(stream)
    };
    (0..count).filter_map(connect).collect()
}

fn wait_until_it_serves(run: &Run, index: usize) -> Result<Duration, String> {
    let node = &run.cluster.nodes[index];
    run.cluster.wait("the node serves again", SERVE_LIMIT, |_| node.check_ready())
}

/// A small disk in memory; removed when dropped.
struct Disk {
    path: String,
}

impl Disk {
    fn new() -> Result<Self, String> {
        let path = machine::temp_path("disk");
        fs::create_dir_all(&path).map_err(|error| format!("{path}: {error}"))?;

        let disk = Self { path };
        machine::run("mount", &["-t", "tmpfs", "-o", "size=64k", "tmpfs", &disk.path])?;
        Ok(disk)
    }

    /// Writes until that fails, and returns how it failed.
    fn fill(&self) -> Result<ErrorKind, String> {
        let path = format!("{}/ballast", self.path);
        let mut file = fs::File::create(&path).map_err(|error| format!("{path}: {error}"))?;
        loop {
            if let Err(error) = file.write_all(&[0; 4096]) {
                return Ok(error.kind());
            }
        }
    }

    /// Returns how a write fails afterwards.
    fn make_read_only(&self) -> Result<ErrorKind, String> {
        machine::run("mount", &["-o", "remount,ro", &self.path])?;
        match fs::write(format!("{}/more", self.path), "x") {
            Ok(()) => Err(format!("{} was to be read-only and is not", self.path)),
            Err(error) => Ok(error.kind()),
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = machine::run("umount", &["--lazy", &self.path]);
        let _ = fs::remove_dir(&self.path);
    }
}

/// A named pipe that is full; removed when dropped.
struct FullPipe {
    path: String,
    file: fs::File,
}

impl FullPipe {
    fn new() -> Result<Self, String> {
        let path = machine::temp_path("pipe");
        machine::run("mkfifo", &[&path])?;

        // It is opened for reading too, since a write to a pipe without a reader fails.
        let mut options = fs::OpenOptions::new();
        options.read(true).write(true).custom_flags(libc::O_NONBLOCK);
        let file = options.open(&path).map_err(|error| format!("{path}: {error}"))?;

        let mut pipe = Self { path, file };
        while !pipe.refuses_a_byte() {}
        Ok(pipe)
    }

    /// Tries to write one more byte.
    fn refuses_a_byte(&mut self) -> bool {
        self.file.write(b"x").is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }
}

impl Drop for FullPipe {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}
