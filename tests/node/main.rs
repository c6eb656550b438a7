//! The real binary, in processes that communicate over loopback.

#[path = "../harness/mod.rs"]
mod harness;
mod support;
mod http;
mod api;
mod hostile_clients;
mod cluster;
mod snapshots;
mod wire;
mod resolver;
mod peer_port;
mod encrypted;
mod command_line;
