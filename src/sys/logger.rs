//! The log: logfmt or JSON on standard error, without ever blocking the caller.
//!
//! A write to a pipe that nobody reads blocks for ever. So callers put their lines into a short
//! queue, the *backlog*, and a dedicated thread writes them out. `LOG_CHANGES` can produce
//! thousands of lines at once. Those lines wait in a second queue, so that they cannot crowd out
//! other lines.

use crate::sys::clock;
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::sys::sync::lock;
use crate::sys::threads::supervise;
use crate::text::log_fields::{LogValue, quoted};
use log::{Level, LevelFilter, Log, Metadata, Record};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread::ThreadId;
use std::time::Duration;

pub use crate::text::log_fields::LogFormat;

/// The number of panics in this process so far. Each one is our bug.
pub static PANICS: AtomicU64 = AtomicU64::new(0);

/// The number of lines dropped because standard error was read too slowly.
pub static LOST_LINES: AtomicU64 = AtomicU64::new(0);

/// A full backlog drops its oldest line, since the newest may say why the process ended.
const MAX_QUEUED_LINES: usize = 64;

/// The memory for lines about changes that are not written yet: enough for 1 000 deletions, even of
/// values that have to be cut.
pub const CHANGE_BACKLOG_BYTES: usize = 2 * 1024 * 1024;

/// What such a line takes beyond its text: its place in the queue, and the allocator's share.
const CHANGE_OVERHEAD_BYTES: usize = 128;

/// How much of a key or prefix a line shows.
const MAX_QUOTED_CHARS: usize = 100;

/// How long an exiting process waits for its last lines to be written.
const MAX_WAIT_AT_EXIT: Duration = Duration::from_secs(1);

/// False before [`start`], and in a program that has set a logger of its own.
static IS_OUR_LOGGER: AtomicBool = AtomicBool::new(false);

static IS_JSON: AtomicBool = AtomicBool::new(false);

static BACKLOG: Mutex<LogBacklog> = Mutex::new(LogBacklog::new());
static BACKLOG_CHANGED: Condvar = Condvar::new();

/// Makes each line a JSON object from now on, even before [`start`] and without it.
pub fn switch_to_json() {
    IS_JSON.store(true, Relaxed);
    std::panic::set_hook(Box::new(report_panic));
}

/// Starts logging. Panics are counted and logged, at a bounded rate, wherever they happen.
pub fn start(level: LevelFilter) -> io::Result<()> {
    log::set_max_level(level);
    // A node that ran earlier in this process may have called `silence_other_threads`.
    lock(&BACKLOG).only_thread = None;

    // An earlier call, or a program that calls `run`, may have set a logger already.
    if log::set_logger(&Logger).is_err() {
        return Ok(());
    }

    IS_OUR_LOGGER.store(true, Relaxed);
    std::panic::set_hook(Box::new(report_panic));
    supervise("log", keep_writing)
}

/// Writes a message for the user at once. Unlike `eprintln!`, it does not panic if that fails.
pub fn write_message(level: Level, message: &str) {
    let _ = io::stderr().write_all(end_line(begin_message(level, message)).as_bytes());
}

/// Like [`write_message`], but behind the pending lines, and without blocking.
pub fn queue_message(level: Level, message: &str) {
    queue(begin_message(level, message));
}

fn queue(line: String) {
    lock(&BACKLOG).push(line);
    BACKLOG_CHANGED.notify_all();
}

/// Logs a change, at any level. `add_fields` is not called if the line would be dropped.
pub fn log_change(message: &str, add_fields: &dyn Fn(&mut String)) {
    if !IS_OUR_LOGGER.load(Relaxed) {
        let mut text = format!("msg={message:?}");
        add_fields(&mut text);
        log::info!("{text}");
        return;
    }

    // The line is formatted without the lock, which the report of a panic would need.
    let is_admitted = lock(&BACKLOG).changes.admit();
    if is_admitted {
        let mut line = begin_line(Level::Info, message);
        add_fields(&mut line);
        lock(&BACKLOG).changes.push(line);
    }
    BACKLOG_CHANGED.notify_all();
}

/// Another program's logger gets logfmt, as the text of its own message.
pub fn add_field(line: &mut String, name: &str, value: LogValue<'_>) {
    let is_json = IS_JSON.load(Relaxed) && IS_OUR_LOGGER.load(Relaxed);
    let format = if is_json { LogFormat::Json } else { LogFormat::Logfmt };
    format.add(line, name, value);
}

/// A line stays open for further fields until [`end_line`].
fn begin_line(level: Level, message: &str) -> String {
    let now = humantime::format_rfc3339_millis(clock::now());
    if !IS_JSON.load(Relaxed) {
        // Debug formatting adds quotes, and escapes line feeds.
        return format!("ts={now} level={} msg={message:?}", level.as_str().to_ascii_lowercase());
    }

    let severity = if level == Level::Warn { "WARNING" } else { level.min(Level::Debug).as_str() };
    format!(r#"{{"time":"{now}","severity":"{severity}","message":{}"#, quoted(message))
}

fn begin_message(level: Level, message: &str) -> String {
    if IS_JSON.load(Relaxed) {
        begin_line(level, message)
    } else {
        format!("gossip-sidecar: {message}")
    }
}

fn end_line(line: String) -> String {
    line + if IS_JSON.load(Relaxed) { "}\n" } else { "\n" }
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

        queue(begin_line(record.level(), &record.args().to_string()));
    }

    /// Waits up to [`MAX_WAIT_AT_EXIT`] for the backlog to be written.
    fn flush(&self) {
        let is_busy = |backlog: &mut LogBacklog| {
            backlog.is_writing || !backlog.lines.is_empty() || !backlog.changes.queue.is_empty()
        };
        let _ = BACKLOG_CHANGED.wait_timeout_while(lock(&BACKLOG), MAX_WAIT_AT_EXIT, is_busy);
    }
}

fn report_panic(info: &PanicHookInfo<'_>) {
    static PANIC_LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

    PANICS.fetch_add(1, Relaxed);
    let Some(suffix) = PANIC_LOG.admit_line() else { return };

    let thread = std::thread::current();
    let name = thread.name().unwrap_or("unnamed");
    let message = format!("bug: thread {name} panicked: {info}{suffix}");
    if !IS_OUR_LOGGER.load(Relaxed) {
        return write_message(Level::Error, &message);
    }
    log::error!("{message}");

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
    changes: ChangeBacklog,
    /// Whether a line has left the queue but is not written yet.
    is_writing: bool,
    /// Once the process is exiting, the only thread whose lines are accepted.
    only_thread: Option<ThreadId>,
}

impl LogBacklog {
    const fn new() -> Self {
        Self {
            lines: VecDeque::new(),
            lost: 0,
            changes: ChangeBacklog { queue: VecDeque::new(), bytes: 0 },
            is_writing: false,
            only_thread: None,
        }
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
        let Some(mut line) = self.lines.pop_front() else {
            return self.changes.pop().map(end_line);
        };

        if let lost @ 1.. = std::mem::take(&mut self.lost) {
            add_field(&mut line, "lost_before", LogValue::Number(lost));
        }
        Some(end_line(line))
    }
}

/// The lines about changes. A full backlog drops the newest, because the first change of a key has
/// the value that somebody will want back.
struct ChangeBacklog {
    queue: VecDeque<QueuedChange>,
    bytes: usize,
}

enum QueuedChange {
    Line(Box<str>),
    /// Stands in the place of this many lines.
    Dropped(u64),
}

impl ChangeBacklog {
    /// Whether there is room for another line. If not, the line counts as dropped.
    fn admit(&mut self) -> bool {
        if self.bytes < CHANGE_BACKLOG_BYTES {
            return true;
        }

        LOST_LINES.fetch_add(1, Relaxed);
        match self.queue.back_mut() {
            Some(QueuedChange::Dropped(count)) => *count += 1,
            _ => self.queue.push_back(QueuedChange::Dropped(1)),
        }
        false
    }

    fn push(&mut self, line: String) {
        self.bytes += line.len() + CHANGE_OVERHEAD_BYTES;
        self.queue.push_back(QueuedChange::Line(line.into()));
    }

    fn pop(&mut self) -> Option<String> {
        match self.queue.pop_front()? {
            QueuedChange::Line(line) => {
                self.bytes -= line.len() + CHANGE_OVERHEAD_BYTES;
                Some(line.into())
            }
            QueuedChange::Dropped(count) => {
                let mut line = begin_line(Level::Warn, "changes not logged");
                add_field(&mut line, "dropped", LogValue::Number(count));
                Some(line)
            }
        }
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
    fn changes_give_way_to_other_lines_and_those_that_were_dropped_are_counted_in_their_place() {
        let mut backlog = LogBacklog::new();
        let log_change = |backlog: &mut LogBacklog, line: String| {
            if backlog.changes.admit() {
                backlog.changes.push(line);
            }
        };

        let half = "x".repeat(CHANGE_BACKLOG_BYTES / 2);
        for _ in 0..5 {
            log_change(&mut backlog, half.clone());
        }
        backlog.push("other".into());

        assert_eq!(backlog.pop().as_deref(), Some("other\n"));
        assert_eq!(backlog.pop(), Some(format!("{half}\n")));
        log_change(&mut backlog, "later".into());

        assert_eq!(backlog.pop(), Some(format!("{half}\n")));
        assert!(backlog.pop().unwrap().ends_with(" dropped=3\n"));
        assert_eq!(backlog.pop().as_deref(), Some("later\n"));
        assert_eq!(backlog.pop(), None);
    }

    /// The logger belongs to the process, so this test starts itself again to have one of its own.
    #[test]
    fn a_panic_is_one_object_in_json_with_or_without_the_logs_thread() {
        if std::env::var_os("AS_PROGRAM").is_some() {
            switch_to_json();
            let _ = std::panic::catch_unwind(|| panic!("first\nline"));
            start(LevelFilter::Info).unwrap();
            let _ = std::panic::catch_unwind(|| panic!("second\nline"));
            return log::logger().flush();
        }

        let mut program = std::process::Command::new(std::env::current_exe().unwrap());
        program.arg("a_panic_is_one_object").env("AS_PROGRAM", "1");
        let log = String::from_utf8(program.output().unwrap().stderr).unwrap();

        assert_eq!(log.lines().count(), 2, "{log}");
        for line in log.lines() {
            let object: serde_json::Value = serde_json::from_str(line).unwrap();
            assert_eq!(object["severity"], "ERROR");
            assert!(object["message"].as_str().unwrap().ends_with("\nline"), "{line}");
        }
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
