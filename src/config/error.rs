//! The error for settings that the sidecar cannot start with.

use std::fmt;

/// An invalid setting, a conflict between settings, or an invalid file that a setting names.
///
/// The message is written for the user: it names the setting and says what would be right.
#[derive(Debug)]
pub struct ConfigError {
    message: String,
}

impl ConfigError {
    pub fn new(message: String) -> Self {
        Self { message }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<ConfigError> for String {
    fn from(error: ConfigError) -> Self {
        error.message
    }
}
