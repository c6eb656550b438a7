//! The options that say how an input is read.

use super::added_prefix::AddedPrefix;
use super::shapes::InputFormat;
use crate::cli::command_line::CommandLine;
use crate::cli::commands::write::FlagCheck;
use crate::cli::error::{CommandResult, usage};
use crate::core::disk::BadJournal;
use std::time::Duration;

/// What the input is taken for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Any keys that the user wants written.
    Import,
    /// A backup, of which every line may be the last copy.
    Restore,
}

#[derive(Clone)]
pub struct ReadOptions<'a> {
    pub purpose: Purpose,
    /// `--from`.
    pub format: InputFormat,
    /// `--salvage`.
    pub bad_journal: BadJournal,
    /// `--prefix`: other keys are passed over.
    pub selected_prefix: Option<&'a str>,
    /// `--add-prefix`.
    pub added_prefix: AddedPrefix<'a>,
    /// `--ttl`: no key lives longer.
    pub max_ttl: Option<Duration>,
    pub flag_check: FlagCheck,
}

impl<'a> ReadOptions<'a> {
    pub fn parse(line: &'a CommandLine, purpose: Purpose) -> CommandResult<Self> {
        let format = match line.option("from") {
            None => InputFormat::Unspecified,
            Some("object") => InputFormat::Object,
            Some("consul") => InputFormat::Consul,
            Some("etcd") => InputFormat::Etcd,
            Some(_) => return Err(usage("--from is invalid: expected consul, etcd or object")),
        };

        Ok(Self {
            purpose,
            format,
            bad_journal: if line.has("salvage") { BadJournal::Salvage } else { BadJournal::Refuse },
            selected_prefix: line.option("prefix"),
            added_prefix: AddedPrefix(line.option("add-prefix").unwrap_or_default()),
            max_ttl: line.duration("ttl")?,
            flag_check: FlagCheck::new(line),
        })
    }
}
