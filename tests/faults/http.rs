//! The suite's HTTP clients: those of the harness, with timeouts that suit broken nodes.

use crate::harness::http::{Connection, Endpoint};
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// Even a stopped process accepts connections at once, since the kernel does that for it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const IO_TIMEOUT: Duration = Duration::from_secs(2);

/// Both timeouts of a kept connection, whose node may be under attack.
const PATIENT_TIMEOUT: Duration = Duration::from_secs(20);

/// A client for single requests, which soon gives up on a node that is halted or cut off.
pub fn client(address: SocketAddr) -> Endpoint {
    Endpoint { address, connect_timeout: CONNECT_TIMEOUT, io_timeout: IO_TIMEOUT }
}

/// Opens a connection that is kept from one request to the next.
pub fn open(address: SocketAddr) -> io::Result<Connection> {
    Endpoint { address, connect_timeout: PATIENT_TIMEOUT, io_timeout: PATIENT_TIMEOUT }.open()
}

/// The values of `/stats`; empty if the node does not respond.
pub fn stats(address: SocketAddr) -> HashMap<String, String> {
    client(address).stats().unwrap_or_default()
}

/// Whether the node has a value for this key. The request does not enter any history.
pub fn has_key(address: SocketAddr, key: &str) -> bool {
    client(address).get(&format!("/map/{key}")).is_ok_and(|response| response.status == 200)
}
