//! Showing keys and values on a terminal. Anybody may have written them, so they must not be able
//! to send commands to the terminal, or to look like further lines of output.

use crate::api::encoding::Sink;
use crate::api::unprintable::disturbs_display;
use std::io::{self, IsTerminal};
use std::sync::LazyLock;

pub fn stdout_is_terminal() -> bool {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
    *IS_TERMINAL
}

/// Spells out bytes that are not UTF-8, and the characters that would disturb the display, except
/// for those in `allowed`. Characters get JSON's escapes, so that JSON output stays valid.
pub fn escape(bytes: &[u8], allowed: &[char]) -> String {
    let mut shown = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for char in chunk.valid().chars() {
            if disturbs_display(char) && !allowed.contains(&char) {
                push_escaped(&mut shown, char);
            } else {
                shown.push(char);
            }
        }

        for byte in chunk.invalid() {
            write!(shown, "\\x{byte:02x}");
        }
    }
    shown
}

fn push_escaped(out: &mut String, char: char) {
    match char {
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        _ => write!(out, "\\u{:04x}", u32::from(char)),
    }
}
