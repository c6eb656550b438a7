//! A node's secrets: the keys that encrypt gossip, and the tokens that clients have to send.
//!
//! Both come from files that are reloaded, so they can be rotated without a restart.

mod file;
mod parse;
mod key;
mod primitives;

pub use file::SecretFile;
pub use key::{Key, KeyRing};
pub use parse::SecretKind;
pub use primitives::Primitives;

use crate::config::{Config, ConfigError, KeyMode};
use std::path::Path;

pub struct Secrets {
    /// `GOSSIP_KEY_FILE`, if it is set.
    pub keys: Option<SecretFile>,
    /// `API_TOKEN_FILE`, if it is set.
    pub tokens: Option<SecretFile>,
    /// `API_READ_TOKEN_FILE`, if it is set. Then `tokens` is set too.
    pub read_tokens: Option<SecretFile>,
    key_mode: KeyMode,
}

impl Secrets {
    /// Reads the files that the settings name.
    pub fn load(config: &Config) -> Result<Self, ConfigError> {
        config.check_token_files()?;

        Ok(Self {
            keys: load_if_set(SecretKind::Key, config.key_file.as_deref())?,
            tokens: load_if_set(SecretKind::Token, config.token_file.as_deref())?,
            read_tokens: load_if_set(SecretKind::ReadToken, config.read_token_file.as_deref())?,
            key_mode: config.key_mode,
        })
    }

    pub fn files(&self) -> impl Iterator<Item = &SecretFile> {
        self.keys.iter().chain(&self.tokens).chain(&self.read_tokens)
    }

    /// The current keys, in the order of the file.
    pub fn key_ring(&self) -> KeyRing {
        let Some(file) = &self.keys else { return Vec::new() };
        file.secrets().iter().filter_map(|line| Key::from_base64(line)).collect()
    }

    /// The key for outgoing connections, or `None` if they are plain.
    pub fn outgoing_key(&self) -> Option<Key> {
        match self.key_mode {
            KeyMode::Accept => None,
            KeyMode::Send | KeyMode::Require => self.key_ring().into_iter().next(),
        }
    }

    /// Whether plain connections from peers are refused.
    pub fn requires_encryption(&self) -> bool {
        self.keys.is_some() && self.key_mode == KeyMode::Require
    }

    /// The fingerprints of the current keys, in the order of the file.
    pub fn fingerprints(&self) -> Vec<String> {
        self.key_ring().iter().map(Key::fingerprint).collect()
    }
}

fn load_if_set(kind: SecretKind, path: Option<&Path>) -> Result<Option<SecretFile>, ConfigError> {
    path.map(|path| SecretFile::load(kind, path)).transpose()
}
