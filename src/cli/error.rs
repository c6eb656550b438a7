//! The error with which a command ends early, and the exit code for each cause.

pub type CommandResult<T = ()> = Result<T, CommandError>;

pub struct CommandError {
    pub cause: ErrorCause,
    /// The line for stderr; `None` if the exit code says all, or the line is printed already.
    pub message: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ErrorCause {
    /// The reader of standard output has left, as `head` does. That is not a failure.
    OutputClosed,
    /// Nothing was found, the request was refused, the sidecar is unreachable, or output failed.
    Failed,
    /// The command line, a setting or standard input is invalid.
    Usage,
}

impl ErrorCause {
    pub fn exit_code(self) -> u8 {
        match self {
            Self::OutputClosed => 0,
            Self::Failed => 1,
            Self::Usage => 2,
        }
    }
}

impl CommandError {
    pub fn silent(cause: ErrorCause) -> Self {
        Self { cause, message: None }
    }
}

pub fn failed(message: impl ToString) -> CommandError {
    CommandError { cause: ErrorCause::Failed, message: Some(message.to_string()) }
}

pub fn usage(message: impl ToString) -> CommandError {
    CommandError { cause: ErrorCause::Usage, message: Some(message.to_string()) }
}

/// Fails without a message unless the condition holds, as `grep` does if it finds nothing.
pub fn succeed_if(condition: bool) -> CommandResult {
    if condition { Ok(()) } else { Err(CommandError::silent(ErrorCause::Failed)) }
}
