//! The *boundary fields* of an export. Its first record has the begin field, and its last has the
//! end field once the export is known to be complete. So a file with the first but without the
//! second was cut off, or its export has failed.
//!
//! They are fields of records, not header and trailer lines, so that every line is still a record
//! to whatever reads or filters the file.

use crate::cli::error::CommandResult;

pub const BEGIN_FIELD: &str = "exportBegins";
pub const END_FIELD: &str = "exportEnds";

pub type WriteLine<'a> = &'a mut dyn FnMut(&[u8]) -> CommandResult;

/// Holds each line back until it is known whether another follows.
pub struct BoundaryWriter<'a> {
    write: WriteLine<'a>,
    held_line: Option<String>,
}

impl<'a> BoundaryWriter<'a> {
    pub fn new(write: WriteLine<'a>) -> Self {
        Self { write, held_line: None }
    }

    pub fn write(&mut self, line: String) -> CommandResult {
        let Some(previous) = self.held_line.take() else {
            self.held_line = Some(with_field(&line, BEGIN_FIELD));
            return Ok(());
        };

        (self.write)(previous.as_bytes())?;
        self.held_line = Some(line);
        Ok(())
    }

    pub fn end(self, is_complete: bool) -> CommandResult {
        let Some(line) = self.held_line else { return Ok(()) };

        let line = if is_complete { with_field(&line, END_FIELD) } else { line };
        (self.write)(line.as_bytes())
    }
}

fn with_field(line: &str, field: &str) -> String {
    format!("{},\"{field}\":true}}\n", line.trim_suffix("}\n"))
}
