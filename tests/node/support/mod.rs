//! Runs the real binary: nodes as child processes, and HTTP clients.
//!
//! This builds on `tests/harness`, and turns each of its errors into a panic that fails the test.
//! Each node has an address of its own in 127.0.0.0/8, so that all nodes of a cluster use the same
//! ports, as pods do. Nothing here waits for a fixed time: conditions are polled under a deadline.

mod node;
mod cluster;
mod client;
mod feed;
mod process;
mod addresses;
mod polling;
mod proxy;
mod checks;
mod scratch;
mod seed;

pub use crate::harness::http::{Response, find, request_bytes};
pub use crate::harness::process::clean_command;
pub use addresses::*;
pub use checks::*;
pub use client::*;
pub use cluster::*;
pub use feed::*;
pub use node::*;
pub use polling::*;
pub use process::*;
pub use proxy::*;
pub use scratch::*;
pub use seed::*;
