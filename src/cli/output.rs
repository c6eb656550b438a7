//! Results go to standard output, and messages for the user to standard error.

use super::error::{Cause, CommandError, CommandResult, failed};
use super::terminal::{escape, stdout_is_terminal};
use std::io::{self, ErrorKind, Write};

/// Writes to stdout. On a terminal, control characters other than newline and tab are escaped.
pub fn print(text: &[u8]) -> CommandResult {
    let written = if stdout_is_terminal() {
        write_and_flush(escape(text, &['\n', '\t']).as_bytes())
    } else {
        write_and_flush(text)
    };

    written.map_err(|error| match error.kind() {
        ErrorKind::BrokenPipe => CommandError::silent(Cause::OutputClosed),
        _ => failed(format!("cannot write to standard output: {error}")),
    })
}

fn write_and_flush(bytes: &[u8]) -> io::Result<()> {
    let mut stdout = io::stdout();
    stdout.write_all(bytes)?;
    stdout.flush()
}

/// Writes a line to stderr. Unlike `eprintln!`, it does not panic if that fails.
pub fn note(message: &str) {
    let _ = writeln!(io::stderr(), "gossip-sidecar: {message}");
}
