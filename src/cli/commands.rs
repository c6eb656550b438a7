//! The commands that read, write and watch the map of a running sidecar.

use super::arguments::{CommandError, CommandResult, FAILED, count_keys, failed, note, usage};
use super::client::{ApiClient, ClientResponse, map_target, with_parameter};
use super::input::read_value;
use super::ndjson::JsonLine;
use super::terminal::escape;
use crate::api::MAX_WAIT_MS;
use crate::api::decoding::decode_path;
use crate::api::request::MAX_KEYS_TARGET_BYTES;
use crate::config::parse_duration;
use crate::sys::threads::supervise;
use rustix::event::{PollFd, PollFlags, poll};
use std::collections::{BinaryHeap, HashMap};
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::sync::LazyLock;
use std::time::Duration;

const NDJSON: (&str, &str) = ("Accept", "application/x-ndjson");

/// The pause before a waiting command asks a starting or busy sidecar again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How long a waiting command allows for a sidecar that was started along with it to listen.
const LISTEN_WAIT: Duration = Duration::from_secs(1);

/// Receives a line of NDJSON, as text and parsed.
type Visitor<'a> = &'a mut dyn FnMut(&str, JsonLine) -> CommandResult;

impl ApiClient<'_> {
    pub fn show(&self, target: &str) -> CommandResult {
        let response = self.request("GET", target, &[], &[])?;
        match print(&response.body) {
            // A closed pipe must not make a failed probe succeed.
            Err(error) if error.code != 0 => Err(error),
            _ => succeed_if(response.status == 200),
        }
    }

    pub fn get(&self, keys: &[&str]) -> CommandResult {
        if self.line.has("wait") {
            for key in keys {
                self.follow(key, &mut |value| Ok(value.is_some()))?;
            }
        }
        let is_json = self.line.has("json");
        let prints_lines = !is_json && (keys.len() > 1 || self.line.has("keys"));
        let target = map_target(keys.iter().copied()) + if is_json { "&meta=true" } else { "" };
        let response = self.request("GET", &target, &[], &[])?;
        if response.status == 404 {
            self.suggest_decoding(keys);
        }
        let response = response.success()?;
        match keys {
            // In this response, a newline within a value looks like the end of a line.
            _ if prints_lines && is_terminal() => self.report_each(keys),
            [key] if !prints_lines && !is_json => {
                print(response.value_of(key))?;
                print(if is_terminal() { b"\n" } else { b"" })
            }
            _ => print(&response.body),
        }
    }

    fn report_each(&self, keys: &[&str]) -> CommandResult {
        for key in keys {
            let response = self.request("GET", &map_target([*key]), &[], &[])?;
            if response.status != 404 {
                self.report(key, Some(response.success()?.value_of(key)))?;
            }
        }
        Ok(())
    }

    /// Points out a key that was probably copied from `ls`, which prints keys percent-encoded.
    fn suggest_decoding(&self, keys: &[&str]) {
        for key in keys.iter().filter(|key| key.contains('%')) {
            let Ok(decoded) = decode_path(key) else { continue };
            if self.read(&map_target([&*decoded]), &[]).is_ok() {
                let advice = "add --encoded for keys as ls prints them";
                return note(&format!("there is no {key:?}, but there is {decoded:?}: {advice}"));
            }
        }
    }

    pub fn put(&self, key: &str, value: &[u8]) -> CommandResult {
        self.write("PUT", map_target([key]), self.line.option("ttl"), value)?.success().map(drop)
    }

    pub fn put_from_stdin(&self, key: &str) -> CommandResult {
        let value = read_value(self)?;
        // Empty input usually comes from a command that failed earlier in the pipeline.
        if value.is_empty() && !self.line.has("empty") {
            let advice = "give the value as an argument, or --empty to write an empty one";
            return Err(usage(format!("no value: standard input is empty; {advice}")));
        }
        self.put(key, &value)
    }

    pub fn delete(&self, keys: &[&str]) -> CommandResult {
        let mut deleted = Vec::new();
        let mut absence = None;
        for part in split_for_requests(keys) {
            let response = self.write("DELETE", map_target(part.iter().copied()), None, &[])?;
            if response.status == 404 || response.deleted.is_some_and(|count| count < part.len()) {
                self.suggest_decoding(part);
            }

            if response.status == 404 {
                absence = Some(response);
            } else {
                // The sidecar counts only if there are several.
                deleted.push(response.success()?.deleted.or((part.len() == 1).then_some(1)));
            }
        }

        if let Some(absence) = absence.filter(|_| deleted.is_empty()) {
            return Err(failed(absence.reason()));
        }
        // For a single key, the exit code is the count.
        if let (Some(count), 2..) = (deleted.into_iter().sum(), keys.len()) {
            note(&format!("deleted {}", count_keys(count)));
        }
        Ok(())
    }

    pub fn delete_prefix(&self, prefix: &str) -> CommandResult {
        let target = match prefix {
            "" if self.line.has("all") => "/map?all=true".to_owned(),
            "" => return Err(usage("an empty --prefix deletes every key; confirm with --all")),
            _ => with_parameter("/map", "prefix", prefix),
        };
        let count = self.write("DELETE", target, None, &[])?.success()?.deleted.unwrap_or(0);
        note(&format!("deleted {}", count_keys(count)));
        succeed_if(count > 0)
    }

    pub fn list(&self, prefix: &str) -> CommandResult {
        let first_page = with_parameter("/keys", "prefix", prefix);
        let mut response = self.read(&first_page, &[])?;
        succeed_if(!response.body.is_empty())?;
        loop {
            let keys = String::from_utf8_lossy(&response.body);
            if !self.line.has("null") {
                print(&response.body)?;
            } else if keys.contains("%00") {
                return Err(failed("a key contains a NUL byte: use ls without -0, and --encoded"));
            } else {
                let keys = keys.replace('\n', "\0");
                let keys = decode_path(&keys).map_err(|_| failed("not a list of keys"))?;
                print(keys.as_bytes())?;
            }
            let (true, Some(last)) = (response.has_more, keys.lines().last()) else {
                return Ok(());
            };
            response = self.read(&format!("{first_page}&after={last}"), &[])?;
        }
    }

    pub fn values(&self, prefix: &str) -> CommandResult {
        let mut found = false;
        self.scan(prefix, &mut |text, JsonLine { key, value, .. }| {
            found = true;
            if self.line.has("json") {
                return print(text.as_bytes());
            }
            self.report(&key, value.as_deref())
        })?;
        succeed_if(found)
    }

    pub fn export(&self, prefix: &str) -> CommandResult {
        self.scan(prefix, &mut |_, line| print(line.text().as_bytes()))
    }

    /// Visits every key with the prefix, page by page. Larger pages would keep other requests waiting.
    fn scan(&self, prefix: &str, visit: Visitor<'_>) -> CommandResult {
        let first_page = with_parameter("/map", "prefix", prefix);
        let mut target = first_page.clone();
        loop {
            let response = self.read(&target, &[NDJSON])?;
            let mut last = String::new();
            visit_lines(&response.body, &mut |text, line| {
                last.clone_from(&line.key);
                visit(text, line)
            })?;
            if !response.has_more {
                return Ok(());
            }
            target = with_parameter(&first_page, "after", &last);
        }
    }

    pub fn watch_key(&self, key: &str) -> CommandResult {
        self.exit_when_stdout_closes()?;
        let until = self.line.option("until").map(str::as_bytes);
        let mut previous = None;
        self.follow(key, &mut |value| {
            let is_same = previous.as_ref().map(Option::as_deref) == Some(value);
            // An absent key has no ETag, so each long poll ends with another 404.
            if !is_same || (value.is_some() && !self.line.has("changed")) {
                self.report(key, value)?;
            }
            previous = Some(value.map(<[u8]>::to_vec));
            Ok(until.is_some() && value == until)
        })
    }

    /// Passes each state of a key to `is_done`, until that returns true or `--wait` runs out.
    fn follow(
        &self,
        key: &str,
        is_done: &mut impl FnMut(Option<&[u8]>) -> CommandResult<bool>,
    ) -> CommandResult {
        let limit = match self.line.option("wait") {
            None | Some("") => Duration::MAX,
            Some(text) => parse_duration(text)
                .ok_or_else(|| usage("--wait is invalid: expected a duration, such as 30s"))?,
        };
        let retries = self.line.has("wait") || self.line.has("until");
        let target = map_target([key]);
        let mut etag = None;
        let listen_wait = if retries { limit.min(LISTEN_WAIT) } else { Duration::ZERO };
        let mut response = loop {
            match self.request("GET", &target, &[], &[]) {
                Err(_) if self.started_at.elapsed() < listen_wait => {
                    std::thread::sleep(RETRY_PAUSE)
                }
                response => break response?,
            }
        };

        loop {
            match response.status {
                200 if is_done(Some(response.value_of(key)))? => return Ok(()),
                404 if is_done(None)? => return Ok(()),
                200 | 404 => etag = response.etag,
                304 => {}
                503 if retries => std::thread::sleep(RETRY_PAUSE),
                _ => return Err(failed(response.reason())),
            }
            let left = limit.checked_sub(self.started_at.elapsed());
            let left = left.ok_or_else(|| failed(format!("timed out waiting for {key:?}")))?;
            response = self.long_poll(&target, etag.as_deref(), left)?;
        }
    }

    pub fn watch_prefix(&self, prefix: &str) -> CommandResult {
        self.exit_when_stdout_closes()?;
        let by_value = self.line.has("changed");
        let target = if by_value { "/map?changed=true" } else { "/map" };
        let target = with_parameter(target, "prefix", prefix);
        // The version last reported for each key, or with `--changed` its value.
        let mut reported = HashMap::new();
        // Take the position before reading the state, so that no change in between is missed.
        let mut response = self.read(&format!("{target}&limit=1"), &[])?;
        let mut etag = None;
        loop {
            let is_reset = response.status == 200 && !response.is_delta;
            let mut stale = if is_reset { std::mem::take(&mut reported) } else { HashMap::new() };
            let mut update = |_: &str, JsonLine { key, value, version, .. }| {
                let old = stale.remove(&key).or_else(|| reported.remove(&key));
                let state = |value: &Vec<u8>| if by_value { value.clone() } else { version.into() };
                let new = value.as_ref().map(state);
                if new != old {
                    self.report(&key, value.as_deref())?;
                }
                reported.extend(new.map(|new| (key, new)));
                Ok(())
            };
            match response.status {
                200 if is_reset => self.scan(prefix, &mut update)?,
                200 | 304 => visit_lines(&response.body, &mut update)?,
                _ => return Err(failed(response.reason())),
            }
            let deleted = BinaryHeap::from_iter(stale.into_keys()).into_sorted_vec();
            deleted.iter().try_for_each(|key| self.report(key, None))?;
            etag = response.etag.or(etag);
            response = self.long_poll(&target, etag.as_deref(), Duration::MAX)?;
        }
    }

    fn long_poll(
        &self,
        target: &str,
        etag: Option<&str>,
        limit: Duration,
    ) -> CommandResult<ClientResponse> {
        let wait_ms = (limit.as_millis() + 1).min(MAX_WAIT_MS.into()) as u64;
        let etag = etag.map(|etag| format!("\"{etag}\""));
        let mut headers = vec![NDJSON];
        headers.extend(etag.as_deref().map(|etag| ("If-None-Match", etag)));
        self.request("GET", &format!("{target}&wait={wait_ms}ms"), &headers, &[])
    }

    /// Without this, `watch | head -1` would not notice the closed pipe until the next change.
    fn exit_when_stdout_closes(&self) -> CommandResult {
        let wait = || {
            let stdout = io::stdout();
            // With no events requested, `poll` reports only errors and hang-ups.
            let mut descriptors = [PollFd::new(&stdout, PollFlags::empty())];
            if rustix::io::retry_on_intr(|| poll(&mut descriptors, None)).is_ok() {
                std::process::exit(0);
            }
        };
        if self.line.has("exec") { Ok(()) } else { supervise("stdout", wait).map_err(failed) }
    }

    /// Prints `KEY=VALUE`, or `KEY` for an absent key; with `--exec`, runs the command instead.
    fn report(&self, key: &str, value: Option<&[u8]>) -> CommandResult {
        #[cfg(feature = "processes")]
        if let Some(command) = self.line.option("exec") {
            return exec(command, key, value);
        }
        let equals: &[u8] = if value.is_some() { b"=" } else { b"" };
        let mut line = [key.as_bytes(), equals, value.unwrap_or_default()].concat();
        if is_terminal() {
            line = escape(&line, &[]).into_bytes();
        }
        line.push(b'\n');
        print(&line)
    }
}

#[cfg(feature = "processes")]
fn exec(command: &str, key: &str, value: Option<&[u8]>) -> CommandResult {
    use std::process::{Command, Stdio};
    /// Linux limits an environment variable to 128 KiB, including its name.
    const MAX_VARIABLE_BYTES: usize = 128 * 1024 - "VALUE=\0".len();

    let mut shell = Command::new("sh");
    shell.args(["-c", command]).stdin(Stdio::piped());
    shell.env("EVENT", if value.is_some() { "put" } else { "delete" });
    let text = value.and_then(|value| std::str::from_utf8(value).ok());
    for (name, text) in [("KEY", Some(key)), ("VALUE", text)] {
        match text.filter(|text| text.len() <= MAX_VARIABLE_BYTES && !text.contains('\0')) {
            Some(text) => shell.env(name, text),
            None => shell.env_remove(name),
        };
    }
    let cannot_run = |error| failed(format!("cannot run {command:?} with sh: {error}"));
    let mut child = shell.spawn().map_err(cannot_run)?;
    if let Some(mut input) = child.stdin.take() {
        // The command may exit without reading its input.
        let _ = input.write_all(value.unwrap_or_default());
    }
    let status = child.wait().map_err(cannot_run)?;
    if !status.success() {
        note(&format!("{command:?} for {key:?}: {status}"));
    }
    Ok(())
}

/// `xargs` passes more keys than fit in one request.
fn split_for_requests<'a>(keys: &'a [&'a str]) -> Vec<&'a [&'a str]> {
    if keys.len() == 1 || map_target(keys.iter().copied()).len() <= MAX_KEYS_TARGET_BYTES {
        return vec![keys];
    }
    let (first, second) = keys.split_at(keys.len() / 2);
    [split_for_requests(first), split_for_requests(second)].concat()
}

fn visit_lines(body: &[u8], visit: Visitor<'_>) -> CommandResult {
    String::from_utf8_lossy(body).split_inclusive('\n').try_for_each(|text| {
        visit(text, JsonLine::parse(text).ok_or_else(|| failed("the response is not NDJSON"))?)
    })
}

fn succeed_if(condition: bool) -> CommandResult {
    if condition { Ok(()) } else { Err(CommandError::silent(FAILED)) }
}

fn is_terminal() -> bool {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
    *IS_TERMINAL
}

/// Writes to stdout. If the reader has left, as `head` does, the command ends with exit code 0.
pub fn print(text: &[u8]) -> CommandResult {
    let escaped = is_terminal().then(|| escape(text, &['\n', '\t']));
    let text = escaped.as_ref().map_or(text, String::as_bytes);

    let mut out = io::stdout();
    out.write_all(text).and_then(|()| out.flush()).map_err(|error| match error.kind() {
        ErrorKind::BrokenPipe => CommandError::silent(0),
        _ => failed(format!("cannot write to standard output: {error}")),
    })
}
