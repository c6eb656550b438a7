//! Reads the files of `src` as text, for the tests that check rules on them.

use std::collections::BTreeMap;
use std::path::Path;

/// The files of `src` by their paths in it.
pub fn sources() -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    add_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), "", &mut files);
    files
}

fn add_files(folder: &Path, prefix: &str, files: &mut BTreeMap<String, String>) {
    for entry in std::fs::read_dir(folder).expect("there is src") {
        let path = entry.expect("the folder can be read").path();
        let name = path.file_name().expect("an entry has a name").to_string_lossy();

        if path.is_dir() {
            add_files(&path, &format!("{prefix}{name}/"), files);
        } else {
            let text = std::fs::read_to_string(&path).expect("a source file is text");
            files.insert(format!("{prefix}{name}"), text);
        }
    }
}

/// The text without its comments and the contents of its strings, where a path is no import.
pub fn code(text: &str) -> String {
    let chars: Vec<char> = text.chars().collect();
    let mut rest = &chars[..];
    let mut code = String::new();
    loop {
        rest = match rest {
            [] => return code,
            ['/', '/', ..] => skip_to_line_end(rest),
            ['"', string @ ..] => {
                code.push_str("\"\"");
                skip_string(string)
            }
            // A character literal, which may hold a quote. A lifetime matches neither pattern.
            ['\'', '\\', _, _, after @ ..] | ['\'', _, '\'', after @ ..] => {
                code.push_str("' '");
                after
            }
            [other, after @ ..] => {
                code.push(*other);
                after
            }
        };
    }
}

fn skip_to_line_end(chars: &[char]) -> &[char] {
    let end = chars.iter().position(|&c| c == '\n').unwrap_or(chars.len());
    &chars[end..]
}

/// What follows the closing quote, given what follows the opening one.
fn skip_string(mut chars: &[char]) -> &[char] {
    loop {
        match chars {
            [] => return chars,
            ['"', after @ ..] => return after,
            ['\\', _, after @ ..] | [_, after @ ..] => chars = after,
        }
    }
}

/// The text up to its tests, which are at its end.
pub fn without_tests(text: &str) -> &str {
    text.split("\n#[cfg(test)]\nmod tests").next().unwrap_or_default()
}

#[test]
fn code_is_told_apart_from_comments_and_strings() {
    let text = "a // b\n/// c \"d\"\nf(\"g // h \\\" i\", '\"', 'j', &'k l) // m";
    assert_eq!(code(text), "a \n\nf(\"\", ' ', ' ', &'k l) ");
    assert_eq!(without_tests("a\n#[cfg(test)]\nmod tests {\nb"), "a");
}
