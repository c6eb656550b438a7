//! A node's secrets: the keys that encrypt gossip, and the tokens that clients have to send.
//!
//! Both come from files that are reloaded, so they can be rotated without a restart.

mod parse;
mod key;

pub use key::{Key, Primitives, token_fingerprint};
pub use parse::SecretKind;

use crate::api::Response;
use crate::api::access::{Credential, Rights};
use crate::config::{Config, ConfigError, KeyMode};
use crate::sys::limiter::Limiter;
use crate::sys::sync::lock;
use key::KeyRing;
use parse::{MIN_TOKEN_BYTES, read_secrets};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

const WARNINGS_A_MINUTE: u32 = 1;

pub struct Secrets {
    keys: Option<SecretFile>,
    tokens: Option<SecretFile>,
    read_tokens: Option<SecretFile>,
    key_mode: KeyMode,
}

impl Secrets {
    /// Reads the files that the settings name.
    pub fn load(config: &Config) -> Result<Self, ConfigError> {
        let load_if_set =
            |kind, path: Option<&Path>| path.map(|path| SecretFile::load(kind, path)).transpose();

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

    /// `API_TOKEN_FILE`, if it is set.
    pub fn tokens(&self) -> Option<&SecretFile> {
        self.tokens.as_ref()
    }

    /// What a client may do with its token, by the files as they are now.
    pub fn rights_of(&self, credential: &Credential) -> Result<Rights, Response> {
        let [tokens, read_tokens] =
            [&self.tokens, &self.read_tokens].map(|file| file.as_ref().map(SecretFile::secrets));
        let [tokens, read_tokens] =
            [&tokens, &read_tokens].map(|lines| lines.as_deref().map_or(&[][..], Vec::as_slice));
        credential.rights(tokens, read_tokens)
    }

    /// Whether `GOSSIP_KEY_FILE` is set.
    pub fn has_keys(&self) -> bool {
        self.keys.is_some()
    }

    /// The current keys, in the order of the file.
    pub fn key_ring(&self) -> KeyRing {
        self.keys.as_ref().map(SecretFile::key_ring).unwrap_or_default()
    }

    /// The key for outgoing connections, or `None` if they are plain.
    pub fn outgoing_key(&self) -> Option<Key> {
        match self.key_mode {
            KeyMode::Accept => None,
            KeyMode::Send | KeyMode::Require => self.key_ring().first().cloned(),
        }
    }

    /// Whether plain connections from peers are refused.
    pub fn requires_encryption(&self) -> bool {
        self.has_keys() && self.key_mode == KeyMode::Require
    }

    /// The fingerprints of the current keys, in the order of the file.
    pub fn fingerprints(&self) -> Vec<String> {
        self.key_ring().iter().map(Key::fingerprint).collect()
    }
}

/// A file with one secret per line. This node uses the first secret, and accepts all of them.
pub struct SecretFile {
    kind: SecretKind,
    path: PathBuf,
    loaded: Mutex<Loaded>,
    /// Whether the last reload failed.
    is_invalid: AtomicBool,
    warnings: Limiter,
}

/// The last valid content of a file.
#[derive(Default)]
struct Loaded {
    /// Never empty once loaded.
    secrets: Arc<Vec<String>>,
    /// The secrets of a key file, decoded in advance, since each push is checked against them.
    keys: KeyRing,
}

impl SecretFile {
    pub fn load(kind: SecretKind, path: &Path) -> Result<Self, ConfigError> {
        let file = Self {
            kind,
            path: path.to_owned(),
            loaded: Mutex::default(),
            is_invalid: AtomicBool::new(false),
            warnings: Limiter::new(WARNINGS_A_MINUTE),
        };

        file.try_reload().map_err(|reason| file.describe(&reason))?;
        Ok(file)
    }

    /// The name of the setting that points to this file.
    pub fn setting(&self) -> &'static str {
        self.kind.setting()
    }

    pub fn is_invalid(&self) -> bool {
        self.is_invalid.load(Relaxed)
    }

    /// The secrets, in the order of the file.
    pub fn secrets(&self) -> Arc<Vec<String>> {
        lock(&self.loaded).secrets.clone()
    }

    fn key_ring(&self) -> KeyRing {
        lock(&self.loaded).keys.clone()
    }

    /// Reads the file again. Returns whether the secrets have changed. An invalid file is reported,
    /// and leaves them as they were.
    pub fn reload(&self) -> bool {
        let result = self.try_reload();
        self.is_invalid.store(result.is_err(), Relaxed);

        match result {
            Ok(has_changed) => {
                if has_changed {
                    log::info!("{} has changed and was reloaded", self.setting());
                }
                has_changed
            }
            Err(reason) => {
                let problem = self.describe(&reason);
                self.warnings.warn(format_args!("{problem}; what it said before is still used"));
                false
            }
        }
    }

    /// Returns whether the secrets have changed.
    fn try_reload(&self) -> Result<bool, String> {
        let contents = read_secrets(self.kind, &self.path)?;
        if contents.secrets == *self.secrets() {
            return Ok(false);
        }

        let setting = self.setting();
        for warning in contents.warnings {
            log::warn!("{setting}: {warning}; the whole line counts as one token");
        }

        let keys = match self.kind {
            SecretKind::Key => {
                contents.secrets.iter().filter_map(|line| Key::from_base64(line)).collect()
            }
            SecretKind::Token | SecretKind::ReadToken => KeyRing::default(),
        };
        *lock(&self.loaded) = Loaded { secrets: Arc::new(contents.secrets), keys };
        Ok(true)
    }

    /// The message for the user. It quotes the setting's value only if that is clearly a path:
    /// somebody who fills the variable from a `secretKeyRef` has put the secret itself there.
    fn describe(&self, reason: &str) -> String {
        let setting = self.setting();
        let path = &self.path;
        if is_clearly_a_path(path) {
            return format!("{setting}={path:?} is invalid: {reason}");
        }

        format!(
            "{setting} is invalid: {reason}; expected the path of a file, not the secret itself \
             (the value is hidden in case it is one)"
        )
    }
}

fn is_clearly_a_path(path: &Path) -> bool {
    let is_too_short_for_a_secret = path.as_os_str().len() < MIN_TOKEN_BYTES;
    if path.is_absolute() && is_too_short_for_a_secret {
        return true;
    }

    // Otherwise the file or one of its folders has to exist. The root, which has no file name, does
    // not count, since a key in base64 may begin with a slash.
    path.ancestors().any(|ancestor| ancestor.file_name().is_some() && ancestor.exists())
}
