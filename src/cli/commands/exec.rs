//! `--exec COMMAND`: runs a shell command after a change.

use crate::cli::error::{CommandError, CommandResult, failed};
use crate::cli::output::note;
use std::io::{self, Write};
use std::process::{Command, Stdio};

/// Linux limits an environment variable to 128 KiB, including its name.
const MAX_VARIABLE_BYTES: usize = 128 * 1024 - "VALUE=\0".len();

/// Runs the command for `watch`. It gets the variables `EVENT`, `KEY` and `VALUE`, and the value on
/// its standard input. If it fails, that is only noted, and the watch goes on.
pub fn run_for_key(command: &str, key: &str, value: Option<&[u8]>) -> CommandResult {
    let variables = [
        ("EVENT", Some(if value.is_some() { "put" } else { "delete" })),
        ("KEY", Some(key)),
        ("VALUE", value.and_then(|value| std::str::from_utf8(value).ok())),
    ];

    let mut shell = shell(command);
    for (name, text) in variables {
        set_or_unset(&mut shell, name, text);
    }

    let cannot_run = |error| cannot_run(command, &error);
    let mut child = shell.stdin(Stdio::piped()).spawn().map_err(cannot_run)?;
    if let Some(mut stdin) = child.stdin.take() {
        // The command may exit without reading its input.
        let _ = stdin.write_all(value.unwrap_or_default());
    }

    let status = child.wait().map_err(cannot_run)?;
    if !status.success() {
        note(&format!("{command:?} for {key:?}: {status}"));
    }
    Ok(())
}

pub fn shell(command: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", command]);
    shell
}

pub fn cannot_run(command: &str, error: &io::Error) -> CommandError {
    failed(format!("cannot run {command:?} with sh: {error}"))
}

/// Sets a variable, or unsets it if there is no text or the environment cannot hold the text.
fn set_or_unset(shell: &mut Command, name: &str, text: Option<&str>) {
    match text {
        Some(text) if text.len() <= MAX_VARIABLE_BYTES && !text.contains('\0') => {
            shell.env(name, text)
        }
        _ => shell.env_remove(name),
    };
}
