//! `list`, and `get --prefix`: print the keys with a prefix, and fail if there are none.
//!
//! With `--separator`, the sidecar lists the *names* of one level: keys, and folders that stand for
//! all keys in them. It does so only without values, so those are then read key by key, in batches.

use super::scan::{JsonLine, VisitLine, first_key_target, has_keys, scan, visit_lines, visit_page};
use crate::api::decoding::decode_path;
use crate::api::json_input::Json;
use crate::api::listing::folder_of;
use crate::api::request::MAX_KEYS_TARGET_BYTES;
use crate::cli::client::{ApiClient, json_target, with_parameter};
use crate::cli::error::{CommandResult, failed, succeed_if};
use crate::cli::output::{format_pair, print, print_pair, stdout_is_terminal};
use crate::text::json;
use std::borrow::Cow;
use std::collections::HashMap;

pub fn list_keys(client: &ApiClient<'_>, prefix: &str) -> CommandResult {
    let line = client.command_line();
    scan_names(client, prefix, &mut |page| {
        if line.has("null") {
            print_nul_terminated(page)
        } else if stdout_is_terminal() && !line.has("encoded") {
            page.lines().try_for_each(|name| print_pair(&decode_keys(name)?, None))
        } else {
            print(page.as_bytes())
        }
    })
}

pub fn list_values(client: &ApiClient<'_>, prefix: &str) -> CommandResult {
    let format = if client.command_line().has("json") { Format::Json } else { Format::Pairs };
    if let Some(separator) = client.command_line().option("separator") {
        return Level { client, prefix, separator, format }.print();
    }

    let mut has_printed = false;
    scan(client, prefix, &mut |text, line| {
        has_printed = true;
        print(&format.key(text, &line))
    })?;
    succeed_if(has_printed)
}

/// Visits each page of names, which has a percent-encoded one per line. Fails if there are none.
fn scan_names(
    client: &ApiClient<'_>,
    prefix: &str,
    visit: &mut dyn FnMut(&str) -> CommandResult,
) -> CommandResult {
    let mut first_page = with_parameter("/keys", "prefix", prefix);
    if let Some(separator) = client.command_line().option("separator") {
        first_page = with_parameter(&first_page, "separator", separator);
    }

    let mut response = client.get(&first_page)?.require_success()?;
    succeed_if(!response.body.is_empty())?;

    loop {
        let page = String::from_utf8_lossy(&response.body);
        visit(&page)?;

        let next_page = match page.lines().last() {
            Some(last_name) if response.has_more => format!("{first_page}&after={last_name}"),
            _ => return Ok(()),
        };
        response = client.get(&next_page)?.require_success()?;
    }
}

/// Prints a page of keys decoded, each followed by a NUL byte.
fn print_nul_terminated(page: &str) -> CommandResult {
    if page.contains("%00") {
        return Err(failed("a key contains a NUL byte: use ls without -0, and --encoded"));
    }

    let terminated = page.replace('\n', "\0");
    print(decode_keys(&terminated)?.as_bytes())
}

fn decode_keys(encoded: &str) -> CommandResult<Cow<'_, str>> {
    decode_path(encoded).map_err(|_| failed("not a list of keys"))
}

/// How the lines of a list with values look.
#[derive(Clone, Copy)]
enum Format {
    Pairs,
    Json,
}

impl Format {
    /// Takes the sidecar's line of JSON, as text and parsed.
    fn key(self, text: &str, line: &JsonLine) -> Vec<u8> {
        match self {
            Self::Pairs => format_pair(&line.key, line.value.as_deref()),
            Self::Json => text.into(),
        }
    }

    fn folder(self, name: &str) -> Vec<u8> {
        match self {
            Self::Pairs => format_pair(name, None),
            Self::Json => format!("{{\"folder\":{}}}\n", json::quoted(name)).into(),
        }
    }
}

/// The folders under a prefix, and the keys beside them with their values.
struct Level<'a> {
    client: &'a ApiClient<'a>,
    prefix: &'a str,
    separator: &'a str,
    format: Format,
}

/// The output for each key that is present.
type KeyLines = HashMap<String, Vec<u8>>;

impl Level<'_> {
    fn print(&self) -> CommandResult {
        // A starting sidecar refuses this, while it would list the names that have arrived so far.
        succeed_if(has_keys(self.client, self.prefix)?)?;

        scan_names(self.client, self.prefix, &mut |page| {
            let names: Vec<_> = page.lines().map(decode_keys).collect::<CommandResult<_>>()?;
            self.print_names(&names)
        })
    }

    /// Leaves out a key that has gone since it was listed.
    fn print_names(&self, names: &[Cow<'_, str>]) -> CommandResult {
        let is_folder = |name: &str| folder_of(name, self.prefix, self.separator).is_some();
        let keys: Vec<&str> =
            names.iter().map(|name| &**name).filter(|name| !is_folder(name)).collect();

        let Some(mut key_lines) = self.read_at_once(&keys)? else {
            let mut halves = names.chunks(names.len().div_ceil(2));
            return halves.try_for_each(|half| self.print_names(half));
        };

        let mut output = Vec::new();
        for name in names {
            if is_folder(name) {
                output.extend(self.format.folder(name));
            } else {
                output.extend(key_lines.remove(&**name).unwrap_or_default());
            }
        }
        print(&output)
    }

    /// `None` if there are several keys, and they do not fit into one request and its response.
    fn read_at_once(&self, keys: &[&str]) -> CommandResult<Option<KeyLines>> {
        let mut key_lines = KeyLines::new();
        let keep: VisitLine<'_> = &mut |text, line| {
            let output = self.format.key(text, &line);
            key_lines.insert(line.key, output);
            Ok(())
        };

        let target = json_target(keys);
        if keys.len() > 1 && target.len() > MAX_KEYS_TARGET_BYTES {
            return Ok(None);
        }
        if keys.is_empty() {
            return Ok(Some(key_lines));
        }

        let response = self.client.get(&target)?;
        match (response.status, keys) {
            (404, _) => {}
            // A page takes a value of any size, and a key is the first with itself as the prefix.
            (413, [key]) => drop(visit_page(self.client, &first_key_target(key), keep)?),
            (413, _) => return Ok(None),
            _ => {
                let object = response.require_success()?.body;
                let lines =
                    object_to_lines(&object).ok_or_else(|| failed("not a list of values"))?;
                visit_lines(lines.as_bytes(), keep)?;
            }
        }
        Ok(Some(key_lines))
    }
}

/// Turns `{"KEY":{"value":…},…}` into the lines `{"key":"KEY","value":…}` that a page has.
fn object_to_lines(body: &[u8]) -> Option<String> {
    let object = Json::parse(std::str::from_utf8(body).ok()?).ok()?;

    let mut lines = String::new();
    let visited: Result<(), ()> = object.for_each(|key, entry| {
        let members = entry.text().strip_prefix('{').ok_or(())?;
        lines.extend(["{\"key\":", key.ok_or(())?.text(), ",", members, "\n"]);
        Ok(())
    });
    visited.is_ok().then_some(lines)
}
