//! Reading standard input.
//!
//! Under `kubectl exec` a command shares the sidecar's memory limit. So a command never buffers
//! more input than the sidecar could accept.

use crate::cli::client::ApiClient;
use crate::cli::error::{CommandError, CommandResult, failed, usage};
use crate::cli::output::note;
use crate::sys::threads::supervise;
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::time::Duration;

/// Up to this much is read without asking the sidecar for its limit.
pub const SHORT_INPUT_BYTES: usize = 256 * 1024;

/// The limit for input that has to be held in memory to be checked as a whole.
pub const MAX_HELD_MIB: usize = 8;
pub const MAX_HELD_BYTES: usize = MAX_HELD_MIB * 1024 * 1024;

/// How long a failed command keeps discarding its input.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(30);

/// A command that waits for a terminal in silence seems to hang.
pub fn note_if_terminal(alternative: &str) {
    if io::stdin().is_terminal() {
        note(&format!(
            "reading from the terminal until Ctrl-D; or press Ctrl-C, and {alternative}"
        ));
    }
}

/// Stays at the end of its input. A terminal reports each Ctrl-D only once, and then waits again.
pub struct UntilEnd<'a> {
    unfinished: Option<&'a File>,
}

impl<'a> UntilEnd<'a> {
    pub fn new(input: &'a File) -> Self {
        Self { unfinished: Some(input) }
    }
}

impl Read for UntilEnd<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(input) = &mut self.unfinished else { return Ok(0) };

        let bytes = input.read(buffer)?;
        if bytes == 0 && !buffer.is_empty() {
            self.unfinished = None;
        }
        Ok(bytes)
    }
}

/// Reads all input as one value.
pub fn read_value(client: &ApiClient<'_>) -> CommandResult<Vec<u8>> {
    let mut value = Vec::new();
    read_up_to(&mut value, SHORT_INPUT_BYTES)?;
    if value.len() < SHORT_INPUT_BYTES {
        return Ok(value);
    }

    let max_bytes = client.max_value_bytes().map_err(report_and_discard_input)?;
    read_up_to(&mut value, max_bytes + 1)?;
    if value.len() > max_bytes {
        return Err(report_and_discard_input(failed(format!(
            "the value is longer than {max_bytes} bytes (MAX_VALUE_BYTES): the sidecar refuses \
             that (413)"
        ))));
    }
    Ok(value)
}

/// Appends to `value` until it has `length` bytes, or the input ends.
fn read_up_to(value: &mut Vec<u8>, length: usize) -> CommandResult {
    let missing = length.saturating_sub(value.len());
    match io::stdin().take(missing as u64).read_to_end(value) {
        Ok(_) => Ok(()),
        Err(error) => Err(failed(format!("cannot read the value from standard input: {error}"))),
    }
}

pub fn unreadable(error: io::Error) -> CommandError {
    usage(format!("cannot read the input: {error}"))
}

/// Prints the error's message, reads the input to its end, and returns the error without the
/// message. `kubectl exec -i` hangs if a command exits before it has read all of its input.
pub fn report_and_discard_input(error: CommandError) -> CommandError {
    if let Some(message) = &error.message {
        note(message);
    }

    if !io::stdin().is_terminal() {
        discard_input(error.cause.exit_code());
    }
    CommandError::silent(error.cause)
}

/// If the input does not end in time, the process exits with `exit_code`.
fn discard_input(exit_code: u8) {
    let exit_after_timeout = move || {
        std::thread::sleep(DISCARD_TIMEOUT);
        std::process::exit(exit_code.into());
    };
    let timer_started = supervise("timeout", exit_after_timeout);
    if timer_started.is_err() {
        // Without a timeout, endless input would keep the command from ever ending.
        return;
    }

    let mut buffer = [0; 8192];
    while io::stdin().read(&mut buffer).is_ok_and(|bytes| bytes > 0) {}
}
