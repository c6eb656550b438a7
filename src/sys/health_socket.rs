//! The socket through which the `health` command reaches a sidecar without queueing behind the
//! application's connections.
//!
//! A probe that connected to the HTTP listener would wait in the accept queue, behind however many
//! connections the application has opened. So each HTTP listener has an abstract Unix socket beside
//! it, whose name is derived from the listener's address. An abstract socket needs no file and no
//! setting, and exists only in the pod's network namespace.

use socket2::{Domain, SockAddr, Socket, Type};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::MetadataExt;

const BACKLOG: i32 = 16;

/// Opens the health socket for an HTTP listener, in non-blocking mode.
pub fn listen_beside(listener: &Socket) -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)?;
    let listener_address = listener.local_addr()?;
    socket.bind(&address_for(&listener_address)?)?;
    socket.listen(BACKLOG)?;
    Ok(socket)
}

/// Connects to the health socket of the HTTP listener at `server`. Fails at once if that sidecar is
/// in another network namespace, or has stopped accepting.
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
            // A socket file is identified by device and inode. Its path would not do, since each
            // container of a pod has its own mounts.
            let file = server.as_pathname().ok_or(ErrorKind::InvalidInput)?.metadata()?;
            format!("{}:{}", file.dev(), file.ino())
        }
    };

    // The leading zero byte makes the address abstract.
    SockAddr::unix(format!("\0gossip-sidecar/health/{name}"))
}
