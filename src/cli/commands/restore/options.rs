//! The options of `restore`. Nothing else in this command looks at the command line.

use crate::cli::command_line::CommandLine;
use crate::cli::commands::records::options::{Purpose, ReadOptions};
use crate::cli::error::{CommandResult, usage};

#[derive(Clone)]
pub struct Options<'a> {
    pub input: ReadOptions<'a>,
    pub mode: Mode,
    pub lifetimes: Lifetimes,
    /// `--dry-run`.
    pub is_dry_run: bool,
    /// `--force`.
    pub is_forced: bool,
    /// `--backup`, or else the variable `BACKUP`: the number or the name of a folder's backup.
    pub backup: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Adds the keys that the map lacks, and undoes nothing that has happened since the loss.
    Backfill,
    /// `--overwrite`: also writes the keys that have other values or were deleted.
    Undo,
}

/// Which keys are taken, by whether they expire.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lifetimes {
    Lasting,
    /// `--with-ttl`.
    Any,
    Expiring,
}

impl<'a> Options<'a> {
    pub fn parse(line: &'a CommandLine, is_from_folder: bool) -> CommandResult<Self> {
        let input = ReadOptions::parse(line, Purpose::Restore)?;
        let mode = parse_mode(line, input.selected_prefix)?;
        if line.has("backup") && !is_from_folder {
            return Err(usage(
                "--backup chooses among the files of a folder: write restore FOLDER",
            ));
        }

        Ok(Self {
            input,
            mode,
            lifetimes: if line.has("with-ttl") { Lifetimes::Any } else { Lifetimes::Lasting },
            is_dry_run: line.has("dry-run"),
            is_forced: line.has("force"),
            backup: line.option_or_variable("backup").filter(|wanted| !wanted.is_empty()),
        })
    }

    /// Those of a plain dry run, for another command that looks at a backup.
    pub fn for_look_at_file(line: &'a CommandLine) -> CommandResult<Self> {
        Ok(Self { is_dry_run: true, ..Self::parse(line, false)? })
    }

    /// After any other run, the backup still has keys that nobody has decided about.
    pub fn restores_whole_backup(&self) -> bool {
        !self.is_dry_run && self.input.selected_prefix.is_none()
    }
}

fn parse_mode(line: &CommandLine, prefix: Option<&str>) -> CommandResult<Mode> {
    let mistake = match (line.has("overwrite"), line.has("all"), prefix) {
        (_, true, Some(_)) => "--all cannot be used with --prefix",
        (false, true, None) => "--all needs --overwrite",
        (true, false, None | Some("")) => {
            "--overwrite undoes every change since the backup: limit it with --prefix PREFIX, or \
             confirm with --all"
        }
        (true, ..) => return Ok(Mode::Undo),
        (false, ..) => return Ok(Mode::Backfill),
    };
    Err(usage(mistake))
}
