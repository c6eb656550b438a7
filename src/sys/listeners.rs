//! Listening sockets: binding them, and accepting from them.

use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use socket2::{Domain, SockAddr, Socket, Type};
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

/// How many clients may wait to be accepted: as many as `net.core.somaxconn` allows. When the queue
/// is full a TCP client retransmits, but the non-blocking client of a Unix socket fails.
pub const CLIENT_BACKLOG: i32 = u16::MAX as i32;

/// How many connections may wait to be accepted on the ports for peers and metrics.
pub const SHORT_BACKLOG: i32 = 128;

/// Binding to this port makes the system choose a free one.
pub const ANY_PORT: u16 = 0;

/// How many ports the system may choose until one is free on all addresses.
const MAX_PORT_CHOICES: usize = 20;

/// The pause after accepting has failed, usually for lack of descriptors.
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How a client is connected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Tcp,
    Unix,
}

impl Transport {
    pub fn of(socket: &Socket) -> io::Result<Self> {
        Ok(if socket.local_addr()?.is_unix() { Self::Unix } else { Self::Tcp })
    }
}

/// Listens on all `addresses`. Duplicates, and addresses that a wildcard covers, share a socket. On
/// a host without IPv6, an IPv6 address is skipped unless nothing else would be left. All addresses
/// with `ANY_PORT` get the same port.
///
/// An error advises the operator to change `port_setting` or `bind_setting`.
pub fn bind_all(
    addresses: &[SocketAddr],
    backlog: i32,
    port_setting: &str,
    bind_setting: &str,
) -> io::Result<Vec<TcpListener>> {
    let is_any_port = addresses.iter().any(|address| address.port() == ANY_PORT);
    let mut choices_left = if is_any_port { MAX_PORT_CHOICES } else { 1 };
    loop {
        let listeners = bind_each(addresses, backlog, port_setting, bind_setting);
        choices_left -= 1;
        if listeners.is_ok() || choices_left == 0 {
            return listeners;
        }
    }
}

fn bind_each(
    addresses: &[SocketAddr],
    backlog: i32,
    port_setting: &str,
    bind_setting: &str,
) -> io::Result<Vec<TcpListener>> {
    let mut unbound = addresses.to_vec();
    for address in &mut unbound {
        address.set_ip(address.ip().to_canonical());
    }

    let mut listeners = Vec::new();
    while let Some(address) = unbound.iter().copied().min_by_key(binding_order) {
        unbound.retain(|other| *other != address);
        let is_only_address = listeners.is_empty() && unbound.is_empty();
        let is_optional = address.is_ipv6() && !is_only_address;

        match bind_tcp(address, backlog) {
            Ok(listener) => {
                unbound.retain(|other| !covers(address, *other));
                for other in unbound.iter_mut().filter(|other| other.port() == ANY_PORT) {
                    other.set_port(listener.local_addr()?.port());
                }
                listeners.push(listener);
            }
            Err(error) if is_optional && is_family_missing(&error) => {
                log::debug!("no IPv6 here: not listening on {address}");
            }
            Err(error) => {
                let advice = tcp_advice(&error, port_setting, bind_setting);
                let message = format!("cannot listen on {address}: {error}: {advice}");
                return Err(io::Error::other(message));
            }
        }
    }
    Ok(listeners)
}

/// Wildcards are bound first, the wider before the narrower, since they may cover other addresses.
fn binding_order(address: &SocketAddr) -> u8 {
    match address.ip() {
        IpAddr::V6(ip) if ip.is_unspecified() => 0,
        IpAddr::V4(ip) if ip.is_unspecified() => 1,
        _ => 2,
    }
}

/// Whether a listener on `wide` takes the connections to `other` too. `[::]` includes IPv4.
pub fn covers(wide: SocketAddr, other: SocketAddr) -> bool {
    let covers_family = wide.is_ipv6() || other.is_ipv4();
    wide.ip().is_unspecified() && covers_family && wide.port() == other.port()
}

fn bind_tcp(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        // `[::]` serves both families, whatever `net.ipv6.bindv6only` says.
        socket.set_only_v6(false)?;
    }

    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    Ok(socket.into())
}

fn is_family_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::AddrNotAvailable | ErrorKind::Unsupported)
        || error.raw_os_error() == Some(libc::EAFNOSUPPORT)
}

fn tcp_advice(error: &io::Error, port_setting: &str, bind_setting: &str) -> String {
    match error.kind() {
        ErrorKind::AddrInUse => {
            format!("another process has it; choose another with {port_setting}")
        }
        ErrorKind::PermissionDenied => format!(
            "ports below 1024 need a privilege (in Kubernetes the pod sysctl \
             net.ipv4.ip_unprivileged_port_start=0); \
             or choose another with {port_setting}, such as 8080"
        ),
        _ => format!("check {bind_setting} and {port_setting}"),
    }
}

/// Listens on a Unix socket with the permissions `mode`. A socket left behind by a dead process is
/// replaced; a live one, or any other kind of file, is an error that names `setting`.
pub fn bind_unix(path: &Path, mode: u32, setting: &str) -> io::Result<Socket> {
    let has_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    let bind = || -> io::Result<Socket> {
        let address = SockAddr::unix(path)?;
        if has_socket && is_left_behind(&address)? {
            fs::remove_file(path)?;
        }

        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.bind(&address)?;
        // Set before `listen`, so that no client connects under the permissions from the umask.
        fs::set_permissions(path, Permissions::from_mode(mode))?;
        socket.listen(CLIENT_BACKLOG)?;
        Ok(socket)
    };

    bind().map_err(|error| {
        let advice = match error.kind() {
            ErrorKind::AddrInUse if has_socket => "another process has it",
            ErrorKind::AddrInUse => "the file exists and is not a socket",
            ErrorKind::InvalidInput => "the path may have at most 107 bytes",
            _ => "its directory must exist and be writable, such as an emptyDir",
        };
        let path = path.display();
        io::Error::other(format!("cannot listen on {path}: {error}: {advice}; check {setting}"))
    })
}

/// Whether no process listens on a socket file any more.
fn is_left_behind(address: &SockAddr) -> io::Result<bool> {
    let probe = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // A live listener with a full backlog would block the probe.
    probe.set_nonblocking(true)?;

    match probe.connect(address) {
        Ok(()) => Ok(false),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Err(error),
        Err(error) => Ok(error.kind() == ErrorKind::ConnectionRefused),
    }
}

/// Calls `accept` forever, pausing after errors. `what` names the connections in the log.
pub fn keep_accepting(what: &str, accept: &mut dyn FnMut() -> io::Result<()>) {
    let error_log = Limiter::new(MAX_LINES_A_MINUTE);
    loop {
        let Err(error) = accept() else { continue };
        if error.kind() == ErrorKind::Interrupted {
            continue;
        }

        error_log.warn(format_args!("cannot accept {what}: {error}"));
        std::thread::sleep(RETRY_PAUSE);
    }
}
