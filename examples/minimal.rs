//! Builds `gossip-sidecar-minimal` under its earlier name: `cargo build --example minimal`.

#[path = "../src/bin/gossip-sidecar-minimal.rs"]
mod program;

fn main() {
    program::main();
}
