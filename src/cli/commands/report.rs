//! Passing the state of a key on to the user.

use crate::cli::command_line::CommandLine;
use crate::cli::error::CommandResult;
use crate::cli::output::print;
use crate::cli::terminal::{escape, stdout_is_terminal};

/// Prints `KEY=VALUE`, or `KEY` for an absent key. With `--exec`, runs that command instead.
pub fn report_key(line: &CommandLine, key: &str, value: Option<&[u8]>) -> CommandResult {
    match line.option("exec") {
        #[cfg(feature = "processes")]
        Some(command) => super::exec::run_for_key(command, key, value),
        _ => print_pair(key, value),
    }
}

fn print_pair(key: &str, value: Option<&[u8]>) -> CommandResult {
    let mut text = match value {
        Some(value) => [key.as_bytes(), b"=", value].concat(),
        None => key.as_bytes().to_vec(),
    };

    // Newlines are escaped too, so that each key takes exactly one line.
    if stdout_is_terminal() {
        text = escape(&text, &[]).into_bytes();
    }
    text.push(b'\n');
    print(&text)
}
