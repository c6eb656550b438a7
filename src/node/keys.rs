//! The gossip keys: what `GOSSIP_KEY_FILE` says.

use crate::api::encoding::base64;
use crate::config::KeyMode;
use crate::node::secret_file::SecretFile;
use snow::params::{CipherChoice, DHChoice, HashChoice};
use snow::resolvers::{CryptoResolver, DefaultResolver};
use snow::types::{Cipher, Dh, Hash, Random};
use std::fmt;
use std::path::Path;

/// The length of a key.
pub const KEY_BYTES: usize = 32;

/// A key in base64, with its padding.
const KEY_CHARS: usize = 44;

/// The primitives that are used, and no others: what nobody can choose is not linked.
pub struct Primitives;

impl CryptoResolver for Primitives {
    fn resolve_rng(&self) -> Option<Box<dyn Random>> {
        DefaultResolver.resolve_rng()
    }

    fn resolve_dh(&self, _: &DHChoice) -> Option<Box<dyn Dh>> {
        DefaultResolver.resolve_dh(&DHChoice::Curve25519)
    }

    fn resolve_hash(&self, _: &HashChoice) -> Option<Box<dyn Hash>> {
        DefaultResolver.resolve_hash(&HashChoice::Blake2s)
    }

    fn resolve_cipher(&self, _: &CipherChoice) -> Option<Box<dyn Cipher>> {
        DefaultResolver.resolve_cipher(&CipherChoice::ChaChaPoly)
    }
}

/// A secret that the members of a cluster share.
#[derive(Clone, PartialEq, Eq)]
pub struct Key([u8; KEY_BYTES]);

impl Key {
    /// A key from the operating system's random generator.
    pub fn generate() -> Option<Self> {
        let mut bytes = [0; KEY_BYTES];
        Primitives.resolve_rng()?.try_fill_bytes(&mut bytes).ok()?;
        Some(Self(bytes))
    }

    /// Reads base64 in its one canonical form, with padding.
    pub fn from_base64(text: &str) -> Option<Self> {
        base64::decode(text)?.try_into().ok().map(Self)
    }

    /// The key as a line of a key file has it.
    pub fn to_base64(&self) -> String {
        let mut text = String::with_capacity(KEY_CHARS);
        base64::encode(&mut text, &self.0);
        text
    }

    /// The secret itself.
    pub fn bytes(&self) -> &[u8; KEY_BYTES] {
        &self.0
    }

    /// Tells keys apart without giving them away: the beginning of a hash.
    pub fn fingerprint(&self) -> String {
        let mut hash = [0; KEY_BYTES];
        if let Some(mut hasher) = Primitives.resolve_hash(&HashChoice::Blake2s) {
            hasher.input(b"gossip-sidecar fingerprint of a key");
            hasher.input(&self.0);
            hasher.result(&mut hash);
        }
        hash[..8].iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.fingerprint())
    }
}

/// The keys of a file: the first one is used for calls, all are accepted.
pub type KeyRing = Vec<Key>;

/// The keys of a node, and how it uses them.
pub struct Keys {
    pub file: SecretFile,
    mode: KeyMode,
}

impl Keys {
    /// Reads the file for the first time.
    pub fn load(file: &Path, mode: KeyMode) -> Result<Self, String> {
        let expected = "a key of 44 characters, as `gossip-sidecar keygen` prints it";
        let is_key = |line: &str| Key::from_base64(line).is_some();
        let file = SecretFile::load("GOSSIP_KEY_FILE", file, is_key, expected)?;
        Ok(Self { file, mode })
    }

    /// All keys.
    pub fn ring(&self) -> KeyRing {
        self.file.secrets().iter().filter_map(|line| Key::from_base64(line)).collect()
    }

    /// How they are used.
    pub fn mode(&self) -> KeyMode {
        self.mode
    }

    /// The key to seal our calls with, if they are to be sealed.
    pub fn calling(&self) -> Option<Key> {
        if self.mode == KeyMode::Accept { None } else { self.ring().into_iter().next() }
    }

    /// Whether plain calls are refused.
    pub fn requires_seals(&self) -> bool {
        self.mode == KeyMode::Require
    }

    /// Their fingerprints, in the order of the file.
    pub fn fingerprints(&self) -> Vec<String> {
        self.ring().iter().map(Key::fingerprint).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn base64_is_that_of_everybody_else() {
        // printf '%s' 0123456789abcdef0123456789abcdef | base64
        let text = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
        let key = Key::from_base64(text).unwrap();
        assert_eq!(key.bytes(), b"0123456789abcdef0123456789abcdef");
        assert_eq!(key.to_base64(), text);
        for bad in [
            "",
            &text[..43],
            &text[1..],
            &format!("{text}="),
            &format!("A{text}"),
            &text.replace('M', "-"),
            // 31 bytes, 33 bytes, and bits behind the last byte.
            "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZQ==",
            "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWYw",
            "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWZ=",
        ] {
            assert_eq!(Key::from_base64(bad), None, "{bad:?}");
        }
    }

    proptest! {
        #![proptest_config(crate::fixed_seed(256))]

        #[test]
        fn each_key_has_one_text(bytes in any::<[u8; KEY_BYTES]>(), other in any::<[u8; KEY_BYTES]>()) {
            let key = Key(bytes);
            prop_assert_eq!(Key::from_base64(&key.to_base64()), Some(key.clone()));
            prop_assert_eq!(key.fingerprint() == Key(other).fingerprint(), bytes == other);
        }
    }

    #[test]
    fn generated_keys_differ_and_are_not_printed() {
        let (one, other) = (Key::generate().unwrap(), Key::generate().unwrap());
        assert_ne!(one, other);
        let shown = format!("{one:?}");
        assert!(shown.len() == "Key(0123456789abcdef)".len() && !shown.contains(&one.to_base64()));
    }
}
