//! Finds settings that are valid one by one, but unsafe or unworkable together.

use super::error::ConfigError;
use super::parsed::Config;
use crate::sys::listeners::covers;
use std::net::SocketAddr;

impl Config {
    /// Rejects combinations of settings that are unsafe to serve with, or that cannot work.
    pub fn check(&self) -> Result<(), ConfigError> {
        self.check_key_mode()?;
        self.check_ports()?;
        self.check_exposure()
    }

    /// An address beyond loopback on which clients need no token, if there is one.
    pub fn exposed_address(&self) -> Option<SocketAddr> {
        if self.token_file.is_some() {
            return None;
        }

        self.client_addresses
            .iter()
            .copied()
            .find(|address| !address.ip().to_canonical().is_loopback())
    }

    /// Rejects files of tokens that would leave the map open to all, or closed to every writer.
    pub fn check_token_files(&self) -> Result<(), ConfigError> {
        let Some(read_token_file) = &self.read_token_file else { return Ok(()) };

        let mistake = match &self.token_file {
            None => "API_READ_TOKEN_FILE without API_TOKEN_FILE: writing would need no token",
            Some(file) if file == read_token_file => {
                "API_READ_TOKEN_FILE and API_TOKEN_FILE are the same file: no token could write"
            }
            Some(_) => return Ok(()),
        };
        Err(ConfigError::new(format!(
            "{mistake}; set API_TOKEN_FILE to another file, with a token for the writers"
        )))
    }

    fn check_key_mode(&self) -> Result<(), ConfigError> {
        if self.is_key_mode_set && self.key_file.is_none() {
            let mode = self.key_mode.name();
            return Err(ConfigError::new(format!(
                "GOSSIP_KEY_MODE={mode} without GOSSIP_KEY_FILE: nothing would be encrypted; \
                 set GOSSIP_KEY_FILE to a file with a key, as `gossip-sidecar keygen` prints it"
            )));
        }
        Ok(())
    }

    /// Without this check, a clash between our own listeners would be blamed on another process.
    fn check_ports(&self) -> Result<(), ConfigError> {
        let client = Listeners { setting: "CLIENT_PORT", addresses: &self.client_addresses };
        let peer = Listeners { setting: "PEER_PORT", addresses: &self.peer_bind_addresses };
        let metrics = Listeners { setting: "METRICS_BIND", addresses: &self.metrics_addresses };

        check_disjoint(&client, &peer)?;
        check_disjoint(&client, &metrics)?;
        check_disjoint(&peer, &metrics)
    }

    fn check_exposure(&self) -> Result<(), ConfigError> {
        match self.exposed_address() {
            Some(address) if !self.client_insecure => Err(ConfigError::new(format!(
                "CLIENT_BIND has {address}, which is not loopback: \
                 whoever reaches it could read and write the map; \
                 set API_TOKEN_FILE to a file with a token, \
                 or CLIENT_INSECURE=true if the network is trusted"
            ))),
            _ => Ok(()),
        }
    }
}

/// The addresses to listen on for one purpose, and the setting that chooses their port.
struct Listeners<'a> {
    setting: &'static str,
    addresses: &'a [SocketAddr],
}

fn check_disjoint(first: &Listeners<'_>, second: &Listeners<'_>) -> Result<(), ConfigError> {
    for &address in first.addresses {
        if let Some(other) = second.addresses.iter().find(|&&other| overlap(address, other)) {
            return Err(ConfigError::new(format!(
                "{} and {} both have port {}, on addresses that overlap ({address} and {other}): \
                 choose different ones, \
                 such as CLIENT_PORT=80, PEER_PORT=46747 and METRICS_BIND=0.0.0.0:9464",
                first.setting,
                second.setting,
                address.port()
            )));
        }
    }
    Ok(())
}

/// Whether listeners on these two addresses would conflict.
fn overlap(first: SocketAddr, second: SocketAddr) -> bool {
    let first = SocketAddr::new(first.ip().to_canonical(), first.port());
    let second = SocketAddr::new(second.ip().to_canonical(), second.port());
    first == second || covers(first, second) || covers(second, first)
}
