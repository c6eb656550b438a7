//! Logs a warning if a check or a reload takes long, and aborts the hook at its time limit.

use crate::cli::output::note;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};

/// A hook that runs for this long is logged, and again whenever its time has doubled.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// Why a hook has failed, if it has.
pub type HookResult = Result<(), String>;

#[derive(Clone, Copy)]
pub struct Watchdog<'a> {
    /// What the log calls the hook.
    pub name: &'a str,
    pub limit: Duration,
}

impl Watchdog<'_> {
    /// Runs the task. Calling `abort` has to make it return.
    pub fn watch(
        self,
        abort: &(dyn Fn() + Sync),
        task: &mut dyn FnMut() -> HookResult,
    ) -> HookResult {
        let began_at = Instant::now();
        let is_done = &AtomicBool::new(false);

        let result = thread::scope(|scope| {
            let watch = move || self.wait(began_at, is_done, abort);
            let watcher = thread::Builder::new().spawn_scoped(scope, watch);

            // Without a thread, the hook still has to run.
            let result = task();
            is_done.store(true, SeqCst);
            watcher.iter().for_each(|watcher| watcher.thread().unpark());
            result
        });

        if result.is_err() && began_at.elapsed() >= self.limit {
            return Err(format!("given up after {} ms", self.limit.as_millis()));
        }
        result
    }

    fn wait(self, began_at: Instant, is_done: &AtomicBool, abort: &dyn Fn()) {
        let Self { name, limit } = self;
        let mut warn_after = WARN_AFTER;

        while !is_done.load(SeqCst) {
            let elapsed = began_at.elapsed();
            if elapsed >= limit {
                return abort();
            }
            if elapsed >= warn_after {
                let seconds = elapsed.as_secs();
                note(&format!(
                    "{name} has run for {seconds} s, and further changes wait for it; see \
                     --time-limit"
                ));
                warn_after = 2 * elapsed;
            }
            thread::park_timeout(limit.min(warn_after) - elapsed);
        }
    }
}
