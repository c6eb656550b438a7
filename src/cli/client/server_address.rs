//! Finds the sidecar's address in `--server` or in the settings, and connects to that address.

use super::http::SHORT_TIMEOUT;
use crate::cli::command_line::CommandLine;
use crate::cli::dev_container::{DEV_PORT, is_in_dev_container};
use crate::cli::error::{CommandError, CommandResult, failed, usage};
use crate::config::Config;
use crate::sys::health_socket;
use socket2::{SockAddr, Socket};
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

const TCP_SETTINGS: &[&str] = &["CLIENT_PORT", "CLIENT_BIND"];

/// The default of `CLIENT_PORT`.
const DEFAULT_PORT: u16 = 80;

/// `localhost` is never looked up, since the kubelet rewrites /etc/hosts when a container starts.
pub const LOCALHOST: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

pub enum ServerAddress {
    Tcp(SocketAddr),
    /// The path of a Unix socket.
    Unix(String),
}

impl ServerAddress {
    /// `--server` comes first, then a flag for the TCP address, then `CLIENT_SOCKET`, and last the
    /// TCP address from the environment.
    pub fn of(line: &CommandLine) -> CommandResult<Self> {
        if let Some(server) = line.option("server") {
            return Self::resolve(server);
        }

        let has_tcp_flag = line
            .setting_flags()
            .iter()
            .any(|(name, value)| TCP_SETTINGS.contains(name) && value != "off");
        let socket_path = line.setting("CLIENT_SOCKET").unwrap_or_default();
        if !has_tcp_flag && !socket_path.is_empty() {
            return Ok(Self::Unix(socket_path));
        }

        let setting = |name: &str| match line.setting_among(TCP_SETTINGS, name) {
            None if name == "CLIENT_PORT" && is_in_dev_container() => Some(DEV_PORT.to_owned()),
            given => given,
        };
        let config = Config::new(setting).map_err(usage)?;
        Ok(Self::Tcp(health_socket::reachable(config.client_addresses[0])))
    }

    /// Resolves the value of `--server`.
    fn resolve(server: &str) -> CommandResult<Self> {
        if let Some(path) = server.strip_prefix("unix:") {
            return Ok(Self::Unix(path.to_owned()));
        }
        if server.starts_with('/') {
            return Ok(Self::Unix(server.to_owned()));
        }

        let authority = server.trim_prefix("http://").trim_end_matches('/');
        let addresses = addresses_of(authority).map_err(|error| match error.kind() {
            ErrorKind::InvalidInput => invalid_server(server),
            _ => failed(format!("--server {server:?}: {error}")),
        })?;

        match addresses.as_slice() {
            [] => Err(invalid_server(server)),
            [only] => Ok(Self::Tcp(*only)),
            // A name may resolve to both IP families, while the sidecar listens on only one.
            all @ [first, ..] => {
                let listening = all.iter().find(|address| Self::Tcp(**address).connect().is_ok());
                Ok(Self::Tcp(*listening.unwrap_or(first)))
            }
        }
    }

    pub fn connect(&self) -> io::Result<Socket> {
        match self {
            Self::Tcp(address) => {
                let stream = TcpStream::connect_timeout(address, SHORT_TIMEOUT)?;
                stream.set_nodelay(true)?;
                Ok(stream.into())
            }
            Self::Unix(path) => Ok(OwnedFd::from(UnixStream::connect(path)?).into()),
        }
    }

    /// Tries the sidecar's separate socket for probes first, so that a probe does not queue behind
    /// the application's connections. That socket is reachable only within the pod.
    pub fn connect_for_probe(&self) -> io::Result<Socket> {
        self.connect_to_health_socket().or_else(|_| self.connect())
    }

    fn connect_to_health_socket(&self) -> io::Result<Socket> {
        let address = match self {
            Self::Tcp(address) => SockAddr::from(*address),
            Self::Unix(path) => SockAddr::unix(path)?,
        };
        health_socket::connect(&address)
    }

    /// The message for a request that got no response.
    pub fn describe_failure(&self, why: &io::Error) -> String {
        let mut message = format!("no response from the sidecar at {self}: {why}");

        let has_default_port = matches!(self, Self::Tcp(address) if address.port() == DEFAULT_PORT);
        if has_default_port && why.kind() == ErrorKind::ConnectionRefused {
            message += "; for another port, set CLIENT_PORT (4747 for dev), or give --server";
        }
        message
    }

    /// The value of the `Host` header.
    pub fn host(&self) -> String {
        match self {
            Self::Tcp(address) => address.to_string(),
            Self::Unix(_) => "localhost".to_owned(),
        }
    }
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => path.fmt(f),
        }
    }
}

fn addresses_of(authority: &str) -> io::Result<Vec<SocketAddr>> {
    match authority.strip_prefix("localhost:").map(str::parse) {
        Some(Ok(port)) => Ok(LOCALHOST.map(|ip| SocketAddr::new(ip, port)).into()),
        _ => Ok(authority.to_socket_addrs()?.collect()),
    }
}

fn invalid_server(server: &str) -> CommandError {
    let expected = "expected HOST:PORT, such as 127.0.0.1:80, or unix:PATH";
    usage(format!("--server {server:?} is invalid: {expected}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_is_both_loopback_addresses_whatever_the_hosts_file_says() {
        let both = ["127.0.0.1:4747", "[::1]:4747"].map(|address| address.parse().unwrap());
        assert_eq!(addresses_of("localhost:4747").unwrap(), both);
        assert_eq!(addresses_of("localhost:web").unwrap_err().kind(), ErrorKind::InvalidInput);
    }

    #[test]
    fn only_a_refusal_on_the_default_port_names_the_port_of_dev() {
        let names_dev = |address, kind: ErrorKind| {
            ServerAddress::Tcp(address).describe_failure(&kind.into()).contains(DEV_PORT)
        };
        let default = Config::new(|_| None).unwrap().client_addresses[0];

        assert!(names_dev(default, ErrorKind::ConnectionRefused));
        assert!(!names_dev(default, ErrorKind::TimedOut));
        assert!(!names_dev(SocketAddr::new(default.ip(), 8081), ErrorKind::ConnectionRefused));
    }
}
