//! `import`: reads JSON or a snapshot from a file or standard input, and writes its keys to the
//! map.

// Reading the input.
mod snapshot;
mod json;
mod splitter;
mod shapes;
mod wrappers;

// Writing the keys, and telling the user.
mod census;
mod writer;

use self::shapes::InputFormat;
use self::writer::{BATCH_BYTES, BatchWriter, Tally};
use super::input::{UntilEnd, note_if_terminal, report_and_discard_input, unreadable};
use crate::cli::client::ApiClient;
use crate::cli::command_line::CommandLine;
use crate::cli::error::{CommandError, CommandResult, failed, usage};
use crate::cli::output::note;
use crate::core::disk::{BadJournal, is_journal, is_snapshot};
use crate::text::encoding::format_key_count;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::os::fd::AsFd;

/// Reads the file at `path`, or else standard input.
pub fn run(line: &CommandLine, path: Option<&str>) -> CommandResult {
    let client = if line.has("dry-run") { None } else { Some(ApiClient::new(line)?) };
    let input = open(path)?;

    let mut writer = BatchWriter::new(line, client.as_ref())?;
    let read = read_input(input, line, &mut writer);
    // The keys before a mistake in the input are still written.
    let flushed = writer.flush();

    let tally = writer.finish();
    let mut summary = summarize(tally);
    if let Err(CommandError { cause, message }) = flushed.and(read) {
        let message = format!("{}; {summary}", message.unwrap_or_default());
        return Err(match path {
            Some(path) => CommandError { cause, message: Some(format!("{path:?}: {message}")) },
            None => report_and_discard_input(CommandError { cause, message: Some(message) }),
        });
    }

    let lacks_expected_keys = tally.is_empty() && line.has("expect-keys");
    if tally.is_empty() {
        summary += match path {
            Some(_) => ": the file has no keys",
            None => ": standard input is empty (kubectl exec needs -i), or has no keys",
        };
    }
    // etcd leaves out an empty value, so only the whole input tells that from a missing one.
    if line.option("from") == Some("etcd") && tally.written > 0 && !tally.has_content {
        summary +=
            "; warning: all values are empty; get them without --keys-only, and import again";
    }
    if tally.rejected > 0 || lacks_expected_keys {
        return Err(failed(summary));
    }

    note(&summary);
    Ok(())
}

fn open(path: Option<&str>) -> CommandResult<File> {
    let Some(path) = path else {
        note_if_terminal("type import FILE");
        return io::stdin().as_fd().try_clone_to_owned().map(File::from).map_err(unreadable);
    };

    File::open(path).map_err(|error| {
        let advice = "under kubectl exec, pass a local file with -i and import <FILE";
        usage(format!("cannot open {path:?}: {error}; {advice}"))
    })
}

fn read_input(input: File, line: &CommandLine, writer: &mut BatchWriter<'_>) -> CommandResult {
    let format = format_option(line)?;

    let mut input = BufReader::with_capacity(BATCH_BYTES, UntilEnd::new(input));
    let beginning = input.fill_buf().map_err(unreadable)?;
    if is_snapshot(beginning) || is_journal(beginning) {
        let is_salvaging = line.has("salvage");
        let bad_journal = if is_salvaging { BadJournal::Salvage } else { BadJournal::Refuse };
        snapshot::import(&mut input, bad_journal, writer)
    } else {
        json::import(&mut input, format, writer)
    }
}

fn format_option(line: &CommandLine) -> CommandResult<InputFormat> {
    match line.option("from") {
        None => Ok(InputFormat::Unspecified),
        Some("object") => Ok(InputFormat::Object),
        Some("consul") => Ok(InputFormat::Consul),
        Some("etcd") => Ok(InputFormat::Etcd),
        Some(_) => Err(usage("--from is invalid: expected consul, etcd or object")),
    }
}

fn summarize(tally: Tally) -> String {
    let keys = format_key_count(tally.written);
    let mut summary = match tally.dry_run_bytes {
        Some(bytes) => format!("would import {keys}, taking {bytes} bytes of MAX_STORE_BYTES"),
        None => format!("imported {keys}"),
    };
    if tally.same_defaults > 0 {
        let skipped = format_key_count(tally.same_defaults);
        summary += &format!("; skipped {skipped} with the same default on this sidecar");
    }
    if tally.former_defaults > 0 {
        let former = format_key_count(tally.former_defaults);
        summary += &format!("; {former} had only a default, which export --no-defaults leaves out");
    }
    if tally.rejected > 0 {
        summary += &format!("; {} did not fit", format_key_count(tally.rejected));
    }
    summary
}
