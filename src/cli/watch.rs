//! `watch`: what a key, or all keys with a prefix, change to.

use super::client::{Response, map_target};
use super::commands::{Client, NDJSON, lines, refused};
use super::ndjson::Line;
use super::{Failure, print};
use crate::api::encoding::percent_encode;
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

/// The keys that have a value, each with its version, or with the value itself if only that counts.
type Seen = BTreeMap<String, Vec<u8>>;

impl Client<'_> {
    /// Runs until nobody reads the output any more, or until an error. Without a key it watches all that
    /// start with `--prefix`.
    pub fn watch(&self, key: Option<&str>) -> Result<ExitCode, Failure> {
        match key {
            Some(key) => self.watch_key(key)?,
            None => self.watch_prefix(self.line.option("prefix").unwrap_or_default())?,
        }
        Ok(ExitCode::SUCCESS)
    }

    fn watch_key(&self, key: &str) -> Result<(), Failure> {
        let target = map_target([key]);
        let mut response = self.request("GET", &target, &[], &[])?;
        let mut told = None;
        loop {
            let value = match response.status {
                200 => {
                    let value = response.body.get(key.len() + "=".len()..).unwrap_or_default();
                    Some(value.strip_suffix(b"\n").unwrap_or(value).to_vec())
                }
                404 => None,
                _ => return Err(refused(&response)),
            };
            let is_same = told.as_ref() == Some(&value);
            // An absent key is absent still once the wait is over.
            let is_told = is_same && (value.is_none() || self.line.has("changed"));
            if !is_told && !self.report(key, value.as_deref())? {
                return Ok(());
            }
            told = Some(value);
            response = self.next(&target, response.etag)?;
        }
    }

    /// The response once it is another, or, without an `ETag`, once the wait is over.
    fn next(&self, target: &str, etag: Option<String>) -> Result<Response, Failure> {
        let waiting = format!("{target}&wait=60s");
        let mut etag = etag.map(|etag| format!("\"{etag}\""));
        loop {
            let known = etag.iter().map(|etag| ("If-None-Match", &**etag));
            let headers: Vec<(&str, &str)> = known.chain([NDJSON]).collect();
            let next = self.request("GET", &waiting, &headers, &[])?;
            // Otherwise nothing has changed within the wait.
            if next.status != 304 {
                return Ok(next);
            }
            etag = next.etag.map(|etag| format!("\"{etag}\"")).or(etag);
        }
    }

    fn watch_prefix(&self, prefix: &str) -> Result<(), Failure> {
        let mut target = String::from("/map?prefix=");
        percent_encode(&mut target, prefix);
        if self.line.has("changed") {
            target += "&changed=true";
        }
        let mut seen = Seen::new();
        // The position comes before the state, so that nothing between the two is missed.
        let mut response = self.request("GET", &format!("{target}&limit=1"), &[], &[])?;
        loop {
            let goes_on = match response.status {
                200 if response.is_delta => {
                    lines(&response.body, &mut |_, line| self.report_line(line, &mut seen))?
                }
                200 => self.report_all(prefix, &mut seen)?,
                _ => return Err(refused(&response)),
            };
            if !goes_on {
                return Ok(());
            }
            response = self.next(&target, response.etag)?;
        }
    }

    /// Reports what differs from what was seen, key by key.
    fn report_all(&self, prefix: &str, seen: &mut Seen) -> Result<bool, Failure> {
        let (mut present, mut goes_on) = (BTreeSet::new(), true);
        self.each(prefix, |_, line| {
            present.insert(line.key.clone());
            goes_on = self.report_line(line, seen)?;
            Ok(goes_on)
        })?;
        let gone: Vec<String> =
            seen.keys().filter(|key| !present.contains(*key)).cloned().collect();
        for key in gone {
            goes_on = goes_on && self.report_line(Line { key, ..Line::default() }, seen)?;
        }
        Ok(goes_on)
    }

    /// Reports what has become of a key, unless that was seen.
    fn report_line(&self, line: Line, seen: &mut Seen) -> Result<bool, Failure> {
        let Line { key, value, version } = line;
        let is_seen = match &value {
            Some(value) => {
                let changed_only = self.line.has("changed");
                let state = if changed_only { value.clone() } else { version.into_bytes() };
                seen.insert(key.clone(), state.clone()) == Some(state)
            }
            None => seen.remove(&key).is_none(),
        };
        if is_seen { Ok(true) } else { self.report(&key, value.as_deref()) }
    }

    /// Prints a change, or runs `--exec` for it; returns whether to go on.
    fn report(&self, key: &str, value: Option<&[u8]>) -> Result<bool, Failure> {
        #[cfg(feature = "processes")]
        if let Some(command) = self.line.option("exec") {
            return run(command, key, value);
        }
        let value = value.map(|value| [b"=", value].concat()).unwrap_or_default();
        print(&[key.as_bytes(), &value, b"\n"].concat())
    }
}

/// The longest value that fits into `VALUE`: Linux takes 128 KiB for a variable, with its name and a NUL.
#[cfg(feature = "processes")]
const MAX_VARIABLE_BYTES: usize = 128 * 1024 - "VALUE=\0".len();

/// Runs a command for a change, and waits until it ends.
#[cfg(feature = "processes")]
fn run(command: &str, key: &str, value: Option<&[u8]>) -> Result<bool, Failure> {
    use super::FAILED;
    use std::io::Write;
    use std::process::{Command, Stdio};

    let mut shell = Command::new("sh");
    shell.args(["-c", command]).stdin(Stdio::piped()).env_remove("VALUE");
    // Environment variables cannot hold a NUL; standard input can.
    if !key.contains('\0') {
        shell.env("KEY", key);
    }
    let text = value.and_then(|value| std::str::from_utf8(value).ok());
    if let Some(text) = text.filter(|text| text.len() <= MAX_VARIABLE_BYTES && !text.contains('\0'))
    {
        shell.env("VALUE", text);
    }
    shell.env("EVENT", if value.is_some() { "put" } else { "delete" });
    let cannot = |error| Failure(FAILED, format!("cannot run {command:?} by sh: {error}"));
    let mut child = shell.spawn().map_err(cannot)?;
    if let Some(mut input) = child.stdin.take() {
        // A command need not read it.
        let _ = input.write_all(value.unwrap_or_default());
    }
    let status = child.wait().map_err(cannot)?;
    if !status.success() {
        let _ = writeln!(std::io::stderr(), "gossip-sidecar: {command:?} for {key:?}: {status}");
    }
    Ok(true)
}
