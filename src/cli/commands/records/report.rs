//! Counts what becomes of the input's keys, and prints notes and progress on stderr.

use crate::cli::output::note;
use crate::text::encoding::format_key_count;
use std::io::{self, IsTerminal, Write};

/// Further notes are dropped, since a large input could cause one for each line.
const MAX_NOTES: usize = 20;

/// Warnings are counted apart from notes, so that neither can crowd out the other.
const MAX_WARNINGS: usize = 20;

/// Moves the cursor to the start of the line, and erases the line.
const ERASE_LINE: &str = "\r\x1b[K";

#[derive(Default)]
pub struct Report {
    /// Whether the input had any key, and any value that is not empty.
    pub has_keys: bool,
    pub has_content: bool,
    /// Whether it had any key without the `--prefix`. Such keys count nowhere else.
    pub has_other_keys: bool,
    /// How many exports have begun in the input, and not ended.
    pub open_exports: isize,

    pub written: usize,
    /// Keys that `restore` has left alone, because they have a value or were deleted.
    pub kept: usize,
    pub deleted: usize,
    /// Keys that `restore` has skipped, because they have a TTL.
    pub expiring: usize,
    /// Keys with a fixed end that `import` has skipped, because they were deleted, as by a logout.
    pub ended_early: usize,
    /// Keys that were skipped, because their time is over.
    pub expired: usize,
    /// Exported defaults that were skipped, and those that have become ordinary values.
    pub defaults: usize,
    pub former_defaults: usize,
    /// Keys that were too large, or for which the map had no room.
    pub rejected: usize,

    is_silent: bool,
    notes_printed: usize,
    warnings_given: Vec<String>,
}

impl Report {
    /// For the second reading of an input, about which all has been said.
    pub fn silent() -> Self {
        Self { is_silent: true, ..Self::default() }
    }

    /// Tells the user something about the input as a whole.
    pub fn say(&self, text: &str) {
        if !self.is_silent {
            show_progress("");
            note(text);
        }
    }

    /// Counts a key that cannot be written, and tells the user why.
    pub fn reject(&mut self, line_number: usize, message: &str) {
        self.has_keys = true;
        self.rejected += 1;
        self.note(line_number, message);
    }

    /// Tells the user something about a line.
    pub fn note(&mut self, line_number: usize, text: &str) {
        if self.notes_printed < MAX_NOTES {
            self.notes_printed += 1;
            self.say_of_line(line_number, text);
        }
    }

    /// Prints a warning only for the first line that causes it.
    pub fn warn_once(&mut self, line_number: usize, warning: &str) {
        let count = self.warnings_given.len();
        if count > MAX_WARNINGS || self.warnings_given.iter().any(|given| given == warning) {
            return;
        }

        let text = if count < MAX_WARNINGS { warning } else { "further warnings are left out" };
        self.say_of_line(line_number, text);
        self.warnings_given.push(warning.to_owned());
    }

    fn say_of_line(&self, line_number: usize, text: &str) {
        self.say(&format!("line {line_number}: {text}"));
    }

    /// Ends the progress line. Returns the `outcome`, followed by the keys that it does not cover.
    pub fn summarize(&self, outcome: String) -> String {
        show_progress("");

        let others = [
            ("skipped ", self.deleted, " removed from the map since"),
            ("skipped ", self.expiring, " with a ttl, which --with-ttl restores"),
            ("skipped ", self.ended_early, " with a ttl deleted since, which --with-ttl writes"),
            ("skipped ", self.expired, " whose time is over"),
            ("skipped ", self.defaults, " with only a default"),
            ("", self.former_defaults, " turned from a default into a written value"),
            ("", self.rejected, " did not fit"),
        ];

        let mut summary = outcome;
        for (verb, count, reason) in others.into_iter().filter(|(_, count, _)| *count > 0) {
            summary += &format!("; {verb}{}{reason}", format_key_count(count));
        }
        summary
    }

    /// Shows how many keys have been written. The verb is in the past tense.
    pub fn show_written(&self, verb: &str) {
        show_progress(&format!("{verb} {}…", format_key_count(self.written)));
    }
}

/// Replaces the status line, if stderr is a terminal.
fn show_progress(text: &str) {
    if io::stderr().is_terminal() {
        let _ = write!(io::stderr(), "{ERASE_LINE}{text}");
    }
}
