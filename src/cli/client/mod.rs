//! A small HTTP client for the command line and the probes, since the sidecar's image has no curl.

mod server_address;
mod http;
mod sorting;

pub use self::http::ClientResponse;
pub(super) use server_address::LOCALHOST;

use self::http::{ClientRequest, Header, SHORT_TIMEOUT};
use self::server_address::ServerAddress;
use self::sorting::SortProgress;
use crate::api::response::FORM;
use crate::cli::command_line::CommandLine;
use crate::cli::error::{CommandResult, failed, usage};
use crate::config::VERSION;
use crate::core::wire::MAX_VALUE_BYTES;
use crate::daemon;
use crate::text::encoding::percent_encode;
use socket2::Socket;
use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The timeout for all commands but the probes, `health` and `check`. A sidecar may wait 5 s for
/// memory, then 2 s for replicas.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A connection that has been idle for longer is not reused, since the server may have closed it.
const MAX_IDLE: Duration = Duration::from_secs(1);

/// Sends the requests of one command, over one connection where possible. It knows the
/// sidecar's address, the token, and the options that apply to every write.
pub(super) struct ApiClient<'a> {
    command_line: &'a CommandLine,
    started_at: Instant,
    server: ServerAddress,
    /// The value of the `Authorization` header.
    authorization: RefCell<Option<String>>,
    idle: Cell<Option<IdleConnection>>,
}

struct IdleConnection {
    socket: Socket,
    since: Instant,
}

impl<'a> ApiClient<'a> {
    pub fn new(line: &'a CommandLine) -> CommandResult<Self> {
        let authorization = RefCell::new(authorization(line)?);
        let started_at = Instant::now();
        let server = ServerAddress::of(line)?;
        Ok(Self { command_line: line, started_at, server, authorization, idle: Cell::new(None) })
    }

    pub fn command_line(&self) -> &'a CommandLine {
        self.command_line
    }

    /// The time since the command began, from which `--wait` counts.
    pub fn elapsed(&self) -> Duration {
        self.started_at.elapsed()
    }

    /// A GET. The response may have any status.
    pub fn get(&self, target: &str) -> CommandResult<ClientResponse> {
        self.get_with_headers(target, &[])
    }

    pub fn get_with_headers(
        &self,
        target: &str,
        headers: &[Header<'_>],
    ) -> CommandResult<ClientResponse> {
        self.send(ClientRequest { method: "GET", target, headers, body: &[] })
    }

    /// Like [`Self::get`], without the body.
    pub fn head(&self, target: &str) -> CommandResult<ClientResponse> {
        self.send(ClientRequest { method: "HEAD", target, headers: &[], body: &[] })
    }

    /// A POST without the command's options for writes.
    pub fn post(&self, target: &str, body: &[u8]) -> CommandResult<ClientResponse> {
        self.send(ClientRequest { method: "POST", target, headers: &[], body })
    }

    pub fn delete(&self, target: String) -> CommandResult<ClientResponse> {
        self.write("DELETE", target, None, &[])
    }

    /// Asks the sidecar for its `MAX_VALUE_BYTES`.
    pub fn max_value_bytes(&self) -> CommandResult<usize> {
        let stats = self.get("/stats")?.require_success()?;
        let reported = stats.stat("maxValueBytes").and_then(|bytes| bytes.parse().ok());
        let reported = reported.ok_or_else(|| failed("/stats lacks maxValueBytes"))?;
        Ok(MAX_VALUE_BYTES.min(reported))
    }

    /// Sends a write with the command's `--replicas`, `--wait`, `--if-match` and `--if-absent`.
    pub fn write(
        &self,
        method: &str,
        mut target: String,
        ttl: Option<&str>,
        body: &[u8],
    ) -> CommandResult<ClientResponse> {
        let replicas = self.command_line.option("replicas");
        let wait = self.command_line.option("wait");
        for (name, value) in [("ttl", ttl), ("replicas", replicas), ("wait", wait)] {
            if let Some(value) = value {
                target = with_parameter(&target, name, value);
            }
        }

        let mut headers = Vec::new();
        let if_match = self.command_line.option("if-match").map(to_etag);
        if let Some(etag) = &if_match {
            headers.push(("If-Match", etag.as_str()));
        }
        if self.command_line.has("if-absent") {
            headers.push(("If-None-Match", "*"));
        }
        if method == "POST" {
            headers.push(("Content-Type", FORM));
        }

        self.send(ClientRequest { method, target: &target, headers: &headers, body })
    }

    /// A command that runs for long outlives its token, so after a 401 the file is read again.
    fn send(&self, request: ClientRequest<'_>) -> CommandResult<ClientResponse> {
        let response = self.send_once(request)?;
        if response.status != 401 {
            return Ok(response);
        }

        let refused = self.authorization.replace(authorization(self.command_line)?);
        let has_new_token = refused != *self.authorization.borrow();
        if has_new_token { self.send_once(request) } else { Ok(response) }
    }

    /// Sends a request with `Host`, `User-Agent` and `Authorization` added.
    fn send_once(&self, request: ClientRequest<'_>) -> CommandResult<ClientResponse> {
        let host = self.server.host();
        let authorization = self.authorization.borrow().clone();
        // The log of changes then tells an import from a single write.
        let agent = format!("gossip-sidecar/{VERSION} ({})", self.command_line.command());
        let mut headers = vec![("Host", host.as_str()), ("User-Agent", &agent)];
        headers.extend(request.headers);
        if let Some(authorization) = &authorization {
            headers.push(("Authorization", authorization));
        }
        let request = ClientRequest { headers: &headers, ..request };

        let no_response = |why| failed(self.server.describe_failure(&why));
        let timeout = if is_probe(self.command_line) { SHORT_TIMEOUT } else { TIMEOUT };
        let socket = self.reuse_or_connect().map_err(no_response)?;

        let mut progress = SortProgress::default();
        let is_sorting =
            &mut || request.needs_sorted_keys() && progress.goes_on(self.entries_visited());
        let response = request.send(&socket, timeout, is_sorting).map_err(no_response)?;

        if response.header("Connection") != Some("close") {
            self.idle.set(Some(IdleConnection { socket, since: Instant::now() }));
        }
        Ok(response)
    }

    /// Asks over another connection, if a request is under way. `None` if the sidecar does not say.
    fn entries_visited(&self) -> Option<u64> {
        self.get("/stats").ok()?.stat("nEntriesVisited")?.parse().ok()
    }

    fn reuse_or_connect(&self) -> io::Result<Socket> {
        match self.idle.take() {
            Some(idle) if idle.since.elapsed() < MAX_IDLE => Ok(idle.socket),
            _ if is_probe(self.command_line) => self.server.connect_for_probe(),
            _ => self.server.connect(),
        }
    }
}

/// Sends one request without a token over a new connection, as to another pod. Any status is `Ok`.
pub fn request(
    server: SocketAddr,
    method: &str,
    target: &str,
    body: &[u8],
) -> io::Result<ClientResponse> {
    let socket = ServerAddress::Tcp(server).connect()?;

    let host = server.to_string();
    let headers = &[("Host", host.as_str()), ("Connection", "close")];
    ClientRequest { method, target, headers, body }.send(&socket, SHORT_TIMEOUT, &mut || false)
}

/// Whether the command only asks how the sidecar is doing.
fn is_probe(line: &CommandLine) -> bool {
    matches!(line.command(), "health" | "check")
}

fn authorization(line: &CommandLine) -> CommandResult<Option<String>> {
    // Where no token is needed the file is not read, so that a broken one cannot fail a probe.
    let needs_token = match line.command() {
        "health" => false,
        "check" => line.has("server"),
        _ => true,
    };
    if !needs_token {
        return Ok(None);
    }

    let token = daemon::client_token(&|name| line.setting(name)).map_err(usage)?;
    Ok(token.map(|token| format!("Bearer {token}")))
}

/// The user may give a version with or without quotes, or `*`.
fn to_etag(version: &str) -> String {
    if version == "*" { version.to_owned() } else { format!("\"{}\"", version.trim_matches('"')) }
}

/// The request target for these keys: `/map?k=…&k=…`.
pub fn map_target<'a>(keys: impl IntoIterator<Item = &'a str>) -> String {
    keys.into_iter().fold("/map".to_owned(), |target, key| with_parameter(&target, "k", key))
}

/// Like [`map_target`], for one JSON object with the value and the metadata of each key.
pub fn json_target(keys: &[&str]) -> String {
    map_target(keys.iter().copied()) + "&meta=true"
}

/// The target with one more parameter, whose value is percent-encoded here.
pub fn with_parameter(target: &str, name: &str, value: &str) -> String {
    let separator = if target.contains('?') { '&' } else { '?' };
    let mut extended = format!("{target}{separator}{name}=");
    percent_encode(&mut extended, value);
    extended
}
