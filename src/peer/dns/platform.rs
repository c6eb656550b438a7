//! What a look-up needs from the machine that it runs on.

use std::fs::File;
use std::io::{self, Read};
use std::net::{SocketAddr, ToSocketAddrs};

const DNS_PORT: u16 = 53;

/// The default methods use the real machine. Tests replace them.
pub trait Platform: Send + Sync {
    /// Asks the system's resolver; empty if that fails.
    fn resolve(&self, name: &str, port: u16) -> Vec<SocketAddr> {
        match (name, port).to_socket_addrs() {
            Ok(addresses) => addresses.collect(),
            Err(_) => Vec::new(),
        }
    }

    /// Opens a file; an empty one if that fails.
    fn open(&self, path: &str) -> Box<dyn Read> {
        match File::open(path) {
            Ok(file) => Box::new(file),
            Err(_) => Box::new(io::empty()),
        }
    }

    /// The port of the nameservers.
    fn dns_port(&self) -> u16 {
        DNS_PORT
    }
}

pub struct OperatingSystem;

impl Platform for OperatingSystem {}
