//! The log: logfmt on standard error, without ever blocking the caller.
//!
//! A write to a pipe that nobody reads blocks for ever. So lines go into a short queue, the
//! backlog, and a thread of its own writes them.

use crate::sys::clock;
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::sys::sync::lock;
use crate::sys::threads::supervise;
use log::{LevelFilter, Log, Metadata, Record};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread::ThreadId;
use std::time::Duration;

/// The number of panics in this process so far. Each one is our bug.
pub static PANICS: AtomicU64 = AtomicU64::new(0);

/// The number of lines dropped because standard error was read too slowly.
pub static LOST_LINES: AtomicU64 = AtomicU64::new(0);

/// A full backlog drops its oldest line, since the newest may say why the process ended.
const MAX_QUEUED_LINES: usize = 64;

/// How much of a key or prefix a line shows.
const MAX_QUOTED_CHARS: usize = 100;

/// How long an exiting process waits for its last lines to be written.
const MAX_WAIT_AT_EXIT: Duration = Duration::from_secs(1);

static BACKLOG: Mutex<LogBacklog> = Mutex::new(LogBacklog::new());
static BACKLOG_CHANGED: Condvar = Condvar::new();

/// Starts logging. Panics are counted and logged, at a bounded rate, wherever they happen.
pub fn start(level: LevelFilter) -> io::Result<()> {
    log::set_max_level(level);
    // A node that ran earlier in this process may have called `silence_other_threads`.
    lock(&BACKLOG).only_thread = None;

    // An earlier call, or a program that embeds the sidecar, may have set a logger already.
    if log::set_logger(&Logger).is_err() {
        return Ok(());
    }

    std::panic::set_hook(Box::new(report_panic));
    supervise("log", keep_writing)
}

/// Queues a line as it is, without time and level, behind the pending log lines.
pub fn print(line: String) {
    lock(&BACKLOG).push(line);
    BACKLOG_CHANGED.notify_all();
}

/// Drops the lines of all other threads from now on, so that the caller writes the last line.
pub fn silence_other_threads() {
    lock(&BACKLOG).only_thread = Some(std::thread::current().id());
}

/// A client's text for a log line: in quotes, escaped, and of bounded length.
pub fn abridged(text: &str) -> String {
    match text.char_indices().nth(MAX_QUOTED_CHARS) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}

struct Logger;

impl Log for Logger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() <= log::max_level()
    }

    fn log(&self, record: &Record<'_>) {
        if !self.enabled(record.metadata()) {
            return;
        }

        let now = humantime::format_rfc3339_millis(clock::now());
        let level = record.level().as_str().to_ascii_lowercase();
        let text = record.args().to_string();
        // Debug formatting adds quotes, and escapes line feeds.
        print(format!("ts={now} level={level} msg={text:?}"));
    }

    /// Waits up to [`MAX_WAIT_AT_EXIT`] for the backlog to be written.
    fn flush(&self) {
        let is_busy = |backlog: &mut LogBacklog| backlog.is_writing || !backlog.lines.is_empty();
        let _ = BACKLOG_CHANGED.wait_timeout_while(lock(&BACKLOG), MAX_WAIT_AT_EXIT, is_busy);
    }
}

fn report_panic(info: &PanicHookInfo<'_>) {
    static PANIC_LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

    PANICS.fetch_add(1, Relaxed);
    let Some(suffix) = PANIC_LOG.admit_line() else { return };

    let thread = std::thread::current();
    let name = thread.name().unwrap_or("unnamed");
    log::error!("bug: thread {name} panicked: {info}{suffix}");

    if name == "main" {
        // The process is about to exit.
        log::logger().flush();
    }
}

/// The thread that writes the backlog.
fn keep_writing() {
    let mut backlog = lock(&BACKLOG);
    loop {
        let next_line = backlog.pop();
        backlog.is_writing = next_line.is_some();

        if let Some(line) = next_line {
            drop(backlog);
            // One write per line, so that it does not interleave with other processes' output.
            let _ = std::io::stderr().write_all(line.as_bytes());
            backlog = lock(&BACKLOG);
        } else {
            // `flush` may be waiting for this moment.
            BACKLOG_CHANGED.notify_all();
            backlog = BACKLOG_CHANGED.wait(backlog).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

struct LogBacklog {
    lines: VecDeque<String>,
    /// The number of lines dropped since the last one was written.
    lost: u64,
    /// Whether a line has left the queue but is not written yet.
    is_writing: bool,
    /// Once the process is exiting, the only thread whose lines are accepted.
    only_thread: Option<ThreadId>,
}

impl LogBacklog {
    const fn new() -> Self {
        Self { lines: VecDeque::new(), lost: 0, is_writing: false, only_thread: None }
    }

    fn push(&mut self, line: String) {
        if self.only_thread.is_some_and(|thread| thread != std::thread::current().id()) {
            return;
        }

        if self.lines.len() == MAX_QUEUED_LINES {
            self.lines.pop_front();
            self.lost += 1;
            LOST_LINES.fetch_add(1, Relaxed);
        }
        self.lines.push_back(line);
    }

    /// The next line to write. It says how many lines were dropped before it, if any were.
    fn pop(&mut self) -> Option<String> {
        let line = self.lines.pop_front()?;
        Some(match std::mem::take(&mut self.lost) {
            0 => line + "\n",
            lost => format!("{line} lost_before={lost}\n"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_lines_are_kept_and_the_next_one_says_how_many_were_lost() {
        let mut backlog = LogBacklog::new();
        let lines = MAX_QUEUED_LINES + 2;
        for line in 0..lines {
            backlog.push(line.to_string());
        }

        assert_eq!(backlog.pop().as_deref(), Some("2 lost_before=2\n"));
        for line in 3..lines {
            assert_eq!(backlog.pop(), Some(format!("{line}\n")));
        }
        assert_eq!(backlog.pop(), None);
    }

    #[test]
    fn the_lines_of_silenced_threads_are_dropped() {
        let mut backlog =
            LogBacklog { only_thread: Some(std::thread::current().id()), ..LogBacklog::new() };

        backlog.push("exiting".into());
        std::thread::scope(|scope| drop(scope.spawn(|| backlog.push("peers joined".into()))));

        assert_eq!(backlog.lines, ["exiting"]);
    }
}
