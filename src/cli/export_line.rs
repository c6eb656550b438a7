//! The line that `demo` and `dev` print for the user to paste into a shell:
//! `export CLIENT_PORT=4747`. After that line, a command such as `gossip-sidecar put a b` finds
//! both the program and the sidecar.

use crate::sys::health_socket::reachable;
use std::env;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

const PROGRAM: &str = "gossip-sidecar";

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
    let address = destination.address.map(reachable);
    let port = address.map_or("off".to_owned(), |address| address.port().to_string());
    let unusual_ip = address.map(|address| address.ip()).filter(|ip| *ip != Ipv4Addr::LOCALHOST);
    let only_socket = destination.socket.filter(|_| address.is_none());

    let mut line = format!("export CLIENT_PORT={port}");
    line += &assignment("CLIENT_BIND", unusual_ip.map(|ip| ip.to_string()));
    line += &assignment("CLIENT_SOCKET", only_socket.map(absolute));
    line += &assignment("API_TOKEN_FILE", destination.token_file.map(absolute));
    if destination.is_port_picked {
        line += &assignment(AUTO_PORT, Some(port));
    }
    if let Some(folder) = folder_missing_from_path() {
        line += &format!(" PATH={}:\"$PATH\"", quote(&folder));
    }
    line
}

/// A variable that needs no value is emptied if this shell has it, since the next one may have too.
fn assignment(name: &str, value: Option<String>) -> String {
    match value {
        Some(value) => format!(" {name}={}", quote(&value)),
        None if env::var_os(name).is_some() => format!(" {name}="),
        None => String::new(),
    }
}

/// The shell that gets the line may be in another folder.
fn absolute(path: &Path) -> String {
    let absolute = env::current_dir().unwrap_or_default().join(path);
    absolute.to_string_lossy().into_owned()
}

/// The folder of this program, if a shell needs that on its `PATH` to find the program by name.
fn folder_missing_from_path() -> Option<String> {
    let program = env::current_exe().ok()?;
    let search_path = env::var("PATH").unwrap_or_default();

    let folders = search_path.split(':').filter(|folder| folder.starts_with('/'));
    let found = folders.flat_map(|folder| Path::new(folder).join(PROGRAM).canonicalize()).next();
    if found.as_ref() == Some(&program) || !program.ends_with(PROGRAM) {
        return None;
    }

    program.parent()?.to_str().map(str::to_owned)
}

/// The text as one word of `sh`.
fn quote(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/.:_-".contains(&byte);
    if text.bytes().all(is_plain) {
        return text.to_owned();
    }

    format!("'{}'", text.replace('\'', r"'\''"))
}
