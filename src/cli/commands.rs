//! The commands that talk to a sidecar.

use super::arguments::CommandLine;
use super::client::{self, Response, map_target};
use super::ndjson::Line;
use super::{FAILED, Failure, USAGE, print};
use crate::api::encoding::percent_encode;
use crate::config::Config;
use crate::daemon;
use std::io::{BufRead, ErrorKind, IsTerminal, Read};
use std::net::{SocketAddr, ToSocketAddrs};
use std::process::ExitCode;
use std::time::Duration;

/// The longest line of an import: the longest value of all and its key fit, in whatever way they are written.
const MAX_LINE_BYTES: u64 = 128 * 1024 * 1024;

/// Asks for a JSON object a line.
pub const NDJSON: (&str, &str) = ("Accept", "application/x-ndjson");

/// A client of one sidecar.
pub struct Client<'a> {
    server: SocketAddr,
    token: Option<String>,
    timeout: Duration,
    pub line: &'a CommandLine,
}

impl<'a> Client<'a> {
    /// A client of the sidecar at `--server`, or of the one that the settings describe.
    pub fn new(line: &'a CommandLine, config: &Config) -> Result<Self, Failure> {
        let token = daemon::client_token(config);
        let token = token.map_err(|reason| Failure(USAGE, reason))?;
        Ok(Self { token, timeout: client::TIMEOUT, ..Self::for_probes(line, config)? })
    }

    /// The same for probes: one needs no token, must not fail for a broken token file, and says soon that
    /// there is no response.
    pub fn for_probes(line: &'a CommandLine, config: &Config) -> Result<Self, Failure> {
        let server = address(line.option("server"), config)?;
        Ok(Self { server, token: None, timeout: client::PROBE_TIMEOUT, line })
    }

    pub fn request(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Response, Failure> {
        let bearer = self.token.as_ref().map(|token| format!("Bearer {token}"));
        let authorization = bearer.as_ref().map(|bearer| ("Authorization", &**bearer));
        let headers: Vec<_> = headers.iter().copied().chain(authorization).collect();
        let server = self.server;
        client::request_with(server, method, target, &headers, body, self.timeout).map_err(
            |error| Failure(FAILED, format!("no response from the sidecar at {server}: {error}")),
        )
    }

    fn read(&self, target: &str, headers: &[(&str, &str)]) -> Result<Response, Failure> {
        let response = self.request("GET", target, headers, &[])?;
        if response.status == 200 { Ok(response) } else { Err(refused(&response)) }
    }

    pub fn show(&self, target: &str) -> Result<ExitCode, Failure> {
        let response = self.request("GET", target, &[], &[])?;
        print(&response.body)?;
        Ok(if response.status == 200 { ExitCode::SUCCESS } else { ExitCode::from(FAILED) })
    }

    pub fn get(&self, keys: &[&str], with_keys: bool, json: bool) -> Result<ExitCode, Failure> {
        let mut target = map_target(keys.iter().copied());
        if json {
            target += "&meta=true";
        }
        let body = self.read(&target, &[])?.body;
        match keys {
            [key] if !with_keys && !json => {
                let value = body.get(key.len() + "=".len()..).unwrap_or_default();
                let value = value.strip_suffix(b"\n").unwrap_or(value);
                print(value)?;
                // A program gets the value as it is, a person a line.
                if std::io::stdout().is_terminal() {
                    print(b"\n")?;
                }
            }
            _ => {
                print(&body)?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    pub fn put(&self, key: &str, value: Vec<u8>) -> Result<ExitCode, Failure> {
        let target = map_target([key]) + &self.parameters();
        done(&self.request("PUT", &target, &self.if_match(&mut String::new()), &value)?)
    }

    pub fn delete(&self, keys: &[&str]) -> Result<ExitCode, Failure> {
        let target = map_target(keys.iter().copied()) + &self.parameters();
        done(&self.request("DELETE", &target, &self.if_match(&mut String::new()), &[])?)
    }

    /// The parameters of a write.
    fn parameters(&self) -> String {
        let mut text = String::new();
        for name in ["ttl", "replicas", "wait"] {
            if let Some(value) = self.line.option(name) {
                text += &format!("&{name}=");
                percent_encode(&mut text, value);
            }
        }
        text
    }

    fn if_match<'b>(&self, quoted: &'b mut String) -> Vec<(&'static str, &'b str)> {
        let Some(version) = self.line.option("if-match") else { return Vec::new() };
        *quoted = match version {
            "*" => version.to_owned(),
            _ => format!("\"{}\"", version.trim_matches('"')),
        };
        vec![("If-Match", quoted)]
    }

    pub fn list(&self, prefix: &str) -> Result<ExitCode, Failure> {
        let (mut after, mut is_empty) = (None::<String>, true);
        loop {
            let mut target = String::from("/keys?limit=10000&prefix=");
            percent_encode(&mut target, prefix);
            if let Some(after) = &after {
                // Keys are listed percent-encoded.
                target = target + "&after=" + after;
            }
            let response = self.read(&target, &[])?;
            is_empty &= response.body.is_empty();
            let text = String::from_utf8_lossy(&response.body);
            let last = text.lines().last().map(str::to_owned);
            if !print(&response.body)? || !response.has_more {
                return Ok(found(!is_empty));
            }
            after = last;
        }
    }

    /// Prints keys and values: `KEY=VALUE`, or a JSON object a line.
    pub fn values(&self, prefix: Option<&str>, json: bool) -> Result<ExitCode, Failure> {
        let mut any = false;
        self.each(prefix.unwrap_or_default(), |text, line| {
            any = true;
            if json {
                return print(text.as_bytes());
            }
            let value = line.value.unwrap_or_default();
            print(&[line.key.as_bytes(), b"=", &value, b"\n"].concat())
        })?;
        Ok(found(any))
    }

    pub fn export(&self, prefix: Option<&str>) -> Result<ExitCode, Failure> {
        self.each(prefix.unwrap_or_default(), |_, line| print(line.text().as_bytes()))?;
        Ok(ExitCode::SUCCESS)
    }

    /// Calls `visit` for each key with the prefix that has a value, until that returns false.
    pub fn each(
        &self,
        prefix: &str,
        mut visit: impl FnMut(&str, Line) -> Result<bool, Failure>,
    ) -> Result<(), Failure> {
        let mut after = None::<String>;
        loop {
            let mut target = String::from("/map?limit=10000&prefix=");
            percent_encode(&mut target, prefix);
            if let Some(after) = &after {
                target += "&after=";
                percent_encode(&mut target, after);
            }
            let response = self.read(&target, &[NDJSON])?;
            let goes_on = lines(&response.body, &mut |text, line| {
                after = Some(line.key.clone());
                visit(text, line)
            })?;
            if !goes_on || !response.has_more {
                return Ok(());
            }
        }
    }

    /// Writes a key and a value for each line of standard input.
    pub fn import(&self) -> Result<ExitCode, Failure> {
        let mut input = std::io::stdin().lock();
        for number in 1.. {
            let bad = |why: &str| Failure(USAGE, format!("line {number} of standard input {why}"));
            let mut text = String::new();
            let read = (&mut input).take(MAX_LINE_BYTES).read_line(&mut text);
            match read {
                Ok(0) => break,
                Err(error) => return Err(bad(&format!("cannot be read: {error}"))),
                Ok(_) if text.trim().is_empty() => continue,
                Ok(_) => {}
            }
            let Some(Line { key, value: Some(value), .. }) = Line::parse(&text) else {
                return Err(bad("is not {\"key\":\"…\",\"value\":\"…\"}, as export prints it"));
            };
            self.put(&key, value).map_err(|Failure(code, reason)| {
                Failure(code, format!("line {number} and what follows are not imported: {reason}"))
            })?;
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Calls `visit` for each line of a response, until that returns false; returns what it has returned.
pub fn lines(
    body: &[u8],
    visit: &mut dyn FnMut(&str, Line) -> Result<bool, Failure>,
) -> Result<bool, Failure> {
    for text in String::from_utf8_lossy(body).split_inclusive('\n') {
        let Some(line) = Line::parse(text) else {
            return Err(Failure(FAILED, format!("not a line of a sidecar: {text:?}")));
        };
        if !visit(text, line)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The exit code of a list.
fn found(any: bool) -> ExitCode {
    ExitCode::from(u8::from(!any) * FAILED)
}

/// The exit code of a write.
fn done(response: &Response) -> Result<ExitCode, Failure> {
    match response.status {
        201 | 204 => Ok(ExitCode::SUCCESS),
        _ => Err(refused(response)),
    }
}

pub fn refused(response: &Response) -> Failure {
    let reason = String::from_utf8_lossy(&response.body);
    Failure(FAILED, format!("{} ({})", reason.trim_end(), response.status))
}

fn address(given: Option<&str>, config: &Config) -> Result<SocketAddr, Failure> {
    let Some(given) = given else {
        return config.local_client().ok_or_else(|| Failure(USAGE, "CLIENT_PORT is off".into()));
    };
    let bad = |why: String| {
        Failure(
            USAGE,
            format!("--server {given:?}: {why}; expected HOST:PORT, such as 127.0.0.1:80"),
        )
    };
    let place = given.strip_prefix("http://").unwrap_or(given).trim_end_matches('/');
    let found = place.to_socket_addrs().map_err(|error| match error.kind() {
        ErrorKind::InvalidInput => bad(error.to_string()),
        _ => Failure(FAILED, format!("--server {given:?}: {error}")),
    });
    let found: Vec<SocketAddr> = found?.collect();
    // A name may have addresses of both families, and the sidecar may listen on one of them only.
    let answers = |&&address: &&SocketAddr| client::answers(address);
    let server = if found.len() > 1 { found.iter().find(answers) } else { None };
    server.or(found.first()).copied().ok_or_else(|| bad("no address found".into()))
}
