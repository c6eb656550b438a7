//! The interface of the command line: commands, options, help text and exit codes.

use crate::api::decoding::decode_path;
use crate::config::{COMMIT, SETTINGS, VERSION, WIRE_VERSIONS, flag, parse_duration};
use lexopt::prelude::*;
use std::io::Write;

/// Nothing was found, the request was refused, the sidecar is unreachable, or output failed.
pub const FAILED: u8 = 1;

/// The command line, a setting or standard input is invalid.
const USAGE: u8 = 2;

/// Ends a command with an exit code, and usually with a message on stderr.
pub struct CommandError {
    pub code: u8,
    pub message: Option<String>,
}

pub type CommandResult<T = ()> = Result<T, CommandError>;

impl CommandError {
    pub fn silent(code: u8) -> Self {
        Self { code, message: None }
    }
}

pub fn failed(message: impl ToString) -> CommandError {
    CommandError { code: FAILED, message: Some(message.to_string()) }
}

pub fn usage(message: impl ToString) -> CommandError {
    CommandError { code: USAGE, ..failed(message) }
}

/// Writes a line to stderr. Unlike `eprintln!`, it does not panic if that fails.
pub fn note(message: &str) {
    let _ = writeln!(std::io::stderr(), "gossip-sidecar: {message}");
}

pub fn count_keys(count: usize) -> String {
    format!("{count} {}", if count == 1 { "key" } else { "keys" })
}

/// Names and values, in the order given. The value of a switch is empty.
pub type Flags = Vec<(&'static str, String)>;

#[derive(Default)]
pub struct CommandLine {
    /// The command and its arguments.
    pub words: Vec<String>,
    pub settings: Flags,
    options: Flags,
}

impl CommandLine {
    pub fn command(&self) -> &str {
        self.words.first().map_or("serve", |command| command)
    }

    pub fn option(&self, name: &str) -> Option<&str> {
        last_value(&self.options, name)
    }

    pub fn has(&self, name: &str) -> bool {
        self.option(name).is_some()
    }

    /// A setting from its flag, or else from the environment.
    pub fn setting(&self, name: &str) -> Option<String> {
        let variable = || Some(std::env::var_os(name)?.to_string_lossy().into_owned());
        last_value(&self.settings, name).map(str::to_owned).or_else(variable)
    }

    /// Rejects options that do not apply to the command, or that do not go together.
    fn check(&self) -> CommandResult {
        let command = self.command();
        let has = |name| self.has(name);
        for CommandOption { name, commands, .. } in OPTIONS {
            if has(name) && !commands.contains(&command) {
                let commands = commands.join(", ");
                return Err(usage(format!("--{name} is an option of {commands} only")));
            }
        }
        let has_value = self.words.get(2).is_some_and(|value| value != "-");
        Err(usage(match command {
            "put" if has("empty") && has_value => "--empty is for a value from standard input",
            "ls" | "list" if has("json") && !has("values") => "list --json needs --values",
            "ls" | "list" if has("null") && has("values") => "-0 cannot be used with --values",
            "get" | "watch" if has("prefix") && (has("wait") || has("until")) => {
                "--wait and --until need a key, not --prefix"
            }
            "check" if has("server") && has("service") => "--server cannot be used with --service",
            _ if has("prefix") && has("encoded") => "--encoded applies to keys, not to --prefix",
            _ => return Ok(()),
        }))
    }
}

fn last_value<'a>(flags: &'a Flags, name: &str) -> Option<&'a str> {
    flags.iter().rev().find(|(flag, _)| *flag == name).map(|(_, value)| &**value)
}

pub fn parse(parser: lexopt::Parser) -> CommandResult<CommandLine> {
    let mut line = read(parser).map_err(|error| usage(describe(error)))?;
    line.check()?;
    if line.has("encoded") {
        for key in &mut line.words[1..] {
            let invalid = |_| usage(format!("{key:?} is not a percent-encoded key"));
            *key = decode_path(key).map_err(invalid)?.into_owned();
        }
    }
    Ok(line)
}

fn read(mut parser: lexopt::Parser) -> Result<CommandLine, lexopt::Error> {
    let mut line = CommandLine::default();
    let mut options_ended = false;
    let only = |command: &str| CommandLine { words: vec![command.into()], ..Default::default() };
    loop {
        options_ended |=
            parser.try_raw_args().is_some_and(|rest| rest.peek() == Some("--".as_ref()));
        if line.command() == "put" && line.words.len() == 2 && !options_ended {
            let value = next_if(&mut parser, &|word| !is_known_flag(word));
            if value.as_deref().is_some_and(looks_like_option) {
                note("the value looks like an option, but is stored; put -- before it to confirm");
            }
            line.words.extend(value);
        }
        let Some(argument) = parser.next()? else { return Ok(line) };
        match argument {
            Short('h') | Long("help") => return Ok(only("help")),
            Short('V') | Long("version") => return Ok(only("version")),
            Short('0') => line.options.push(("null", String::new())),
            // The duration is optional here, so the next word may be a key.
            Long("wait") if line.command() == "get" => {
                let is_limit = |word: &str| {
                    parse_duration(word).is_some()
                        || (line.words.len() > 1 && word.parse::<u64>().is_ok())
                };
                let limit = parser.optional_value().map(|value| value.string()).transpose()?;
                let limit = limit.or_else(|| next_if(&mut parser, &is_limit));
                line.options.push(("wait", limit.unwrap_or_default()));
            }
            Long(name) => match (find_option(name), find_setting(name)) {
                (Some(CommandOption { name, value: "", .. }), _) => {
                    line.options.push((name, String::new()));
                }
                (Some(option), _) => line.options.push((option.name, parser.value()?.string()?)),
                (_, Some(setting)) => line.settings.push((setting, parser.value()?.string()?)),
                _ => return Err(argument.unexpected()),
            },
            Value(word) => line.words.push(word.string()?),
            Short(_) => return Err(argument.unexpected()),
        }
    }
}

/// Takes the next word as it is, even if it starts with a dash.
fn next_if(parser: &mut lexopt::Parser, wanted: &dyn Fn(&str) -> bool) -> Option<String> {
    parser.try_raw_args()?.next_if(|word| word.to_str().is_some_and(wanted))?.into_string().ok()
}

fn find_option(name: &str) -> Option<&'static CommandOption> {
    OPTIONS.iter().find(|option| option.name == name)
}

fn find_setting(name: &str) -> Option<&'static str> {
    Some(SETTINGS.iter().find(|setting| flag(setting) == name)?.name)
}

/// The `NAME` of `--NAME` or `--NAME=VALUE`.
fn long_name(word: &str) -> Option<&str> {
    word.strip_prefix("--")?.split('=').next()
}

fn is_known_flag(word: &str) -> bool {
    long_name(word).is_some_and(|name| find_option(name).is_some() || find_setting(name).is_some())
}

fn looks_like_option(word: &str) -> bool {
    let is_word = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphabetic());
    long_name(word).is_some_and(|name| name.len() <= 24 && name.split(['-', '_']).all(is_word))
}

/// Describes a parse error without quoting anything that may be a value: values can be secrets.
fn describe(error: lexopt::Error) -> String {
    use lexopt::Error::{NonUnicodeValue, UnexpectedOption, UnexpectedValue};
    match error {
        UnexpectedOption(word) if word.len() > 2 && !looks_like_option(&word) => {
            "an argument starts with a dash, but is not an option; put -- before it".into()
        }
        UnexpectedValue { option, .. } => format!("{option} takes no value"),
        NonUnicodeValue(_) => "an argument is not UTF-8; pass such values on standard input".into(),
        error => format!("{error}; see `gossip-sidecar --help`"),
    }
}

/// Each command as the help prints it. The first word is its name.
pub const COMMANDS: &[&str] = &[
    "serve              run the sidecar (the default)
                       gossip-sidecar --client-port 8080",
    #[cfg(feature = "processes")]
    "demo               run three sidecars on this machine
                       gossip-sidecar demo",
    "get KEY…           print the value of a key, or KEY=VALUE for each of several or with --keys
                       gossip-sidecar get flags/new-shop",
    "put KEY [VALUE|-]  write a value; - or none reads it from standard input, which may be empty only with --empty
                       gossip-sidecar put alive/pod-7 yes --ttl 30s",
    "del KEY…           delete keys
                       gossip-sidecar del a b",
    "list [PREFIX]      list keys, percent-encoded, or with --values KEY=VALUE; ls is short for it
                       gossip-sidecar list flags/ --values",
    "watch KEY          print KEY=VALUE now and after each change, KEY alone once it is gone; or of all keys with --prefix
                       gossip-sidecar watch --prefix flags/",
    "export [PREFIX]    print keys and values, a JSON object a line
                       gossip-sidecar export flags/ >flags.ndjson",
    "import             write what export printed, or the contents of a snapshot file, or other JSON
                       gossip-sidecar import <flags.ndjson",
    "stats              print counters and gauges
                       gossip-sidecar stats",
    "peers              list the other sidecars
                       gossip-sidecar peers",
    "check              print what is wrong with the sidecar, and fail if anything is
                       gossip-sidecar check --service my-shop-gossip",
    "health [--ready]   check that the sidecar is alive (or ready)
                       gossip-sidecar health --ready",
    "sizing             print the memory limit for a container with these settings
                       gossip-sidecar sizing --max-store-bytes 4MiB",
    "keygen             print a new gossip key, a line for GOSSIP_KEY_FILE
                       gossip-sidecar keygen > gossip.keys",
];

struct CommandOption {
    name: &'static str,
    /// The placeholder for its value; empty for a switch.
    value: &'static str,
    commands: &'static [&'static str],
    help: &'static str,
}

const fn option(
    name: &'static str,
    value: &'static str,
    commands: &'static [&'static str],
    help: &'static str,
) -> CommandOption {
    CommandOption { name, value, commands, help }
}

const OPTIONS: &[CommandOption] = &[
    option("server", "HOST:PORT", CLIENTS, "the sidecar to talk to"),
    option("keys", "", &["get"], "print KEY=VALUE for a single key too"),
    option("prefix", "PREFIX", &["get", "watch", "del"], "all keys that start with it"),
    option("all", "", &["del"], "delete every key"),
    option("encoded", "", &["get", "del"], "the keys are percent-encoded, as list prints them"),
    option("null", "", &["list", "ls"], "or -0: keys unencoded and NUL-terminated, for xargs -0"),
    option("json", "", &["get", "list", "ls"], "JSON, with version, time and origin of each value"),
    option("values", "", &["list", "ls"], "the values too"),
    option("changed", "", &["watch"], "leave out a write of the value that the key had"),
    option("until", "VALUE", &["watch"], "exit once the key has this value"),
    option("ttl", "DURATION", &["put", "import"], "the value expires after that"),
    option("replicas", "N|all", &["put", "del", "import"], "wait until so many other pods have it"),
    option("wait", "DURATION", WAITERS, "how long to wait for them, or for a value"),
    option("expect-keys", "", &["import"], "fail if the input is empty"),
    option("from", "FORMAT", &["import"], "consul (kv export), etcd (get -w json), or one object"),
    option("if-match", "VERSION|*", &["put", "del"], "only if the key has this version, or any"),
    option("empty", "", &["put"], "an empty value from standard input is meant"),
    #[cfg(feature = "processes")]
    option("exec", "COMMAND", &["watch"], "run it by sh for each change, with KEY and VALUE set"),
    option("service", "NAME[:PORT]", &["check"], "ask every pod behind it, at METRICS_BIND's port"),
    option("ready", "", &["health"], "whether the sidecar is ready"),
];

const WAITERS: &[&str] = &["put", "del", "import", "get", "watch"];

/// The commands that talk to a sidecar.
const CLIENTS: &[&str] = &[
    "get", "put", "del", "list", "ls", "watch", "export", "import", "stats", "peers", "check",
    "health",
];

/// Scripts parse the start and the end of this line.
pub fn version() -> String {
    let (first, last) = WIRE_VERSIONS.into_inner();
    let arch = std::env::consts::ARCH;
    format!(
        "gossip-sidecar {VERSION} (commit {COMMIT}, wire protocol {first} and {last}, {arch})\n"
    )
}

pub fn help() -> String {
    let commands = COMMANDS.join("\n  ");
    let mut options = String::new();
    let mut settings = String::new();
    for &CommandOption { name, value, commands, help } in OPTIONS {
        let usage = format!("--{name} {value}");
        let scope = format!(" ({})", commands.join(", "));
        let scope = if commands == CLIENTS { "" } else { &scope };
        options += &format!("  {usage:<21} {help}{scope}\n");
    }
    for setting in &SETTINGS {
        let default = if setting.default.is_empty() { "none" } else { setting.default };
        settings += &format!("  {:<17} {} [{default}]\n", setting.name, setting.help);
    }
    format!(
        "gossip-sidecar replicates one in-memory key-value map to every pod.

Usage: gossip-sidecar [COMMAND] [--SETTING VALUE]…
       gossip-sidecar help | version

Commands:
  {commands}

Options of commands:
{options}
All commands but serve, demo, sizing and keygen talk to the sidecar at CLIENT_BIND:CLIENT_PORT,
or at --server HOST:PORT. Exit codes: 0, success; 1, nothing found, request
refused, sidecar unreachable, or output not written; 2, invalid command line
or setting, or no value on standard input.

With CLIENT_SOCKET or --server unix:PATH they use that socket instead. get KEY --wait needs no
DURATION. After -- nothing is an option: gossip-sidecar put -- \"$KEY\" \"$VALUE\".

Settings, from the environment or as a flag (CLIENT_PORT=8080 or --client-port 8080):
{settings}"
    )
}
