//! The options of `import`. `--replicas` and `--wait` are the client's, which adds them to each write.

use crate::cli::command_line::CommandLine;
use crate::cli::commands::records::item::Item;
use crate::cli::commands::records::options::{Purpose, ReadOptions};
use crate::cli::error::CommandResult;

pub struct Options<'a> {
    pub input: ReadOptions<'a>,
    /// `--dry-run`.
    pub is_dry_run: bool,
    /// `--with-ttl`.
    revives_expiring_keys: bool,
}

impl<'a> Options<'a> {
    pub fn parse(line: &'a CommandLine) -> CommandResult<Self> {
        Ok(Self {
            input: ReadOptions::parse(line, Purpose::Import)?,
            is_dry_run: line.has("dry-run"),
            revives_expiring_keys: line.has("with-ttl"),
        })
    }

    /// Whether a write of the item could undo a logout, if its key has a tombstone.
    pub fn needs_living_key(&self, item: &Item) -> bool {
        item.has_fixed_end && !self.revives_expiring_keys
    }
}
