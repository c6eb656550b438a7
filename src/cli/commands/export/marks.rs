//! Marks the first line of an export, and the last one once the export is known to be complete. So
//! a file that has the first mark without the second was cut off, or its export has failed.
//!
//! The marks are members of records, not lines of their own, so that every line is still a record
//! to whatever reads or filters the file.

use crate::cli::error::CommandResult;

pub const FIRST_MARK: &str = "exportBegins";
pub const LAST_MARK: &str = "exportEnds";

pub type WriteLine<'a> = &'a mut dyn FnMut(&[u8]) -> CommandResult;

/// Holds each line back until it is known whether another follows.
pub struct MarkingWriter<'a> {
    write: WriteLine<'a>,
    held_line: Option<String>,
}

impl<'a> MarkingWriter<'a> {
    pub fn new(write: WriteLine<'a>) -> Self {
        Self { write, held_line: None }
    }

    pub fn write(&mut self, line: String) -> CommandResult {
        let Some(previous) = self.held_line.take() else {
            self.held_line = Some(with_mark(&line, FIRST_MARK));
            return Ok(());
        };

        (self.write)(previous.as_bytes())?;
        self.held_line = Some(line);
        Ok(())
    }

    pub fn end(self, is_complete: bool) -> CommandResult {
        let Some(line) = self.held_line else { return Ok(()) };

        let line = if is_complete { with_mark(&line, LAST_MARK) } else { line };
        (self.write)(line.as_bytes())
    }
}

fn with_mark(line: &str, mark: &str) -> String {
    format!("{},\"{mark}\":true}}\n", line.trim_suffix("}\n"))
}
