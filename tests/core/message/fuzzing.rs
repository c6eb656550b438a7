//! The fuzzers' dictionary and seed inputs must keep up with the verbs of the protocol.
//!
//! A *verb* is the first word of a line.

use super::read;
use gossip_sidecar::internals::core::wire::{Message, ReadError};
use std::collections::BTreeSet;
use std::path::PathBuf;

fn fuzz_folder() -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "fuzz"].iter().collect()
}

/// The error text for an unknown verb, which lists all known ones: "a, b or c".
fn unknown_verb_error() -> &'static str {
    match read(b"unknown\n") {
        Err(ReadError::Grammar(text)) => text,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_dictionary_has_the_first_word_of_each_line() {
    let words: BTreeSet<&str> =
        unknown_verb_error().split([' ', ',']).filter(|word| !["", "or"].contains(word)).collect();

    // An entry is a quoted string, in which a space or an escape follows the verb.
    let dictionary =
        std::fs::read_to_string(fuzz_folder().join("wire.dict")).expect("it can be read");
    let listed: BTreeSet<&str> = dictionary
        .lines()
        .filter_map(|line| line.strip_prefix('"')?.split_once([' ', '\\']))
        .map(|(word, _)| word)
        .filter(|word| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase()))
        .collect();
    assert_eq!(listed, words);
}

#[test]
fn no_seed_has_a_line_that_begins_with_an_unknown_word() {
    // A seed of an exchange begins with one byte for the fuzz target itself.
    for (target, skipped_bytes) in [("message", 0), ("exchange", 1)] {
        let seeds = fuzz_folder().join("seeds").join(target).read_dir().expect("there are seeds");
        for seed in seeds {
            let path = seed.expect("the folder can be read").path();
            let bytes = std::fs::read(&path).expect("it can be read");
            let mut input = &bytes[skipped_bytes..];
            let error = loop {
                if let Err(error) = Message::read(&mut input) {
                    break error;
                }
            };

            let is_unknown =
                matches!(error, ReadError::Grammar(text) if text == unknown_verb_error());
            assert!(!is_unknown, "{path:?}");
        }
    }
}
