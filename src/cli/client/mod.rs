//! A small HTTP client for the command line and the probes: a scratch image has no curl.

mod api_client;
mod server_address;
mod http;
mod response;
mod target;

pub use self::api_client::ApiClient;
pub use self::response::ClientResponse;
pub use self::target::{map_target, with_parameter};

use self::http::{Request, SHORT_TIMEOUT};
use self::server_address::ServerAddress;
use std::io;
use std::net::SocketAddr;

/// Sends one request over a new connection, and reads the response.
pub fn request(
    server: SocketAddr,
    method: &str,
    target: &str,
    body: &[u8],
) -> io::Result<ClientResponse> {
    let socket = ServerAddress::Tcp(server).connect()?;

    let host = server.to_string();
    let headers = &[("Host", host.as_str()), ("Connection", "close")];
    Request { method, target, headers, body }.send(&socket, SHORT_TIMEOUT)
}
