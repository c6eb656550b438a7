//! What people probably mean by a command or an option that does not exist. They bring words from
//! redis-cli, etcdctl, consul, kubectl and the shell, and they mistype ours.

use super::help::command_names;
use crate::config::{SETTINGS, flag};

/// Our word, and the words of other programs for it.
type Synonyms = [(&'static str, &'static str)];

const COMMANDS: &Synonyms = &[
    ("put", "set setex setnx add create write"),
    ("del", "rm delete remove unset"),
    ("get", "cat read show mget"),
    ("list", "keys scan"),
    ("export", "dump save"),
    ("import", "load mset"),
    ("restore", "recover"),
    ("watch", "subscribe monitor"),
    ("stats", "info status"),
    ("health", "ping"),
    ("peers", "member members"),
];

const OPTIONS: &Synonyms = &[
    ("prefix", "r recurse recursive"),
    ("server", "host url endpoint endpoints http-addr"),
    ("json", "o output write-out"),
    ("ttl", "ex expire lease"),
];

pub fn command_meant_by(word: &str) -> Option<&'static str> {
    let word = word.to_ascii_lowercase();
    let is_mistyped = |name: &&str| strsim::osa_distance(&word, name) <= 1;

    // Synonyms come first, since `set` is also one letter away from `get`.
    look_up(COMMANDS, &word).or_else(|| command_names().into_iter().find(is_mistyped))
}

/// Takes and returns names without their leading dashes.
pub fn options_meant_by(name: &str) -> Vec<String> {
    if let Some(option) = look_up(OPTIONS, name) {
        return vec![option.to_owned()];
    }

    // People leave out a part of a setting's name, as in `--port` or `--snapshot`.
    let flags = SETTINGS.iter().map(flag);
    flags.filter(|flag| flag.split('-').any(|part| part == name)).collect()
}

fn look_up(synonyms: &Synonyms, word: &str) -> Option<&'static str> {
    let (ours, _) = synonyms.iter().find(|(_, theirs)| theirs.split(' ').any(|it| it == word))?;
    Some(ours)
}
