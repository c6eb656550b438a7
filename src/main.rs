//! The entry point. Everything else is in the library, starting with `cli/mod.rs`.

#![forbid(unsafe_code)]

use std::process::ExitCode;

fn main() -> ExitCode {
    gossip_sidecar::run()
}
