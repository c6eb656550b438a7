//! Parses the command line into a command, its arguments and its flags.
//!
//! There are two kinds of flags. An *option*, such as `--ttl`, belongs to certain commands. A
//! *setting*, such as `--client-port`, configures the sidecar, and can also come from an
//! environment variable (`CLIENT_PORT`).

use super::dev_container::dev_host;
use super::error::{CommandResult, usage};
use super::guesses::{command_meant_by, options_meant_by};
use super::help::{command_names, page_of};
use super::options::{DURATION, OPTIONS, PREFIX_COMMANDS, find_option};
use super::output::note;
use crate::api::decoding::decode_path;
use crate::config::{Config, SETTINGS, flag};
use crate::core::duration::{has_capital_m, parse_duration, unit_advice};
use crate::sys::logger::{self, LogFormat};
use lexopt::Parser;
use lexopt::prelude::*;
use std::time::Duration;

/// A longer word is not taken for a mistyped option.
const MAX_OPTION_NAME_BYTES: usize = 24;

/// Names and values, in the order given.
pub type Flags = Vec<(&'static str, String)>;

#[derive(Default)]
pub struct CommandLine {
    /// The command, followed by its arguments.
    words: Vec<String>,
    /// By the names of their environment variables.
    settings: Flags,
    /// By their names without dashes. The value of a switch is empty.
    options: Flags,
}

impl CommandLine {
    pub fn parse(parser: Parser) -> CommandResult<Self> {
        let mut line = Self::default();
        let read = read_arguments(parser, &mut line);
        line.apply_log_format()?;

        // In `rm -r`, the command is the first mistake.
        check_command(line.command())?;
        read.map_err(|error| usage(describe(error, &line)))?;

        // These work behind an alias that names a server, and behind any mistake.
        if matches!(line.command(), "help" | "version") {
            return Ok(line);
        }
        line.check_options()?;
        line.move_prefix_to_arguments()?;

        if line.has("encoded") {
            for key in line.words.iter_mut().skip(1) {
                *key = decode_key(key)?;
            }
        }
        Ok(line)
    }

    pub fn command(&self) -> &str {
        match self.words.first() {
            Some(command) => command,
            None if dev_host().is_some() => "dev",
            None => "serve",
        }
    }

    /// The words after the command.
    pub fn arguments(&self) -> Vec<&str> {
        self.words.iter().skip(1).map(String::as_str).collect()
    }

    pub fn option(&self, name: &str) -> Option<&str> {
        last_value(&self.options, name)
    }

    /// An option, or else the variable of its name, such as `GIVE_UP` for `--give-up`. A Job's
    /// variables are easier to change than its arguments.
    pub fn option_or_variable(&self, name: &str) -> Option<String> {
        let variable = name.to_ascii_uppercase().replace('-', "_");
        self.option(name).map(str::to_owned).or_else(|| self.setting(&variable))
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
            None => Err(usage(format!(
                "--{name} is invalid: expected a duration, such as 30s{}",
                unit_advice(text)
            ))),
        }
    }

    /// The settings that were given as flags.
    pub fn setting_flags(&self) -> &Flags {
        &self.settings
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

    /// Only the commands that keep running have a log. The others speak to a person, although
    /// `kubectl exec` gives them the sidecar's settings.
    fn apply_log_format(&self) -> CommandResult {
        if matches!(self.command(), "serve" | "dev" | "mirror" | "watch") {
            let config = Config::new(|name| self.setting_among(&["GOSSIP_LOG_FORMAT"], name));
            if config.map_err(usage)?.log_format == LogFormat::Json {
                logger::switch_to_json();
            }
        }
        Ok(())
    }

    /// Rejects options that do not apply to the command, are no duration although they have to be
    /// one, or do not go together.
    fn check_options(&self) -> CommandResult {
        // Elsewhere the option selects keys, and here it would be taken to do the same.
        if self.command() == "import" && self.has("prefix") {
            return Err(usage(
                "import has no --prefix: to put a prefix before each key, write --add-prefix; to \
                 write only the keys that have it, use restore --overwrite --prefix",
            ));
        }

        for option in OPTIONS.iter().filter(|option| self.has(option.name)) {
            if !option.commands.contains(&self.command()) {
                let commands = option.commands.join(", ");
                return Err(usage(format!("--{} is an option of {commands} only", option.name)));
            }
            if option.placeholder == Some(DURATION) {
                self.duration(option.name)?;
            }
        }

        self.conflict().map_or(Ok(()), |message| Err(usage(message)))
    }

    /// `ls --prefix P` means `ls P`.
    fn move_prefix_to_arguments(&mut self) -> CommandResult {
        let takes_prefix = PREFIX_COMMANDS.contains(&self.command());
        let Some(prefix) = self.option("prefix").filter(|_| takes_prefix) else { return Ok(()) };

        let other_arguments = if self.command() == "mirror" { 1 } else { 0 };
        if self.arguments().len() > other_arguments {
            return Err(usage("give the prefix either as an argument or with --prefix, not both"));
        }

        self.words.insert(1, prefix.to_owned());
        self.options.retain(|(name, _)| *name != "prefix");
        Ok(())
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
            "ls" | "list" if has("null") && (has("values") || has("json")) => {
                "-0 cannot be used with --values or --json"
            }
            "watch" if has("json") && has("exec") => "--json cannot be used with --exec",
            "get" | "watch" if has("prefix") && (has("wait") || has("until")) => {
                "--wait and --until need a key, not --prefix"
            }
            "mirror" if has("reload-signal") && !has("reload-process") => {
                "--reload-signal needs --reload-process"
            }
            "export" if matches!(self.option("output"), Some("" | "-")) => {
                "--output needs the name of a file; without it, export prints to standard output"
            }
            "export" if self.option("output").is_some_and(is_name_of_format) => {
                "--output takes the name of a file, not of a format, and export always writes \
                 JSON lines: give a name such as map.ndjson"
            }
            "check" if has("server") && has("service") => "--server cannot be used with --service",
            "get" | "del" | "watch" if has("prefix") && has("encoded") => {
                "--encoded applies to keys, not to --prefix"
            }
            _ if self.option("separator") == Some("") => "--separator is empty: give one such as /",
            _ => return None,
        };
        Some(message)
    }
}

/// Whether this is what kubectl and similar programs take after `--output`.
fn is_name_of_format(word: &str) -> bool {
    const FORMATS: &str = "json ndjson jsonl yaml yml kyaml xml csv tsv text table wide name raw \
                           jsonpath jsonpath-as-json go-template template custom-columns";

    // Some formats take an argument, as in `jsonpath={.key}`.
    let name = word.split('=').next().unwrap_or_default();
    FORMATS.split(' ').any(|format| format.eq_ignore_ascii_case(name))
}

/// If a flag is repeated, its last value counts.
fn last_value<'a>(flags: &'a Flags, name: &str) -> Option<&'a str> {
    let (_, value) = flags.iter().rfind(|(flag, _)| *flag == name)?;
    Some(value)
}

fn read_arguments(mut parser: Parser, line: &mut CommandLine) -> Result<(), lexopt::Error> {
    let mut options_have_ended = false;
    loop {
        options_have_ended |= is_at_double_dash(&mut parser);
        let expects_put_value = matches!(&line.words[..], [command, _key] if command == "put");
        if expects_put_value && !options_have_ended {
            line.words.extend(take_put_value(&mut parser));
        }

        let Some(argument) = parser.next()? else { return Ok(()) };
        match argument {
            Value(word) => line.words.push(word.string()?),
            Short('h') | Long("help") => {
                *line = help_for(line);
                return Ok(());
            }
            Short('V') | Long("version") => {
                *line = bare_command("version");
                return Ok(());
            }
            Short('0') => line.options.push(("null", String::new())),
            Short(_) => return Err(argument.unexpected()),
            Long("wait") if line.command() == "get" => {
                let duration = take_optional_duration(&mut parser, line)?;
                line.options.push(("wait", duration.unwrap_or_default()));
            }
            Long(name) => {
                if let Some(option) = find_option(name) {
                    let is_switch = option.placeholder.is_none();
                    let value = if is_switch { String::new() } else { parser.value()?.string()? };
                    line.options.push((option.name, value));
                } else if let Some(setting) = find_setting(name) {
                    line.settings.push((setting, parser.value()?.string()?));
                } else {
                    return Err(argument.unexpected());
                }
            }
        }
    }
}

fn check_command(command: &str) -> CommandResult {
    if page_of(command).is_some() || matches!(command, "help" | "version") {
        return Ok(());
    }

    let advice = match command_meant_by(command) {
        Some(meant) => format!("did you mean {meant}? See `gossip-sidecar help {meant}`"),
        None => format!("the commands are {}", command_names().join(", ")),
    };
    Err(usage(format!("unknown command {command:?}; {advice}")))
}

/// `put --help` means `help put`.
fn help_for(line: &CommandLine) -> CommandLine {
    let mut help = bare_command("help");
    help.words.extend(line.words.first().cloned());
    help
}

fn bare_command(command: &str) -> CommandLine {
    CommandLine { words: vec![command.into()], ..CommandLine::default() }
}

fn is_at_double_dash(parser: &mut Parser) -> bool {
    parser.try_raw_args().is_some_and(|rest| rest.peek() == Some("--".as_ref()))
}

/// Takes the word after `put KEY` as the value unless it is one of our flags. A value such as `-5`
/// thus needs no `--` before it.
fn take_put_value(parser: &mut Parser) -> Option<String> {
    let value = take_word_if(parser, &|word| !is_known_flag(word))?;
    if looks_like_option(&value) {
        note(
            "the value looks like an option, but is stored; put -- before it to avoid this warning",
        );
    }
    Some(value)
}

/// The duration after `get --wait` is optional, so the next word may be a key instead.
fn take_optional_duration(
    parser: &mut Parser,
    line: &CommandLine,
) -> Result<Option<String>, lexopt::Error> {
    if let Some(after_equals_sign) = parser.optional_value() {
        return after_equals_sign.string().map(Some);
    }

    // If there is a key already, a bare number is probably a duration whose unit was forgotten.
    let has_key = line.words.len() > 1;
    let is_meant_as_duration = |word: &str| {
        let lacks_unit = has_key && word.parse::<u64>().is_ok();
        parse_duration(word).is_some() || has_capital_m(word) || lacks_unit
    };
    Ok(take_word_if(parser, &is_meant_as_duration))
}

/// Takes the next word as it is, even if it starts with a dash.
fn take_word_if(parser: &mut Parser, is_wanted: &dyn Fn(&str) -> bool) -> Option<String> {
    let word = parser.try_raw_args()?.next_if(|word| word.to_str().is_some_and(is_wanted))?;
    word.into_string().ok()
}

fn decode_key(encoded: &str) -> CommandResult<String> {
    let invalid = |_| usage(format!("{encoded:?} is not a percent-encoded key"));
    Ok(decode_path(encoded).map_err(invalid)?.into_owned())
}

/// The setting that a flag stands for: `CLIENT_PORT` for `client-port`.
fn find_setting(name: &str) -> Option<&'static str> {
    let setting = SETTINGS.iter().find(|setting| flag(setting) == name)?;
    Some(setting.name)
}

/// The `NAME` of `--NAME` or `--NAME=VALUE`.
fn long_name(word: &str) -> Option<&str> {
    word.strip_prefix("--")?.split('=').next()
}

fn is_known_flag(word: &str) -> bool {
    long_name(word).is_some_and(|name| find_option(name).is_some() || find_setting(name).is_some())
}

/// Whether a word has the shape of a long option, such as `--no-cache`.
fn looks_like_option(word: &str) -> bool {
    let Some(name) = long_name(word) else { return false };

    let is_alphabetic =
        |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphabetic());
    name.len() <= MAX_OPTION_NAME_BYTES && name.split(['-', '_']).all(is_alphabetic)
}

/// Describes a parse error without quoting anything that may be a value: values can be secrets.
fn describe(error: lexopt::Error, line: &CommandLine) -> String {
    use lexopt::Error::{MissingValue, NonUnicodeValue, UnexpectedOption, UnexpectedValue};

    let may_be_value = |word: &str| word.len() > "-x".len() && !looks_like_option(word);
    match error {
        UnexpectedOption(word) if may_be_value(&word) => {
            "an argument starts with a dash, but is not an option; put -- before it".into()
        }
        UnexpectedOption(word) => format!("invalid option '{word}'; {}", advice_for(&word, line)),
        // For etcdctl, `--prefix` is a switch that follows the key.
        MissingValue { option: Some(option) } => {
            let known = long_name(&option).and_then(find_option);
            let placeholder = known.and_then(|known| known.placeholder).unwrap_or("VALUE");
            format!("missing argument for option '{option}'; write {option} {placeholder}")
        }
        UnexpectedValue { option, .. } => format!("{option} takes no value"),
        NonUnicodeValue(_) => "an argument is not UTF-8; pass such values on standard input".into(),
        error => format!("{error}; {}", pointer_to_help(line)),
    }
}

fn advice_for(unknown_option: &str, line: &CommandLine) -> String {
    let meant = options_meant_by(unknown_option.trim_start_matches('-'));
    if meant.is_empty() {
        return pointer_to_help(line);
    }
    format!("did you mean --{}?", meant.join(" or --"))
}

/// Names the help that lists the flags of the command, as far as the line has been read.
fn pointer_to_help(line: &CommandLine) -> String {
    let topic = match line.words.first().map(String::as_str) {
        None => return "see `gossip-sidecar help` and `gossip-sidecar help settings`".into(),
        Some("serve" | "dev" | "demo" | "sizing") => "settings",
        Some(command) => command,
    };
    format!("see `gossip-sidecar help {topic}`")
}
