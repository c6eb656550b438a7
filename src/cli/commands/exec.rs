//! `watch --exec COMMAND`: runs a shell command for a change of a key.

use crate::cli::error::{CommandResult, failed};
use crate::cli::output::note;
use std::io::Write;
use std::process::{Command, Stdio};

/// Linux limits an environment variable to 128 KiB, including its name.
const MAX_VARIABLE_BYTES: usize = 128 * 1024 - "VALUE=\0".len();

/// Runs the command and waits for it. It gets the variables `EVENT`, `KEY` and `VALUE`, and the
/// value on its standard input. If it fails, that is only noted, and the watch goes on.
pub fn run(command: &str, key: &str, value: Option<&[u8]>) -> CommandResult {
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).stdin(Stdio::piped());
    shell.env("EVENT", if value.is_some() { "put" } else { "delete" });
    set_or_unset(&mut shell, "KEY", Some(key));
    set_or_unset(&mut shell, "VALUE", value.and_then(|value| std::str::from_utf8(value).ok()));

    let cannot_run = |error| failed(format!("cannot run {command:?} with sh: {error}"));
    let mut child = shell.spawn().map_err(cannot_run)?;
    if let Some(mut input) = child.stdin.take() {
        // The command may exit without reading its input.
        let _ = input.write_all(value.unwrap_or_default());
    }

    let status = child.wait().map_err(cannot_run)?;
    if !status.success() {
        note(&format!("{command:?} for {key:?}: {status}"));
    }
    Ok(())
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
