//! `backup FOLDER` and `restore FOLDER`: keep numbered exports in a folder, and take the right ones
//! from it. docs/internals/COMMANDS.md describes the folder's files.
//!
//! [`catalog`] makes every decision, from the names in the folder. The other modules read those
//! names, and carry the decisions out.

mod name;
mod catalog;
mod folder;
mod site;
mod saving;

// The commands.
mod backup;
mod restore;

pub use backup::back_up;
pub use restore::restore;
