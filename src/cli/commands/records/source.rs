//! Opens the input, chooses its reader, and ends a command that has read it.

use super::item::BATCH_BYTES;
use super::options::{Purpose, ReadOptions};
use super::report::Report;
use super::shapes::InputFormat;
use super::writer::{BatchWriter, Destination};
use super::{json, snapshot};
use crate::cli::client::ApiClient;
use crate::cli::commands::input::{
    UntilEnd, note_if_terminal, report_and_discard_input, unreadable,
};
use crate::cli::error::{CommandError, CommandResult, failed, usage};
use crate::cli::output::note;
use crate::core::disk::{is_journal, is_snapshot};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::time::SystemTime;

const CUT_OFF: &str = "the input lacks the last line of its export, so unless you have removed \
                       that line, the export was cut off or has failed";

/// A file, or standard input.
pub struct Source<'a> {
    options: &'a ReadOptions<'a>,
    path: Option<String>,
    file: File,
    /// `None` unless this is a regular file.
    when_opened: Option<FileState>,
}

#[derive(Clone, Copy)]
struct FileState {
    /// A shell may have read the beginning of standard input already.
    offset: u64,
    length: u64,
    modified_at: SystemTime,
}

impl FileState {
    fn of(mut file: &File) -> Option<Self> {
        let metadata = file.metadata().ok().filter(|metadata| metadata.is_file())?;
        Some(Self {
            offset: file.stream_position().ok()?,
            length: metadata.len(),
            modified_at: metadata.modified().ok()?,
        })
    }

    fn has_same_content_as(self, other: Self) -> bool {
        self.length == other.length && self.modified_at == other.modified_at
    }
}

impl<'a> Source<'a> {
    pub fn open(options: &'a ReadOptions<'a>, path: Option<&str>) -> CommandResult<Self> {
        let command = match options.purpose {
            Purpose::Import => "import",
            Purpose::Restore => "restore",
        };

        let file: File = match path {
            Some(path) => File::open(path).map_err(|error| {
                let advice =
                    format!("under kubectl exec, pass a local file with -i and {command} <FILE");
                usage(format!("cannot open {path:?}: {error}; {advice}"))
            })?,
            None => {
                note_if_terminal(&format!("type {command} FILE"));
                io::stdin().as_fd().try_clone_to_owned().map_err(unreadable)?.into()
            }
        };
        let when_opened = FileState::of(&file);
        Ok(Self { options, path: path.map(str::to_owned), file, when_opened })
    }

    /// Hands all keys to the destination, also those before a mistake in the input.
    pub fn read(
        &self,
        client: Option<&ApiClient<'_>>,
        destination: &mut dyn Destination,
        report: &mut Report,
    ) -> CommandResult {
        let mut writer = BatchWriter::new(self.options, client, destination, report);
        let read = self.read_keys(&mut writer);
        writer.flush().and(read)
    }

    pub fn can_be_read_again(&self) -> bool {
        self.when_opened.is_some()
    }

    /// Hands the same items to another destination, apart from those that have expired since.
    pub fn read_again(
        &self,
        client: &ApiClient<'_>,
        destination: &mut dyn Destination,
    ) -> CommandResult {
        let start = self.require_unchanged()?.offset;
        (&self.file).seek(SeekFrom::Start(start)).map_err(unreadable)?;

        self.read(Some(client), destination, &mut Report::silent())?;
        self.require_unchanged().map(drop)
    }

    /// Returns the state in which the file was opened.
    fn require_unchanged(&self) -> CommandResult<FileState> {
        match (self.when_opened, FileState::of(&self.file)) {
            (Some(then), Some(now)) if then.has_same_content_as(now) => Ok(then),
            _ => Err(failed("the input has changed while it was read")),
        }
    }

    fn read_keys(&self, writer: &mut BatchWriter<'_>) -> CommandResult {
        let mut input = BufReader::with_capacity(BATCH_BYTES, UntilEnd::new(&self.file));
        let beginning = input.fill_buf().map_err(unreadable)?;

        if is_snapshot(beginning) || is_journal(beginning) {
            snapshot::read(&mut input, writer)
        } else {
            json::read(&mut input, writer)
        }
    }

    /// Ends the command before the end of its input. `summary` says what it has done until then.
    pub fn abort(&self, error: CommandError, summary: &str) -> CommandError {
        let CommandError { cause, message } = error;
        let message = format!("{}; {summary}", message.unwrap_or_default());
        match &self.path {
            Some(path) => CommandError { cause, message: Some(format!("{path:?}: {message}")) },
            None => report_and_discard_input(CommandError { cause, message: Some(message) }),
        }
    }

    /// Ends the command with its summary. It has failed if there was no key, any did not fit, or a
    /// backup was cut off.
    pub fn conclude(&self, report: &Report, mut summary: String) -> CommandResult {
        let is_cut_off = report.open_exports > 0;
        if !report.has_keys {
            let cut_off = if is_cut_off { format!("; {CUT_OFF}") } else { String::new() };
            return Err(failed(format!(
                "{summary}: {}{cut_off}",
                self.explain_lack_of_keys(report)
            )));
        }

        // etcd leaves out an empty value, so only the whole input tells that from a missing one.
        if self.options.format == InputFormat::Etcd && !report.has_content {
            summary +=
                "; warning: all values are empty; get them without --keys-only, and import again";
        }
        if is_cut_off {
            summary += &format!("; {CUT_OFF}");
        }

        // `import` is for chosen lines too, and nothing tells the first lines of a file from a cut.
        let needs_whole_export = self.options.purpose == Purpose::Restore;
        if report.rejected > 0 || (is_cut_off && needs_whole_export) {
            return Err(failed(summary));
        }

        note(&summary);
        Ok(())
    }

    fn explain_lack_of_keys(&self, report: &Report) -> String {
        match (self.options.selected_prefix.filter(|_| report.has_other_keys), &self.path) {
            (Some(prefix), _) => {
                let hint = if prefix.ends_with('*') { ", and * is no wildcard" } else { "" };
                format!("no key of the input starts with {prefix:?}{hint}")
            }
            (None, Some(_)) => "the file has no keys".to_owned(),
            (None, None) => {
                "standard input is empty (kubectl exec needs -i), or has no keys".to_owned()
            }
        }
    }
}
