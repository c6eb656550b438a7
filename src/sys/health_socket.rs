//! A second way to a listener, for the `health` command alone.
//!
//! A probe that connected to the listener itself would wait in its accept queue, behind however many
//! connections the application has opened. So each listener has an abstract Unix socket that is named
//! after it. That needs no file and no setting, and exists in the pod's network namespace only.

use socket2::{Domain, SockAddr, Socket, Type};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::MetadataExt;

const BACKLOG: i32 = 16;

/// Returns a listener that does not block.
pub fn listen_beside(listener: &Socket) -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)?;
    socket.bind(&address_for(&listener.local_addr()?)?)?;
    socket.listen(BACKLOG)?;
    Ok(socket)
}

/// Fails at once if the server is elsewhere, is of a version before 0.3, or accepts nothing.
pub fn connect(server: &SockAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)?;
    socket.connect(&address_for(server)?)?;
    socket.set_nonblocking(false)?;
    Ok(socket)
}

/// The address at which a client on this machine reaches a listener.
pub fn reachable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        // `[::]` takes IPv4 connections too, and `::1` is missing where IPv6 is disabled.
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    address
}

fn address_for(server: &SockAddr) -> io::Result<SockAddr> {
    let name = match server.as_socket() {
        Some(address) => reachable(address).to_string(),
        None => {
            // Not the path: containers may know one file by several, and several files by one.
            let file = server.as_pathname().ok_or(ErrorKind::InvalidInput)?.metadata()?;
            format!("{}:{}", file.dev(), file.ino())
        }
    };
    SockAddr::unix(format!("\0gossip-sidecar/health/{name}"))
}
