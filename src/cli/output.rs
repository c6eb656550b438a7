//! Results go to standard output, and messages for the user to standard error.
//!
//! Keys and values are untrusted, since any client may have written them. On a terminal they are
//! escaped, so that they cannot send control sequences or fake further lines of output.

use super::error::{CommandError, CommandResult, ErrorCause, failed};
use crate::sys::logger;
use crate::text::encoding::Sink;
use crate::text::unprintable::disturbs_display;
use log::Level;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::sync::LazyLock;

/// Writes to stdout. On a terminal, control characters other than newline and tab are escaped.
pub fn print(text: &[u8]) -> CommandResult {
    let written = if stdout_is_terminal() {
        write_and_flush(escape(text, &['\n', '\t']).as_bytes())
    } else {
        write_and_flush(text)
    };

    written.map_err(|error| match error.kind() {
        ErrorKind::BrokenPipe => CommandError::silent(ErrorCause::OutputClosed),
        _ => failed(format!("cannot write to standard output: {error}")),
    })
}

/// Prints `KEY=VALUE`, or `KEY` for an absent key.
pub fn print_pair(key: &str, value: Option<&[u8]>) -> CommandResult {
    print(&format_pair(key, value))
}

pub fn format_pair(key: &str, value: Option<&[u8]>) -> Vec<u8> {
    let mut text = match value {
        Some(value) => [key.as_bytes(), b"=", value].concat(),
        None => key.as_bytes().to_vec(),
    };

    // Newlines are escaped too, so that each key takes exactly one line.
    if stdout_is_terminal() {
        text = escape(&text, &[]).into_bytes();
    }
    text.push(b'\n');
    text
}

/// The text with escapes for whatever would disturb the display, or end the line.
pub fn printable(text: &str) -> String {
    escape(text.as_bytes(), &[])
}

fn write_and_flush(bytes: &[u8]) -> io::Result<()> {
    let mut stdout = io::stdout();
    stdout.write_all(bytes)?;
    stdout.flush()
}

/// Writes a line to stderr. A log in JSON has it as a warning.
pub fn note(message: &str) {
    logger::write_message(Level::Warn, message);
}

/// Like [`note`], for a line that calls for no attention.
pub fn reassure(message: &str) {
    logger::write_message(Level::Info, message);
}

pub fn stdout_is_terminal() -> bool {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
    *IS_TERMINAL
}

/// Spells out bytes that are not UTF-8, and the characters that would disturb the display, except
/// for those in `allowed`. Characters get JSON's escapes, so that JSON output stays valid.
fn escape(bytes: &[u8], allowed: &[char]) -> String {
    let mut shown = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for char in chunk.valid().chars() {
            match char {
                _ if !disturbs_display(char) || allowed.contains(&char) => shown.push(char),
                '\n' => shown.push_str("\\n"),
                '\r' => shown.push_str("\\r"),
                '\t' => shown.push_str("\\t"),
                _ => write!(shown, "\\u{:04x}", u32::from(char)),
            }
        }

        for byte in chunk.invalid() {
            write!(shown, "\\x{byte:02x}");
        }
    }
    shown
}
