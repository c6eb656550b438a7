//! What the kernel and the node itself say of one sidecar.

use crate::node::{cpu_ms, stat_field};
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

pub struct Sidecar {
    pub name: String,
    pub pid: u32,
    pub http: SocketAddr,
    pub peer: SocketAddr,
    /// When the process began, in the kernel's ticks since boot.
    began: u64,
}

impl Sidecar {
    /// From `NAME=PID=IP`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('=');
        let name = parts.next()?;
        let pid = parts.next()?.parse().ok()?;
        let ip = parts.next()?;
        let ip: IpAddr = ip.parse().ok()?;
        let http = (ip, 80).into();
        let peer = (ip, 46747).into();
        Some(Self { name: name.to_owned(), pid, http, peer, began: began(pid)? })
    }

    pub fn is_same_process(&self) -> bool {
        began(self.pid) == Some(self.began)
    }

    /// A line of `/proc/PID/status` that is a number of KiB.
    pub fn kib(&self, name: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid));
        let status = status.unwrap_or_default();
        let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(0)
    }

    /// Resets the peak of its resident memory.
    pub fn forget_peak(&self) -> std::io::Result<()> {
        std::fs::write(format!("/proc/{}/clear_refs", self.pid), "5")
    }

    pub fn cpu_ms(&self) -> u64 {
        cpu_ms(&format!("/proc/{}/stat", self.pid))
    }

    /// The values of `/stats`.
    pub fn stats(&self) -> HashMap<String, String> {
        crate::http::stats(self.http)
    }
}

fn began(pid: u32) -> Option<u64> {
    stat_field(&format!("/proc/{pid}/stat"), 22)
}
