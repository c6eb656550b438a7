//! Gossip keys and API tokens. Their files are reloaded, so both rotate without a restart.

use super::metrics::{Counter, Metrics};
use crate::api::encoding::base64;
use crate::config::{Config, KeyMode};
use crate::sys::limiter::Limiter;
use crate::sys::sync::lock;
use crate::sys::text::TextLines;
use snow::params::{CipherChoice, DHChoice, HashChoice};
use snow::resolvers::{CryptoResolver, DefaultResolver};
use snow::types::{Cipher, Dh, Hash, Random};
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

const KEY_BYTES: usize = 32;

/// A shorter token could be guessed.
const MIN_TOKEN_BYTES: usize = 16;

const MAX_FILE_BYTES: u64 = 4096;

/// The most secrets in a file. Every handshake or request is checked against each of them.
const MAX_SECRETS: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SecretKind {
    Key,
    Token,
}

impl SecretKind {
    fn setting(self) -> &'static str {
        if self == Self::Key { "GOSSIP_KEY_FILE" } else { "API_TOKEN_FILE" }
    }

    fn expected(self) -> &'static str {
        match self {
            Self::Key => "a key of 44 characters, as `gossip-sidecar keygen` prints it",
            Self::Token => "a token of at least 16 ASCII characters, such as 32 hex digits",
        }
    }

    /// The secret on a line. Keys may be URL-safe or unpadded, and are returned as standard base64.
    fn parse(self, line: &str) -> Option<String> {
        if self == Self::Key {
            let key = line.trim_end_matches('=').replace('-', "+").replace('_', "/") + "=";
            return Key::from_base64(&key).map(|_| key);
        }
        let is_printable = line.bytes().all(|byte| byte.is_ascii_graphic());
        (is_printable && line.len() >= MIN_TOKEN_BYTES).then(|| line.to_owned())
    }
}

/// A file with one secret per line. The first is the one we use, and all are accepted.
///
/// No message quotes a line, since even an invalid one may be a secret with a typo.
pub struct SecretFile {
    kind: SecretKind,
    path: PathBuf,
    /// Never empty once loaded.
    secrets: Mutex<Arc<Vec<String>>>,
    /// Whether the last reload failed.
    is_invalid: AtomicBool,
    warnings: Limiter,
}

impl SecretFile {
    pub fn load(kind: SecretKind, path: &Path) -> Result<Self, String> {
        let secrets = Mutex::default();
        let warnings = Limiter::new(1);
        let is_invalid = AtomicBool::new(false);
        let file = Self { kind, path: path.to_owned(), secrets, is_invalid, warnings };
        file.update().map_err(|reason| file.describe(&reason))?;
        Ok(file)
    }

    pub fn setting(&self) -> &'static str {
        self.kind.setting()
    }

    pub fn is_invalid(&self) -> bool {
        self.is_invalid.load(Relaxed)
    }

    /// The secrets, in file order.
    pub fn secrets(&self) -> Arc<Vec<String>> {
        lock(&self.secrets).clone()
    }

    /// Returns whether the secrets have changed. An invalid file leaves them as they were.
    pub fn reload(&self, metrics: &Metrics) -> bool {
        let result = self.update();
        self.is_invalid.store(result.is_err(), Relaxed);
        match &result {
            Ok(false) => {}
            Ok(true) => log::info!("{} has changed and was reloaded", self.kind.setting()),
            Err(reason) => {
                metrics.count(Counter::SecretFileFailures);
                let reason = self.describe(reason);
                self.warnings.warn(format_args!("{reason}; what it said before is still used"));
            }
        }
        result == Ok(true)
    }

    /// Reads the file, and returns whether the secrets have changed.
    fn update(&self) -> Result<bool, String> {
        let kind = self.kind;
        let expected = self.kind.expected();
        let mut secrets = Vec::new();
        let mut suspicious = Vec::new();
        for (number, line) in (1..).zip(self.read_lines()?) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let Some(secret) = kind.parse(&line) else {
                let length = format!("has {} characters", line.len());
                let cause = likely_mistake(kind, &line).unwrap_or(&length);
                return Err(format!("line {number}: expected {expected}, but it {cause}"));
            };
            if secrets.len() == MAX_SECRETS || secrets.contains(&secret) {
                let limit = format!("expected at most {MAX_SECRETS}, without duplicates");
                return Err(format!("line {number} is one too many: {limit}"));
            }
            suspicious.extend(likely_mistake(kind, &secret).map(|mistake| (number, mistake)));
            secrets.push(secret);
        }
        if secrets.is_empty() {
            return Err(format!("no line in it: expected {expected}"));
        }
        if secrets == *self.secrets() {
            return Ok(false);
        }
        for (number, mistake) in suspicious {
            let setting = kind.setting();
            log::warn!("{setting}: line {number} {mistake}; the whole line counts as one token");
        }
        *lock(&self.secrets) = Arc::new(secrets);
        Ok(true)
    }

    fn read_lines(&self) -> Result<Vec<String>, String> {
        let reason = |error: std::io::Error| error.to_string();
        let mut bytes = Vec::with_capacity(MAX_FILE_BYTES as usize);
        let mut file = File::open(&self.path).map_err(reason)?.take(MAX_FILE_BYTES + 1);
        if file.read_to_end(&mut bytes).map_err(reason)? as u64 > MAX_FILE_BYTES {
            return Err(format!("longer than {MAX_FILE_BYTES} bytes"));
        }
        if is_binary(&bytes) {
            return match (self.kind, bytes.try_into()) {
                (SecretKind::Key, Ok(raw)) => Ok(vec![Key(raw).to_base64()]),
                _ => Err("it is binary, not text; Kubernetes decodes a Secret's `data:` \
                          from base64, so use `stringData:`"
                    .into()),
            };
        }
        let mut rest = &bytes[..];
        let mut lines = Vec::new();
        let mut input = TextLines::new(&mut rest, bytes.len()).map_err(reason)?;
        while let Some(line) = input.next(2 * bytes.len()).map_err(reason)? {
            let line = String::from_utf8_lossy(&line);
            lines.extend(line.trim().split('\r').map(|part| part.trim().to_owned()));
        }
        Ok(lines)
    }

    /// Shows the setting's value only if it is clearly a path: with `secretKeyRef`, it is the secret.
    fn describe(&self, reason: &str) -> String {
        let setting = self.kind.setting();
        let path = &self.path;
        let is_short = path.is_absolute() && path.as_os_str().len() < MIN_TOKEN_BYTES;
        if is_short || path.ancestors().any(|part| part.file_name().is_some() && part.exists()) {
            return format!("{setting}={path:?} is invalid: {reason}");
        }
        format!(
            "{setting} is invalid: {reason}; expected the path of a file, not the secret itself \
             (the value is hidden in case it is one)"
        )
    }
}

/// Whether these look like random bytes, about half of which are not text. A byte order mark, or a
/// comment in a legacy encoding, stays below the threshold.
fn is_binary(bytes: &[u8]) -> bool {
    let is_odd = |c: &char| *c == '\u{fffd}' || (c.is_control() && !"\0\t\r\n".contains(*c));
    String::from_utf8_lossy(bytes).chars().filter(is_odd).count() >= (bytes.len() / 8).max(3)
}

fn likely_mistake(kind: SecretKind, line: &str) -> Option<&'static str> {
    let is_key = kind == SecretKind::Key;
    let holds_key = |bytes: Vec<u8>| kind.parse(String::from_utf8_lossy(&bytes).trim()).is_some();
    Some(match line {
        _ if line.contains('\0') => "mixes UTF-8 and UTF-16",
        _ if !line.is_ascii() => "contains non-ASCII characters",
        _ if line.contains([',', ';']) => "looks like a list (write one per line)",
        _ if line.starts_with(['"', '\'']) => "is in quotes",
        _ if line.contains(char::is_whitespace) => "contains whitespace",
        _ if line.ends_with("\\n") => "ends with a backslash and an n",
        _ if line.trim_end_matches('=').contains('=') => "looks like NAME=VALUE",
        _ if is_key && line.bytes().all(|byte| byte.is_ascii_hexdigit()) => "is hex, not base64",
        _ if is_key && base64::decode(line).is_some_and(holds_key) => "is base64-encoded twice",
        _ => return None,
    })
}

/// Resolves only the primitives that we use, so that the linker drops the others.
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

    /// Parses canonical, padded base64.
    pub fn from_base64(text: &str) -> Option<Self> {
        base64::decode(text)?.try_into().ok().map(Self)
    }

    /// The key as it is written in a key file.
    pub fn to_base64(&self) -> String {
        let mut text = String::new();
        base64::encode(&mut text, &self.0);
        text
    }

    /// The secret itself.
    pub fn bytes(&self) -> &[u8; KEY_BYTES] {
        &self.0
    }

    /// A truncated hash, which identifies the key without revealing it.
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

/// The keys of a file: the first encrypts outgoing connections, and all are accepted.
pub type KeyRing = Vec<Key>;

/// The gossip keys and the API tokens of a node, if it has any.
pub struct Secrets {
    pub keys: Option<SecretFile>,
    pub tokens: Option<SecretFile>,
    mode: KeyMode,
}

impl Secrets {
    /// Reads the files. An invalid file is reported like an invalid setting.
    pub fn load(config: &Config) -> Result<Self, String> {
        let keys = config.key_file.as_ref().map(|it| SecretFile::load(SecretKind::Key, it));
        let tokens = config.token_file.as_ref().map(|it| SecretFile::load(SecretKind::Token, it));
        Ok(Self { keys: keys.transpose()?, tokens: tokens.transpose()?, mode: config.key_mode })
    }

    pub fn files(&self) -> impl Iterator<Item = &SecretFile> {
        self.keys.iter().chain(&self.tokens)
    }

    pub fn ring(&self) -> KeyRing {
        let Some(file) = &self.keys else { return Vec::new() };
        file.secrets().iter().filter_map(|line| Key::from_base64(line)).collect()
    }

    /// The key for outgoing connections, if they are encrypted.
    pub fn outgoing_key(&self) -> Option<Key> {
        if self.mode == KeyMode::Accept { None } else { self.ring().into_iter().next() }
    }

    /// Whether plain connections are refused.
    pub fn requires_seals(&self) -> bool {
        self.keys.is_some() && self.mode == KeyMode::Require
    }

    /// The fingerprints, in file order.
    pub fn fingerprints(&self) -> Vec<String> {
        self.ring().iter().map(Key::fingerprint).collect()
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
            // 31 bytes, 33 bytes, and bits behind the last byte.
            "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZQ==",
            "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWYw",
            "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWZ=",
        ] {
            assert_eq!(Key::from_base64(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn generated_keys_differ_and_are_not_printed() {
        let one = Key::generate().unwrap();
        let other = Key::generate().unwrap();
        assert_ne!(one.fingerprint(), other.fingerprint());
        let shown = format!("{one:?}");
        assert!(shown.len() == "Key(0123456789abcdef)".len() && !shown.contains(&one.to_base64()));
    }
}
