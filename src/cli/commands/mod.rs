//! The commands that read, write and watch the map of a running sidecar.

mod read;
mod write;
mod dry_run;
mod list;
mod watch;
mod mirror;

// What several of them share.
mod scan;
mod long_poll;
mod follow_key;
mod follow_prefix;
mod report;
#[cfg(feature = "processes")]
mod exec;

pub use self::list::{export, list_keys, list_values};
pub use self::mirror::mirror;
pub use self::read::{get, show};
pub use self::watch::{watch_key, watch_prefix};
pub use self::write::{delete, delete_prefix, put, put_from_stdin};
