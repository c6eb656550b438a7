//! A sidecar that somebody else has started, and what the kernel and the sidecar report about it.

use crate::harness::procfs::ProcDir;
use crate::http;
use crate::node::PEER_PORT;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

const HTTP_PORT: u16 = 80;

/// The field of `/proc/PID/stat` that says when the process started, in ticks since boot.
const START_TIME_FIELD: usize = 22;

pub struct Sidecar {
    pub name: String,
    pub http: SocketAddr,
    pub peer: SocketAddr,
    proc_dir: ProcDir,
    /// Tells this process from a later one with the same id.
    start_time: u64,
}

impl Sidecar {
    /// From `NAME=PID=IP`; `None` if that is malformed or there is no such process.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('=');
        let name = parts.next()?.to_owned();
        let proc_dir = ProcDir::of(parts.next()?.parse().ok()?);
        let ip: IpAddr = parts.next()?.parse().ok()?;

        Some(Self {
            name,
            http: (ip, HTTP_PORT).into(),
            peer: (ip, PEER_PORT).into(),
            start_time: proc_dir.stat_field(START_TIME_FIELD)?,
            proc_dir,
        })
    }

    pub fn is_same_process(&self) -> bool {
        self.proc_dir.stat_field(START_TIME_FIELD) == Some(self.start_time)
    }

    pub fn resident_kib(&self) -> u64 {
        self.proc_dir.resident_kib().unwrap_or(0)
    }

    pub fn peak_resident_kib(&self) -> u64 {
        self.proc_dir.status_kib("VmHWM").unwrap_or(0)
    }

    /// Resets [`Self::peak_resident_kib`], as proc(5) describes it.
    pub fn forget_peak(&self) -> std::io::Result<()> {
        std::fs::write(self.proc_dir.path.join("clear_refs"), "5")
    }

    pub fn cpu_ms(&self) -> u64 {
        self.proc_dir.cpu_ms().unwrap_or(0)
    }

    /// The values of `/stats`; empty if the sidecar does not respond.
    pub fn stats(&self) -> HashMap<String, String> {
        http::stats(self.http)
    }
}
