//! The folder in which `backup` keeps numbered exports, and from which `restore` takes the right one.
//! docs/internals/COMMANDS.md describes its files.
//!
//! [`inventory`] sorts the folder's files, and [`catalog`] makes every decision about them. The
//! modules after those read the disk, and carry the decisions out.

pub mod name;
pub mod label;
pub mod inventory;
pub mod catalog;
pub mod folder;
pub mod site;
pub mod account;
pub mod saving;
