//! Support for running `dev` as the main process of a container.
//!
//! The image's health check and `docker exec` run client commands in the same container. Those
//! commands inherit the container's environment variables but not `dev`'s arguments, and still have
//! to find the port on which `dev` listens.

use std::{env, fs};

/// The port of `dev`, unless `CLIENT_PORT` is set. Sidecars in pods use it too.
pub const DEV_PORT: &str = "4747";

/// The names by which other containers reach this one. With this variable the default command is
/// `dev`, open to the network. It is no argument, since GitHub Actions pass none to a service.
///
/// The names are added to `ALLOWED_HOSTS`, `CLIENT_BIND` defaults to all addresses, and
/// `CLIENT_INSECURE` to `true`. A browser's cross-origin requests are still refused.
pub const DEV_HOST: &str = "GOSSIP_SIDECAR_DEV_HOST";

pub fn dev_host() -> Option<String> {
    let names = env::var_os(DEV_HOST).filter(|names| !names.is_empty())?;
    Some(names.to_string_lossy().into_owned())
}

/// Whether this process runs in a container whose program is `dev`.
pub fn is_in_dev_container() -> bool {
    // Process 1 is the program, or an init that has the program's arguments among its own.
    let arguments = fs::read("/proc/1/cmdline").unwrap_or_default();
    dev_host().is_some() || String::from_utf8_lossy(&arguments).contains("/gossip-sidecar\0dev\0")
}
