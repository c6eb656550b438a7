//! The suite's HTTP client: that of the harness, with timeouts that suit broken nodes.

use crate::harness::http::Endpoint;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

/// Even a stopped process accepts connections at once, since the kernel does that for it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const IO_TIMEOUT: Duration = Duration::from_secs(2);

/// A client for single requests, which soon gives up on a node that is frozen or cut off.
pub fn client(address: SocketAddr) -> Endpoint {
    Endpoint { address, connect_timeout: CONNECT_TIMEOUT, io_timeout: IO_TIMEOUT }
}

/// The values of `/stats`; empty if the node does not respond.
pub fn stats(address: SocketAddr) -> HashMap<String, String> {
    client(address).stats().unwrap_or_default()
}

/// Whether the node has a value for this key. The request does not enter any history.
pub fn has_key(address: SocketAddr, key: &str) -> bool {
    client(address).get(&format!("/map/{key}")).is_ok_and(|response| response.status == 200)
}
