//! `restore`: adds the keys of a backup that the map lacks, and undoes nothing that has happened
//! since the map was lost. With `--overwrite` it undoes a mistake instead.
//!
//! A restore takes these steps, which are also the order of the modules:
//!
//! 1. [`options`] parses the command line.
//! 2. [`plan`] reads the whole input, and finds the keys to write.
//! 3. [`apply`] writes them, unless this is a dry run.
//!
//! [`mod@file`] takes those steps for one input. For a folder, [`choice`] first names the backup, and
//! [`folder`] settles it afterwards.

mod options;
mod memory;
mod stack;
mod writes;
mod differences;
mod plan;
mod apply;
mod file;
mod choice;
mod folder;

pub use self::plan::has_keys_that_the_map_lacks;

use self::file::Restore;
use self::options::Options;
use crate::cli::client::ApiClient;
use crate::cli::command_line::CommandLine;
use crate::cli::error::CommandResult;
use std::path::Path;

/// Reads the folder or the file at `path`, or else standard input.
pub fn run(line: &CommandLine, path: Option<&str>) -> CommandResult {
    let folder = path.map(Path::new).filter(|path| path.is_dir());
    let options = Options::parse(line, folder.is_some())?;
    let client = ApiClient::new(line)?;

    match folder {
        Some(folder) => folder::restore(&client, &options, folder),
        None => {
            let restore = Restore::plan(&client, &options, path)?;
            restore.carry_out("restore for the same file with").map(drop)
        }
    }
}
