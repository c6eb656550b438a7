//! The line that `demo` and `dev` print for the user to paste into a shell: `export
//! CLIENT_PORT=4747`. The line sets the variables, including `PATH` if needed, with which a command
//! such as `gossip-sidecar put a b` finds both the binary and the running sidecar.

use crate::sys::health_socket::reachable;
use crate::text::encoding::Sink;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{env, fs};

const PROGRAM_IN_FOLDER: &str = "/gossip-sidecar";

/// Repeats a `CLIENT_PORT` that the program has picked. A later `dev` in the same shell can then
/// tell that the user has not asked for this port.
pub const AUTO_PORT: &str = "GOSSIP_SIDECAR_AUTO_PORT";

/// How to reach a sidecar.
#[derive(Default)]
pub struct Destination<'a> {
    pub address: Option<SocketAddr>,
    /// Whether the program has picked the port, and not the user.
    pub is_port_picked: bool,
    pub socket: Option<&'a Path>,
    pub token_file: Option<&'a Path>,
}

pub fn export_line(destination: &Destination<'_>) -> String {
    let mut line = "export".to_owned();
    match destination.address {
        Some(address) => add_address(&mut line, reachable(address), destination.is_port_picked),
        None => add(&mut line, "CLIENT_PORT", "off"),
    }

    let only_socket = destination.socket.filter(|_| destination.address.is_none());
    add_path(&mut line, "CLIENT_SOCKET", only_socket);
    add_path(&mut line, "API_TOKEN_FILE", destination.token_file);

    if let Some(folder) = folder_missing_from_path() {
        add(&mut line, "PATH", &folder);
        line += ":\"$PATH\"";
    }
    line
}

fn add_address(line: &mut String, address: SocketAddr, is_port_picked: bool) {
    let port = address.port().to_string();
    add(line, "CLIENT_PORT", &port);
    if is_port_picked {
        add(line, AUTO_PORT, &port);
    }

    if address.ip() == Ipv4Addr::LOCALHOST {
        clear_if_set_here(line, "CLIENT_BIND");
    } else {
        add(line, "CLIENT_BIND", &address.ip().to_string());
    }
}

fn add_path(line: &mut String, name: &str, path: Option<&Path>) {
    // The shell that gets the line may be in another folder.
    match path.map(|path| env::current_dir().unwrap_or_default().join(path)) {
        Some(absolute) => add(line, name, &absolute.to_string_lossy()),
        None => clear_if_set_here(line, name),
    }
}

/// Empties a variable that this shell has, since the shell that gets the line may have it too.
fn clear_if_set_here(line: &mut String, name: &str) {
    if env::var_os(name).is_some() {
        add(line, name, "");
    }
}

/// Adds `NAME=VALUE`, as one word of `sh`.
fn add(line: &mut String, name: &str, value: &str) {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/.:_-".contains(&byte);
    let quote = if value.bytes().all(is_plain) { "" } else { "'" };

    let escaped = value.replace('\'', r"'\''");
    write!(line, " {name}={quote}{escaped}{quote}");
}

/// The folder of this program, if a shell needs that on its `PATH` to find the program by name.
fn folder_missing_from_path() -> Option<String> {
    let program = env::current_exe().ok()?;
    let folder = program.to_str()?.strip_suffix(PROGRAM_IN_FOLDER)?;

    let identity = |folder: &str| {
        let file = fs::metadata(format!("{folder}{PROGRAM_IN_FOLDER}")).ok()?;
        Some((file.dev(), file.ino()))
    };
    let search_path = env::var_os("PATH").unwrap_or_default();
    let search_path = search_path.to_string_lossy();
    let found = search_path.split(':').filter(|entry| entry.starts_with('/')).find_map(identity);

    // The image has the program in its root, and no shell.
    (found != identity(folder) && !folder.is_empty()).then(|| folder.to_owned())
}
