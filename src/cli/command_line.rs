//! A parsed command line.
//!
//! It has two kinds of flags. An *option*, such as `--ttl`, belongs to certain commands. A
//! *setting*, such as `--client-port`, configures the sidecar, and can also come from an
//! environment variable (`CLIENT_PORT`).

use super::error::{CommandResult, usage};
use super::options::{DURATION, OPTIONS, commands_with};
use crate::config::parse_duration;
use std::time::Duration;

/// Names and values, in the order given.
pub type Flags = Vec<(&'static str, String)>;

#[derive(Default)]
pub struct CommandLine {
    /// The command, followed by its arguments.
    pub words: Vec<String>,
    /// By the names of their environment variables.
    pub settings: Flags,
    /// By their names without dashes. The value of a switch is empty.
    pub options: Flags,
}

impl CommandLine {
    pub fn command(&self) -> &str {
        self.words.first().map_or("serve", String::as_str)
    }

    /// The words after the command.
    pub fn arguments(&self) -> Vec<&str> {
        self.words.iter().skip(1).map(String::as_str).collect()
    }

    pub fn option(&self, name: &str) -> Option<&str> {
        last_value(&self.options, name)
    }

    /// Whether the option was given.
    pub fn has(&self, name: &str) -> bool {
        self.option(name).is_some()
    }

    /// The option's value as a duration; `None` if the option was not given.
    pub fn duration(&self, name: &str) -> CommandResult<Option<Duration>> {
        let Some(text) = self.option(name) else { return Ok(None) };

        match parse_duration(text) {
            Some(duration) => Ok(Some(duration)),
            // Waiting for a value needs no limit.
            None if text.is_empty() && matches!(self.command(), "get" | "watch") => Ok(None),
            None => Err(usage(format!("--{name} is invalid: expected a duration, such as 30s"))),
        }
    }

    /// A setting from its flag, or else from the environment.
    pub fn setting(&self, name: &str) -> Option<String> {
        match last_value(&self.settings, name) {
            Some(value) => Some(value.to_owned()),
            None => std::env::var_os(name).map(|value| value.to_string_lossy().into_owned()),
        }
    }

    /// Like [`CommandLine::setting`], but any setting other than the `wanted` ones counts as unset.
    /// A mistake in a setting that a command does not need then cannot make the command fail.
    pub fn setting_among(&self, wanted: &[&str], name: &str) -> Option<String> {
        if wanted.contains(&name) { self.setting(name) } else { None }
    }

    /// Rejects options that do not apply to the command, are no duration although they have to be
    /// one, or do not go together.
    pub fn check_options(&self) -> CommandResult {
        for option in OPTIONS.iter().filter(|option| self.has(option.name)) {
            let commands = commands_with(option.name);
            if !commands.contains(&self.command()) {
                let commands = commands.join(", ");
                return Err(usage(format!("--{} is an option of {commands} only", option.name)));
            }
            if option.placeholder == Some(DURATION) {
                self.duration(option.name)?;
            }
        }

        match self.conflict() {
            Some(message) => Err(usage(message)),
            None => Ok(()),
        }
    }

    /// The message for options that do not go together, if there are any.
    fn conflict(&self) -> Option<&'static str> {
        let has = |name| self.has(name);
        let has_value_argument = matches!(&self.words[..], [_put, _key, value, ..] if value != "-");

        let message = match self.command() {
            "put" if has("empty") && has_value_argument => {
                "--empty is for a value from standard input"
            }
            "put" if has("if-absent") && has("if-match") => {
                "--if-absent cannot be used with --if-match"
            }
            "del" if has("dry-run") && has("if-match") => {
                "--dry-run cannot be used with --if-match"
            }
            "ls" | "list" if has("json") && !has("values") => "list --json needs --values",
            "ls" | "list" if has("null") && has("values") => "-0 cannot be used with --values",
            "get" | "watch" if has("prefix") && (has("wait") || has("until")) => {
                "--wait and --until need a key, not --prefix"
            }
            "check" if has("server") && has("service") => "--server cannot be used with --service",
            _ if has("prefix") && has("encoded") => "--encoded applies to keys, not to --prefix",
            _ => return None,
        };
        Some(message)
    }
}

/// If a flag is repeated, its last value counts.
fn last_value<'a>(flags: &'a Flags, name: &str) -> Option<&'a str> {
    let (_, value) = flags.iter().rfind(|(flag, _)| *flag == name)?;
    Some(value)
}
