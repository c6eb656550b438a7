//! Scenarios: faults of the machine, which has no disk or descriptors left, or reads no log.

use crate::harness::procfs::ProcDir;
use crate::history::{Kind, Outcome};
use crate::node::Surroundings;
use crate::scenario::{Proof, Run, Scenario, Unfinished, ensure, scenario};
use crate::{http, machine};
use std::fs;
use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

const SPREAD_LIMIT: Duration = Duration::from_secs(5);
/// A node must serve again within this time after the shortage.
const SERVE_LIMIT: Duration = Duration::from_secs(10);
/// A shortage must show its effect within this time.
const FAULT_LIMIT: Duration = Duration::from_secs(10);
/// How many more descriptors a node may open.
const SPARE_DESCRIPTORS: usize = 10;

pub const SCENARIOS: &[Scenario] = &[
    scenario("disk-full", "the working directory and the log are on full disks", disk_full),
    scenario("unread-log", "nobody reads a node's log, and the pipe is full", unread_log),
    scenario("no-descriptors", "a node can open no more connections", no_descriptors),
];

fn disk_full(run: &mut Run) -> Result<Proof, Unfinished> {
    let victim = run.cluster.nodes.len() - 1;
    let disk = Disk::new()?;
    let full = disk.fill()?;
    ensure(full == ErrorKind::StorageFull, || format!("the full disk says {full}"))?;

    let directory = Some(disk.path.clone());
    let log_to = Some("/dev/full".into());
    restart_in(run, victim, Surroundings { directory, log_to })?;
    let proc_dir = ProcDir::of(run.cluster.nodes[victim].pid()?);
    let cwd = fs::read_link(proc_dir.path.join("cwd")).unwrap_or_default();
    ensure(cwd == Path::new(&disk.path), || format!("node {victim} works in {}", cwd.display()))?;

    run.endure()?;
    let read_only = disk.make_read_only()?;
    run.endure()?;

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
