//! The settings: their names and defaults, how they are parsed, and which mistakes are reported.

mod settings;
mod parsed;
mod text;
mod namespaces;
mod warnings;

pub use parsed::{Config, MAX_HTTP_THREADS};
pub use settings::{SETTINGS, flag};
pub use text::{ConfigError, Host, KeyMode, parse_dns_name};
pub use warnings::warnings;

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commit that this program was built from, if the build recorded one.
pub const COMMIT: &str = match option_env!("GOSSIP_SIDECAR_COMMIT") {
    Some(commit) if !commit.is_empty() => commit,
    _ => "unknown",
};
