//! A gossip key: the secret that the nodes of a cluster share to encrypt their connections.

use crate::text::encoding::base64;
use snow::params::{CipherChoice, DHChoice, HashChoice};
use snow::resolvers::{CryptoResolver, DefaultResolver};
use snow::types::{Cipher, Dh, Hash, Random};
use std::fmt;
use std::sync::Arc;

const KEY_BYTES: usize = 32;

const HASH_BYTES: usize = 32;
const FINGERPRINT_BYTES: usize = 8;
const TOKEN_FINGERPRINT_BYTES: usize = 2;

#[derive(Clone, PartialEq, Eq)]
pub struct Key([u8; KEY_BYTES]);

/// The keys of a file. The first encrypts outgoing connections, and all are accepted.
pub type KeyRing = Arc<[Key]>;

impl Key {
    /// A key from the operating system's random generator.
    pub fn generate() -> Option<Self> {
        let mut bytes = [0; KEY_BYTES];
        Primitives.resolve_rng()?.try_fill_bytes(&mut bytes).ok()?;
        Some(Self(bytes))
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    /// Parses canonical, padded base64.
    pub fn from_base64(text: &str) -> Option<Self> {
        Self::from_bytes(&base64::decode(text)?)
    }

    /// The key as it is written in a key file.
    pub fn to_base64(&self) -> String {
        let mut text = String::new();
        base64::encode(&mut text, self.bytes());
        text
    }

    /// The secret itself.
    pub fn bytes(&self) -> &[u8; KEY_BYTES] {
        &self.0
    }

    /// A truncated hash in hex, which identifies the key without revealing it.
    pub fn fingerprint(&self) -> String {
        short_hash(&[b"gossip-sidecar fingerprint of a key", self.bytes()], FINGERPRINT_BYTES)
    }
}

/// Tells a few tokens apart in the log, and is too short to help in guessing one. An operator gets
/// the same digits from `openssl dgst -blake2s256`.
pub fn token_fingerprint(token: &[u8]) -> String {
    short_hash(&[token], TOKEN_FINGERPRINT_BYTES)
}

/// The first `bytes` of the parts' BLAKE2s hash, in hex.
fn short_hash(parts: &[&[u8]], bytes: usize) -> String {
    let mut hash = [0; HASH_BYTES];
    if let Some(mut hasher) = Primitives.resolve_hash(&HashChoice::Blake2s) {
        for part in parts {
            hasher.input(part);
        }
        hasher.result(&mut hash);
    }

    hash[..bytes].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Shows only the fingerprint, so that no key ends up in a log.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.fingerprint())
    }
}

/// Gives `snow`, the Noise protocol library, the one algorithm of each kind that we use, whichever
/// it asks for. Since the choice is constant, the linker can drop all the others.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_use_standard_base64() {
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
            // 31 bytes, 33 bytes, and stray bits after the last byte.
            "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZQ==",
            "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWYw",
            "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWZ=",
        ] {
            assert_eq!(Key::from_base64(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn generated_keys_differ_and_are_not_printed() {
        let key = Key::generate().unwrap();
        let other = Key::generate().unwrap();
        assert_ne!(key.fingerprint(), other.fingerprint());

        let shown = format!("{key:?}");
        assert_eq!(shown.len(), "Key(0123456789abcdef)".len());
        assert!(!shown.contains(&key.to_base64()));
    }
}
