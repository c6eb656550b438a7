//! The log of a node, across all its processes.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

const KEPT_LINES: usize = 400;

/// The latest lines, and counts that also cover the lines that are no longer kept.
#[derive(Default)]
pub struct Log {
    contents: Mutex<Contents>,
}

#[derive(Default)]
struct Contents {
    lines: VecDeque<String>,
    warnings: u32,
    panics: u32,
}

impl Log {
    pub fn push(&self, line: &str) {
        let mut contents = self.contents();

        // A scenario may set the clock any number of times, and each step rightly gets a line.
        if line.contains("level=warn") && !line.contains("a step of the clock") {
            contents.warnings += 1;
        }
        if line.contains("panicked") {
            contents.panics += 1;
        }

        if contents.lines.len() == KEPT_LINES {
            contents.lines.pop_front();
        }
        contents.lines.push_back(line.to_owned());
    }

    /// The latest lines, at most `count`.
    pub fn tail(&self, count: usize) -> Vec<String> {
        let lines = &self.contents().lines;
        lines.iter().skip(lines.len().saturating_sub(count)).cloned().collect()
    }

    /// How many of the kept lines contain this text.
    pub fn lines_with(&self, text: &str) -> usize {
        self.contents().lines.iter().filter(|line| line.contains(text)).count()
    }

    pub fn warnings(&self) -> u32 {
        self.contents().warnings
    }

    pub fn panics(&self) -> u32 {
        self.contents().panics
    }

    /// Forgets the lines, but not the counts.
    pub fn clear(&self) {
        self.contents().lines.clear();
    }

    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
