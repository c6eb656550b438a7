//! Listening sockets: binding them, and accepting from them.

use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use socket2::{Domain, SockAddr, Socket, Type};
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

/// Connections that may wait to be accepted. Beyond that a TCP client retransmits, but the non-blocking
/// client of a Unix socket fails. So clients get as many as `net.core.somaxconn` allows.
pub const CLIENT_BACKLOG: i32 = u16::MAX as i32;
pub const SHORT_BACKLOG: i32 = 128;

/// The pause after accepting has failed, usually for lack of descriptors.
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Listens on all `addresses`, skipping IPv6 ones where there is no IPv6. Duplicates, and addresses that
/// a wildcard covers, share a socket. Errors name the two settings.
pub fn bind_all(
    addresses: &[SocketAddr],
    backlog: i32,
    port_setting: &str,
    bind_setting: &str,
) -> io::Result<Vec<TcpListener>> {
    let mut pending = addresses.to_vec();
    pending.iter_mut().for_each(|address| address.set_ip(address.ip().to_canonical()));
    let mut listeners = Vec::new();
    // `[::]` first, then `0.0.0.0`, then the rest in the order given.
    let narrowness =
        |at: &&SocketAddr| if at.ip().is_unspecified() { at.is_ipv4().into() } else { 2_u8 };
    while let Some(&address) = pending.iter().min_by_key(narrowness) {
        pending.retain(|other| *other != address);
        let is_optional = address.is_ipv6() && !(listeners.is_empty() && pending.is_empty());
        match bind_tcp(address, backlog) {
            Ok(listener) => {
                listeners.push(listener);
                pending.retain(|other| !covers(address, *other));
            }
            Err(error) if is_optional && is_family_missing(&error) => {
                log::debug!("no IPv6 here: not listening on {address}");
            }
            Err(error) => {
                let advice = advice(&error, port_setting, bind_setting);
                let message = format!("cannot listen on {address}: {error}: {advice}");
                return Err(io::Error::other(message));
            }
        }
    }
    Ok(listeners)
}

/// Whether a listener on `wide` takes the connections to `other` too. `[::]` includes IPv4.
pub fn covers(wide: SocketAddr, other: SocketAddr) -> bool {
    wide.ip().is_unspecified() && wide.port() == other.port() && (wide.is_ipv6() || other.is_ipv4())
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

fn advice(error: &io::Error, port_setting: &str, bind_setting: &str) -> String {
    match error.kind() {
        ErrorKind::AddrInUse => {
            format!("another process has it; choose another with {port_setting}")
        }
        ErrorKind::PermissionDenied => format!(
            "ports below 1024 need a privilege (in Kubernetes the pod sysctl \
             net.ipv4.ip_unprivileged_port_start=0); or choose another with {port_setting}, such as 8080"
        ),
        _ => format!("check {bind_setting} and {port_setting}"),
    }
}

/// Listens on a Unix socket with the permissions `mode`. A socket left behind by a dead process is
/// replaced; a live one, or any other kind of file, is an error.
pub fn bind_unix(path: &Path, mode: u32, setting: &str) -> io::Result<Socket> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    let bind = || -> io::Result<Socket> {
        let address = SockAddr::unix(path)?;
        if is_socket && is_stale(&address)? {
            fs::remove_file(path)?;
        }
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.bind(&address)?;
        // Before `listen`, so that no client connects under the permissions that the umask gave it.
        fs::set_permissions(path, Permissions::from_mode(mode))?;
        socket.listen(CLIENT_BACKLOG)?;
        Ok(socket)
    };
    bind().map_err(|error| {
        let advice = match error.kind() {
            ErrorKind::AddrInUse if is_socket => "another process has it",
            ErrorKind::AddrInUse => "the file exists and is not a socket",
            ErrorKind::InvalidInput => "the path may have at most 107 bytes",
            _ => "its directory must exist and be writable, such as an emptyDir",
        };
        let path = path.display();
        io::Error::other(format!("cannot listen on {path}: {error}: {advice}; check {setting}"))
    })
}

fn is_stale(address: &SockAddr) -> io::Result<bool> {
    let probe = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // A live listener with a full backlog would block the probe.
    probe.set_nonblocking(true)?;
    match probe.connect(address) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Err(error),
        result => Ok(result.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)),
    }
}

/// Looks at an accepted socket without blocking or consuming: 1 if input is pending, 0 at its end.
pub fn peek(socket: &Socket) -> io::Result<usize> {
    socket.recv_with_flags(&mut [MaybeUninit::uninit()], libc::MSG_PEEK | libc::MSG_DONTWAIT)
}

/// Calls `accept` forever, pausing after errors. `what` names the connections in the log.
pub fn keep_accepting(what: &str, accept: &mut dyn FnMut() -> io::Result<()>) {
    let lines = Limiter::new(MAX_LINES_A_MINUTE);
    loop {
        let Err(error) = accept() else { continue };
        if error.kind() == ErrorKind::Interrupted {
            continue;
        }
        lines.warn(format_args!("cannot accept {what}: {error}"));
        std::thread::sleep(RETRY_PAUSE);
    }
}
