//! `du`: what fills the map, folder by folder.
//!
//! Keys arrive in order, so those of a folder come together, and one folder is counted at a time.
//! Only the largest are remembered: under `kubectl exec` a command shares the sidecar's memory.

use super::client::ApiClient;
use super::error::CommandResult;
use super::output::{print, printable};
use super::scan::{folder_of, scan};
use crate::api::encoding::Sink;
use crate::api::json;
use crate::daemon::cost_in_store;

const DEFAULT_SEPARATOR: &str = "/";

/// The folders beyond this number share one line.
const MAX_ROWS: usize = 1_000;

/// A longer name is cut. By default no key is as long.
const MAX_NAME_CHARS: usize = 1_024;

pub fn run(client: &ApiClient<'_>, prefix: &str) -> CommandResult {
    let line = client.command_line();
    let separator = line.option("separator").unwrap_or(DEFAULT_SEPARATOR);

    let report = measure(client, prefix, separator)?;
    let deleted = Deleted::ask(client)?;

    let text =
        if line.has("json") { report.json(&deleted) } else { report.table(prefix, &deleted) };
    print(text.as_bytes())
}

fn measure(client: &ApiClient<'_>, prefix: &str, separator: &str) -> CommandResult<Report> {
    let mut report = Report::default();
    let mut outside_folders = Usage::default();
    let mut folder = String::new();
    let mut in_folder = Usage::default();

    scan(client, prefix, &mut |_, line| {
        // Defaults do not count against `MAX_STORE_BYTES`.
        let Some(value) = line.value.filter(|_| !line.is_default) else { return Ok(()) };
        let usage = Usage { keys: 1, bytes: cost_in_store(&line.key, value, line.ttl.is_some()) };

        match folder_of(&line.key, prefix, separator) {
            None => outside_folders.add(usage),
            Some(same) if same == folder => in_folder.add(usage),
            Some(next) => {
                report.add(&folder, in_folder);
                next.clone_into(&mut folder);
                in_folder = usage;
            }
        }
        Ok(())
    })?;

    report.add(&folder, in_folder);
    report.add(prefix, outside_folders);
    Ok(report)
}

#[derive(Clone, Copy, Default)]
struct Usage {
    keys: u64,
    /// As `MAX_STORE_BYTES` counts them.
    bytes: u64,
}

impl Usage {
    fn add(&mut self, more: Self) {
        self.keys += more.keys;
        self.bytes += more.bytes;
    }

    fn json_members(self) -> String {
        format!("\"keys\":{},\"bytes\":{}", self.keys, self.bytes)
    }
}

/// The tombstones of the whole map. They cannot be listed, and so not be counted by folder.
struct Deleted {
    keys: u64,
    /// A sidecar before version 0.5 does not report them.
    bytes: Option<u64>,
}

impl Deleted {
    fn ask(client: &ApiClient<'_>) -> CommandResult<Self> {
        let stats = client.get("/stats")?.require_success()?;
        let number = |name| stats.stat(name)?.parse().ok();
        Ok(Self { keys: number("tombstones").unwrap_or(0), bytes: number("tombstoneBytes") })
    }

    fn bytes_or(&self, unknown: &str) -> String {
        self.bytes.map_or(unknown.to_owned(), |bytes| bytes.to_string())
    }
}

#[derive(Default)]
struct Report {
    /// The largest first. The keys that lie in no folder have a row under the name of the prefix.
    rows: Vec<Row>,
    /// The sum of the rows that were too small to be kept.
    others: Usage,
    total: Usage,
}

struct Row {
    folder: String,
    usage: Usage,
}

impl Report {
    fn add(&mut self, folder: &str, usage: Usage) {
        if usage.keys == 0 {
            return;
        }
        self.total.add(usage);

        let folder = match folder.char_indices().nth(MAX_NAME_CHARS) {
            Some((end, _)) => format!("{}…", &folder[..end]),
            None => folder.to_owned(),
        };
        let rank = self.rows.partition_point(|row| row.usage.bytes >= usage.bytes);
        self.rows.insert(rank, Row { folder, usage });

        if self.rows.len() > MAX_ROWS {
            self.others.add(self.rows.remove(MAX_ROWS).usage);
        }
    }

    fn table(&self, prefix: &str, deleted: &Deleted) -> String {
        let mut table = "      keys        bytes  folder\n".to_owned();
        let mut add_line = |keys: u64, bytes: String, label: &str| {
            writeln!(table, "{keys:>10} {bytes:>12}  {label}");
        };

        for Row { folder, usage } in &self.rows {
            let label = if folder == prefix { "(in no folder)" } else { &printable(folder) };
            add_line(usage.keys, usage.bytes.to_string(), label);
        }
        if self.others.keys > 0 {
            add_line(self.others.keys, self.others.bytes.to_string(), "(all smaller folders)");
        }
        add_line(self.total.keys, self.total.bytes.to_string(), "total");

        let label = "deleted keys that still take room, in the whole map";
        add_line(deleted.keys, deleted.bytes_or("?"), label);
        table
    }

    fn json(&self, deleted: &Deleted) -> String {
        let mut text = "{\"folders\":[".to_owned();
        let mut comma = "";
        for Row { folder, usage } in &self.rows {
            write!(text, "{comma}{{\"folder\":{},{}}}", json::quoted(folder), usage.json_members());
            comma = ",";
        }

        writeln!(
            text,
            "],\"others\":{{{}}},\"total\":{{{}}},\"deleted\":{{\"keys\":{},\"bytes\":{}}}}}",
            self.others.json_members(),
            self.total.json_members(),
            deleted.keys,
            deleted.bytes_or("null"),
        );
        text
    }
}
