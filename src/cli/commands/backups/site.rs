//! The file `.site`, which has a name for the volume, so that the sites of a fleet can upload their
//! backups into one bucket: `NODE.NAMESPACE.GROUP.RANDOM`.

use super::folder::{Folder, unwritable};
use crate::cli::command_line::CommandLine;
use crate::cli::commands::atomic_file::AtomicFile;
use crate::cli::error::CommandResult;
use crate::cli::output::note;
use std::fs;
use std::io::{self, ErrorKind};

const FILE_NAME: &str = ".site";
const RANDOM_DIGITS: usize = 8;

/// Names the site unless it has a name of its own. Outside a pod, it does nothing.
pub fn name_site(folder: &Folder<'_>, line: &CommandLine) -> CommandResult {
    let [Some(node), Some(namespace), Some(group)] =
        ["MY_NODE_NAME", "MY_POD_NAMESPACE", "CLUSTER"].map(|name| line.setting(name))
    else {
        return Ok(());
    };

    let path = folder.path.join(FILE_NAME);
    let stored = match fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        read => read.map_err(|error| unwritable(&error))?,
    };

    let stored = stored.trim();
    let owner = format!(".{namespace}.{group}");
    if !stored.is_empty() && !is_of_another(stored, &owner) {
        return Ok(());
    }

    // The shops of a fleet often have the same names for everything.
    let name = format!("{node}{owner}.{:0RANDOM_DIGITS$x}", fastrand::u32(..));
    let write = || -> io::Result<()> {
        let mut file = AtomicFile::create_in(folder.path)?;
        file.write(format!("{name}\n").as_bytes())?;
        file.commit(&path)
    };
    write().map_err(|error| unwritable(&error))?;

    if !stored.is_empty() {
        note(&format!("the volume is a copy of that of {stored}, so its site is now {name}"));
    }
    Ok(())
}

/// Whether the name was made for another namespace or group, and has come along with a copy of the
/// volume. A name that somebody has written by hand does not tell.
fn is_of_another(name: &str, owner: &str) -> bool {
    let Some((place, random)) = name.rsplit_once('.') else { return false };

    let is_random = random.len() == RANDOM_DIGITS && u32::from_str_radix(random, 16).is_ok();
    is_random && !place.ends_with(owner)
}
