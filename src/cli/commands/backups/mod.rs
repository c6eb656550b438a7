//! The folder in which `backup` keeps numbered exports, and from which `restore` takes the right one.
//! docs/internals/COMMANDS.md describes its files.
//!
//! [`catalog`] makes every decision, from the names in the folder. The other modules read those
//! names, and carry the decisions out.

pub mod name;
pub mod catalog;
pub mod folder;
pub mod site;
pub mod saving;
