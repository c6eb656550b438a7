//! What it takes to run sidecars as child processes and to talk to them.
//!
//! Three programs include this module with `#[path]`, and each adds what only it needs:
//! `tests/node` loopback addresses and assertions, `tests/faults` network namespaces and a record
//! of each process's life, and `bench/cluster` the measuring.

pub mod process;
pub mod procfs;
pub mod http;
pub mod wait;

use std::net::SocketAddr;

/// The settings that make a sidecar serve its clients and its peers at these addresses.
pub fn listen_settings(http: SocketAddr, peer: SocketAddr) -> [(&'static str, String); 4] {
    [
        ("CLIENT_BIND", http.ip().to_string()),
        ("CLIENT_PORT", http.port().to_string()),
        ("PEER_BIND", peer.ip().to_string()),
        ("PEER_PORT", peer.port().to_string()),
    ]
}
