//! The life cycle of the process: start, serve, shut down gracefully (drain), exit.
//!
//! The commands in `cli/` talk to a sidecar over HTTP, so they may not import `node/`, `peer/` or
//! `http/`. This module offers them the few things that they need from there.

mod start;
mod reload;
mod drain;

use crate::config::Config;
use crate::node::{Key, MapSize, SecretFile, SecretKind};
use crate::sys::signals::Signals;
use start::Running;
use std::io;
use std::path::Path;

pub use crate::node::Secrets;
pub use crate::peer::dns::{look_up_once, real_name};

/// Serves until a signal asks the process to exit. `on_ready` is called once the node is ready,
/// with the ports that it has got.
pub fn serve(config: Config, secrets: Secrets, on_ready: &dyn Fn(&Config)) -> io::Result<()> {
    // This comes first, because as PID 1 a process ignores signals for which it has no handler.
    let signals = Signals::new()
        .map_err(|error| io::Error::other(format!("cannot handle signals: {error}")))?;
    let Some(Running { node, snapshots }) = start::start(config, secrets, &signals)? else {
        return Ok(());
    };

    let mut was_ready = false;
    let signal = loop {
        if !was_ready && node.not_ready_reason().is_none() {
            was_ready = true;
            on_ready(&node.config);
        }
        if let Some(signal) = start::wait_a_heartbeat(&node, snapshots.as_deref(), &signals) {
            break signal;
        }
    };

    if !node.config.is_solitary {
        log::info!("{}: draining, the last writes are being pushed to peers", signal.name);
    }
    drain::drain(&node, snapshots.as_deref(), &signals);

    if let Some(path) = &node.config.client_socket {
        let _ = std::fs::remove_file(path);
    }
    Ok(())
}

/// The memory that a container with these settings needs, as a table.
pub fn sizing(config: &Config) -> String {
    MapSize::of(config).table()
}

/// The token that the command line sends: the first of `API_TOKEN_FILE` or, if that is unset, of
/// `API_READ_TOKEN_FILE`.
pub fn client_token(setting: &dyn Fn(&str) -> Option<String>) -> Result<Option<String>, String> {
    for kind in [SecretKind::Token, SecretKind::ReadToken] {
        if let Some(file) = setting(kind.setting()).filter(|file| !file.is_empty()) {
            let tokens = SecretFile::load(kind, Path::new(&file))?;
            return Ok(Some(tokens.secrets()[0].clone()));
        }
    }
    Ok(None)
}

/// A fresh gossip key, as a line of a key file.
pub fn fresh_key() -> io::Result<String> {
    let failure = || io::Error::other("the system's random number generator has failed");
    Ok(Key::generate().ok_or_else(failure)?.to_base64() + "\n")
}
