//! A sidecar's response, as the commands see it.

use crate::cli::error::{CommandResult, failed};

/// A response, with the headers that the commands use.
#[derive(Debug)]
pub struct ClientResponse {
    /// The status code.
    pub status: u16,
    /// The `ETag`, without its quotes.
    pub etag: Option<String>,
    /// Whether another page follows.
    pub has_more: bool,
    /// Whether the body holds changes rather than the whole state.
    pub is_delta: bool,
    /// The whole body.
    pub body: Vec<u8>,
    /// Whether the value comes from `DEFAULTS_DIR`, not from a write.
    pub(crate) is_default: bool,
    /// The value's remaining time to live, such as `1500ms`.
    pub(crate) ttl: Option<String>,
    /// The number of deleted keys. Version 0.1 does not send it.
    pub(crate) deleted: Option<usize>,
    /// Whether the sidecar closes the connection after this response.
    pub(super) closes: bool,
}

impl ClientResponse {
    pub(crate) fn is_success(&self) -> bool {
        matches!(self.status, 200..300)
    }

    /// Turns any status but 2xx into an error.
    pub(crate) fn require_success(self) -> CommandResult<Self> {
        if self.is_success() { Ok(self) } else { Err(failed(self.reason())) }
    }

    /// The sidecar's explanation of an error, followed by the status.
    pub(crate) fn reason(&self) -> String {
        format!("{} ({})", String::from_utf8_lossy(&self.body).trim_end(), self.status)
    }

    /// The value in a body of the form `KEY=VALUE\n`.
    pub(crate) fn value_of(&self, key: &str) -> &[u8] {
        let after_key = self.body.get(key.len() + "=".len()..).unwrap_or_default();
        after_key.strip_suffix(b"\n").unwrap_or(after_key)
    }

    /// A value in the body of `/stats`, which has a line `NAME=VALUE` for each.
    pub(crate) fn stat(&self, name: &str) -> Option<&str> {
        let text = std::str::from_utf8(&self.body).ok()?;
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
    }
}
