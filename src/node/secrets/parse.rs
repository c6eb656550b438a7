//! Reads the secrets from a key or token file, and explains what is wrong with an invalid one.
//!
//! No error message quotes a line of the file, since even an invalid line may be a secret with a
//! typo.

use super::key::Key;
use crate::api::decoding::without_byte_order_mark;
use crate::sys::text::as_utf8;
use crate::text::encoding::base64;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// A shorter token could be guessed.
pub const MIN_TOKEN_BYTES: usize = 16;

const MAX_FILE_BYTES: usize = 4096;

/// The most secrets in a file. Every handshake or request is checked against each of them.
const MAX_SECRETS: usize = 4;

const BINARY_FILE: &str = "it is binary, not text; Kubernetes decodes a Secret's `data:` from \
                           base64, so use `stringData:`";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SecretKind {
    /// Encrypts the gossip between peers.
    Key,
    /// Admits a client to the HTTP API.
    Token,
    /// Admits a client to the routes that only read.
    ReadToken,
}

impl SecretKind {
    pub fn setting(self) -> &'static str {
        match self {
            Self::Key => "GOSSIP_KEY_FILE",
            Self::Token => "API_TOKEN_FILE",
            Self::ReadToken => "API_READ_TOKEN_FILE",
        }
    }

    fn expected(self) -> &'static str {
        match self {
            Self::Key => "a key of 44 characters, as `gossip-sidecar keygen` prints it",
            Self::Token | Self::ReadToken => {
                "a token of at least 16 ASCII characters, such as 32 hex digits"
            }
        }
    }
}

/// The contents of a valid file.
#[derive(Default)]
pub struct Contents {
    pub secrets: Vec<String>,
    /// One for each line that is a valid token, but probably not the one that the user meant.
    pub warnings: Vec<String>,
}

/// Reads a file with one secret per line. Blank lines and comments are skipped.
pub fn read_secrets(kind: SecretKind, path: &Path) -> Result<Contents, String> {
    let expected = kind.expected();
    let mut contents = Contents::default();
    for (number, line) in (1..).zip(read_lines(kind, path)?) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }

        let secret = match kind {
            SecretKind::Key => parse_key(&line),
            SecretKind::Token | SecretKind::ReadToken => parse_token(&line),
        };
        let Some(secret) = secret else {
            let length = format!("has {} characters", line.len());
            let mistake = likely_mistake(kind, &line).unwrap_or(&length);
            return Err(format!("line {number}: expected {expected}, but it {mistake}"));
        };
        if contents.secrets.len() == MAX_SECRETS || contents.secrets.contains(&secret) {
            return Err(format!(
                "line {number} is one too many: expected at most {MAX_SECRETS}, without duplicates"
            ));
        }

        if let Some(mistake) = likely_mistake(kind, &secret) {
            contents.warnings.push(format!("line {number} {mistake}"));
        }
        contents.secrets.push(secret);
    }

    if contents.secrets.is_empty() {
        return Err(format!("no line in it: expected {expected}"));
    }
    Ok(contents)
}

/// The trimmed lines of the file. A file with the raw bytes of one key yields that key in base64.
fn read_lines(kind: SecretKind, path: &Path) -> Result<Vec<String>, String> {
    let mut bytes = Vec::with_capacity(MAX_FILE_BYTES);
    File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| error.to_string())?;
    if bytes.len() > MAX_FILE_BYTES {
        return Err(format!("longer than {MAX_FILE_BYTES} bytes"));
    }

    if !is_binary(&bytes) {
        return decode_lines(&bytes).map_err(|error| error.to_string());
    }
    match Key::from_bytes(&bytes) {
        Some(key) if kind == SecretKind::Key => Ok(vec![key.to_base64()]),
        _ => Err(BINARY_FILE.to_owned()),
    }
}

/// Splits text in UTF-8 or UTF-16 into trimmed lines.
fn decode_lines(bytes: &[u8]) -> io::Result<Vec<String>> {
    let mut text = Vec::new();
    as_utf8(bytes, MAX_FILE_BYTES)?.read_to_end(&mut text)?;

    // A comment may be in any encoding. A secret is ASCII, so one with U+FFFD is refused.
    let text = String::from_utf8_lossy(&text);
    // A lone carriage return also ends a line. Files joined by `cat` each keep their mark.
    let lines = text.lines().flat_map(|line| line.trim().split('\r'));
    Ok(lines.map(|line| without_byte_order_mark(line).trim().to_owned()).collect())
}

/// Whether the bytes look random rather than like text.
///
/// About half of all random bytes are invalid UTF-8 or control characters. A byte order mark, or a
/// comment in a legacy encoding, stays below the threshold.
fn is_binary(bytes: &[u8]) -> bool {
    // Zero counts as usual, because text in UTF-16 is full of zero bytes.
    let is_unusual_control = |c: char| c.is_control() && !"\0\t\r\n".contains(c);
    let is_not_text = |&c: &char| c == char::REPLACEMENT_CHARACTER || is_unusual_control(c);

    let threshold = (bytes.len() / 8).max(3);
    String::from_utf8_lossy(bytes).chars().filter(is_not_text).count() >= threshold
}

/// Accepts a key in standard or URL-safe base64, padded or not. Returns it in standard base64.
fn parse_key(line: &str) -> Option<String> {
    let standard = line.trim_end_matches('=').replace('-', "+").replace('_', "/") + "=";
    Key::from_base64(&standard).is_some().then_some(standard)
}

fn parse_token(line: &str) -> Option<String> {
    let is_printable = line.bytes().all(|byte| byte.is_ascii_graphic());
    (is_printable && line.len() >= MIN_TOKEN_BYTES).then(|| line.to_owned())
}

/// Recognizes the usual ways to garble a secret. The result completes the sentence "The line …".
fn likely_mistake(kind: SecretKind, line: &str) -> Option<&'static str> {
    let is_key = kind == SecretKind::Key;

    if line.contains('\0') {
        Some("mixes UTF-8 and UTF-16, or is UTF-16 without a byte order mark (save it as UTF-8)")
    } else if !line.is_ascii() {
        Some("contains non-ASCII characters")
    } else if line.contains([',', ';']) {
        Some("looks like a list (write one per line)")
    } else if line.starts_with(['"', '\'']) {
        Some("is in quotes")
    } else if line.contains(char::is_whitespace) {
        Some("contains whitespace")
    } else if line.ends_with("\\n") {
        Some("ends with a backslash and an n")
    } else if line.trim_end_matches('=').contains('=') {
        Some("looks like NAME=VALUE")
    } else if is_key && line.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        Some("is hex, not base64")
    } else if is_key && is_key_encoded_twice(line) {
        Some("is base64-encoded twice")
    } else {
        None
    }
}

fn is_key_encoded_twice(line: &str) -> bool {
    let Some(decoded) = base64::decode(line) else { return false };
    parse_key(String::from_utf8_lossy(&decoded).trim()).is_some()
}
