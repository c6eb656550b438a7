//! The entry point. Everything else is in the library, starting with `cli/mod.rs`.

#![forbid(unsafe_code)]

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    gossip_sidecar::run()
}

#[cfg(not(target_os = "linux"))]
fn main() {
    compile_error!("gossip-sidecar builds only on Linux: run it with Docker, as the README shows");
}
