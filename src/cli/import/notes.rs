//! What an import tells the user on stderr while it runs: remarks about lines, and its progress.

use super::mistakes::Warning;
use crate::cli::output::note;
use std::io::{self, IsTerminal, Write};

/// Further notes are dropped, since a large input could cause one for each line.
const MAX_NOTES: usize = 20;

/// Moves the cursor to the start of the line, and erases the line.
const ERASE_LINE: &str = "\r\x1b[K";

#[derive(Default)]
pub struct Notes {
    printed: usize,
    warnings_given: Vec<Warning>,
}

impl Notes {
    pub fn note(&mut self, line_number: usize, text: &str) {
        if self.printed < MAX_NOTES {
            self.printed += 1;
            clear_progress();
            note(&format!("line {line_number}: {text}"));
        }
    }

    /// Prints a warning only for the first line that causes it.
    pub fn warn_once(&mut self, line_number: usize, warning: Warning) {
        if self.printed < MAX_NOTES && !self.warnings_given.contains(&warning) {
            self.note(line_number, &warning.to_string());
            self.warnings_given.push(warning);
        }
    }
}

/// Replaces the status line, if stderr is a terminal.
pub fn show_progress(text: &str) {
    if io::stderr().is_terminal() {
        let _ = write!(io::stderr(), "{ERASE_LINE}{text}");
    }
}

pub fn clear_progress() {
    show_progress("");
}
