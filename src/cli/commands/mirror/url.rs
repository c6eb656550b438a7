//! `--reload-url`: tells a program to reload by an HTTP POST, as Prometheus expects at `/-/reload`.

use super::watchdog::{HookResult, Watchdog};
use crate::cli::client::LOCALHOST;
use std::fmt;
use std::io::{self, BufRead, BufReader, Read, Take, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

/// On loopback, connecting takes this long only if the program accepts no connections.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// For the final response, and for each interim one.
const MAX_RESPONSE_BYTES: u64 = 8 * 1024;

/// How much of a refusal's body goes into the log.
const MAX_REASON_CHARS: usize = 300;

pub struct ReloadUrl<'a> {
    /// The host and the port, as they were given.
    authority: &'a str,
    addresses: Vec<SocketAddr>,
    target: &'a str,
}

impl<'a> ReloadUrl<'a> {
    pub fn parse_if_loopback(url: &'a str) -> Option<Self> {
        let is_printable = url.bytes().all(|byte| byte.is_ascii_graphic());
        let rest = url.strip_prefix("http://").filter(|_| is_printable)?;
        let (authority, target) = rest.find('/').map_or((rest, "/"), |slash| rest.split_at(slash));

        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !authority.ends_with(']') => (host, port.parse().ok()?),
            _ => (authority, 80),
        };
        let ips = match host {
            "localhost" => LOCALHOST.into(),
            _ => vec![host.trim_matches(['[', ']']).parse().ok().filter(IpAddr::is_loopback)?],
        };

        let addresses = ips.into_iter().map(|ip| SocketAddr::new(ip, port)).collect();
        Some(Self { authority, addresses, target })
    }

    /// Succeeds if the program answers with 2xx.
    pub fn request(&self, watchdog: Watchdog<'_>) -> HookResult {
        let stream = &self.connect().map_err(|error| error.to_string())?;
        let abort = || _ = stream.shutdown(Shutdown::Both);

        watchdog.watch(&abort, &mut || self.post(stream).map_err(|error| error.to_string())?)
    }

    /// The error is that of the first address.
    fn connect(&self) -> io::Result<TcpStream> {
        let connect = |address| TcpStream::connect_timeout(address, CONNECT_TIMEOUT);
        connect(&self.addresses[0]).or_else(|error| {
            self.addresses[1..].iter().find_map(|it| connect(it).ok()).ok_or(error)
        })
    }

    fn post(&self, mut stream: &TcpStream) -> io::Result<HookResult> {
        let Self { authority, target, .. } = self;
        let request = format!(
            "POST {target} HTTP/1.1\r\nHost: {authority}\r\nContent-Length: 0\r\n\
             Connection: close\r\n\r\n"
        );
        stream.write_all(request.as_bytes())?;

        let mut response = BufReader::new(stream.take(MAX_RESPONSE_BYTES));
        let Some(status) = read_final_status(&mut response)? else {
            return Ok(Err("no HTTP response".into()));
        };

        // The rest is read even after a success: a program may log a connection that is reset.
        let mut rest = Vec::new();
        stream.set_read_timeout(Some(Duration::from_secs(1)))?;
        let _ = response.read_to_end(&mut rest);
        if status.starts_with('2') {
            return Ok(Ok(()));
        }

        let whole = status.clone() + &String::from_utf8_lossy(&rest);
        let (_, body) = whole.split_once("\r\n\r\n").unwrap_or_default();
        let reason: String = body.trim().chars().take(MAX_REASON_CHARS).collect();
        Ok(Err(format!("{} {reason:?}", status.trim_end().escape_debug())))
    }
}

/// The status line after its version. Interim responses, such as 103, are skipped (RFC 9110, 15.2).
fn read_final_status(response: &mut BufReader<Take<&TcpStream>>) -> io::Result<Option<String>> {
    loop {
        let mut line = String::new();
        response.read_line(&mut line)?;
        let status = line.strip_prefix("HTTP/").and_then(|rest| rest.split_once(' '));
        let Some((_, status)) = status else { return Ok(None) };
        if !status.starts_with('1') {
            return Ok(Some(status.to_owned()));
        }

        // An interim response ends with an empty line.
        while response.skip_until(b'\n')? > "\r\n".len() {}
        response.get_mut().set_limit(MAX_RESPONSE_BYTES);
    }
}

impl fmt::Display for ReloadUrl<'_> {
    /// Without the query, which may hold a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.target.split('?').next().unwrap_or_default();
        write!(f, "POST http://{}{path}", self.authority)
    }
}
