//! Warns of a feature flag that is written as `False` or `OFF`. That is a string, so an application
//! that asks for a boolean gets its own default.

use super::command_line::CommandLine;
use crate::api::flags::boolean_meant_by;
use crate::config::Config;

pub struct FlagCheck {
    flags_prefix: Option<String>,
}

impl FlagCheck {
    pub fn new(line: &CommandLine) -> Self {
        let config = Config::new(|name| line.setting_among(&["FLAGS_PREFIX"], name));
        Self { flags_prefix: config.ok().map(|config| config.flags_prefix) }
    }

    pub fn warning(&self, key: &str, value: &[u8]) -> Option<String> {
        if !key.starts_with(self.flags_prefix.as_deref()?) {
            return None;
        }

        let cure = boolean_meant_by(value)?;
        Some(format!("the flag {key:?} is a string, not a boolean; for that, write {cure}"))
    }
}
