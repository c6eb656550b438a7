//! The signals that ask the process to exit: SIGTERM and SIGINT.
//!
//! A signal handler may do very little. Ours sets a flag for the signal and writes a byte to a
//! pipe, on which the main thread waits (the self-pipe trick). Other threads can also wake the main
//! thread, with a [`Waker`].

use signal_hook::consts::{SIGINT, SIGPIPE, SIGTERM};
use std::cell::Cell;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

/// A repeat of the same signal within this time is ignored, since one request to exit can arrive
/// twice: the `timeout` command signals both the process and its group, and a shell may forward a
/// signal that the terminal has already delivered.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(1);

/// Receives signals.
pub struct Signals {
    /// Yields a byte for each signal and each wake-up.
    pipe: UnixStream,
    pub waker: Waker,
    /// The read timeout of `pipe`, remembered to save the system call that sets it.
    pipe_timeout: Cell<Duration>,
    flags: [Flag; 2],
    first: Cell<Option<FirstSignal>>,
}

/// Ends the current or the next [`Signals::wait`]. The default wakes nobody.
#[derive(Clone, Default)]
pub struct Waker(Option<Arc<UnixStream>>);

impl Waker {
    pub fn wake(&self) {
        let Some(mut pipe) = self.0.as_deref() else { return };

        // If the pipe is full, the wait ends anyway.
        let _ = pipe.write(&[0]);
    }
}

/// A signal that has arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Signal {
    /// `SIGTERM` or `SIGINT`.
    pub name: &'static str,
    /// A second signal asks for an immediate exit.
    pub is_second: bool,
}

/// Whether one kind of signal has arrived since it was last checked.
struct Flag {
    name: &'static str,
    is_raised: Arc<AtomicBool>,
}

#[derive(Clone, Copy)]
struct FirstSignal {
    name: &'static str,
    arrived_at: Instant,
}

impl Signals {
    /// Installs the handlers. A process with PID 1 has no default ones.
    pub fn new() -> io::Result<Self> {
        let (pipe, writer) = UnixStream::pair()?;
        writer.set_nonblocking(true)?;

        let install = |signal, name| -> io::Result<Flag> {
            let is_raised = Arc::default();
            // Handlers run in order: the flag must be set before the byte wakes the reader.
            signal_hook::flag::register(signal, Arc::clone(&is_raised))?;
            signal_hook::low_level::pipe::register(signal, writer.try_clone()?)?;
            Ok(Flag { name, is_raised })
        };
        let flags = [install(SIGTERM, "SIGTERM")?, install(SIGINT, "SIGINT")?];

        // Writing to a closed connection must fail, not kill the process. Rust's runtime ignores
        // SIGPIPE, but a program that calls `run` might not. Any handler will do, so this
        // one sets a flag that nobody reads.
        signal_hook::flag::register(SIGPIPE, Arc::default())?;

        let waker = Waker(Some(Arc::new(writer)));
        Ok(Self { pipe, waker, pipe_timeout: Cell::default(), flags, first: Cell::new(None) })
    }

    /// The next signal, if it arrives within `timeout` and before a wake-up.
    pub fn wait(&self, timeout: Duration) -> Option<Signal> {
        let deadline = Instant::now() + timeout;
        loop {
            self.set_pipe_timeout(deadline).ok()?;
            match (&self.pipe).read(&mut [0]) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(_) => return None,
            }

            let name = self.take_raised_flag()?;
            return classify(&self.first, name, Instant::now());
        }
    }

    fn set_pipe_timeout(&self, deadline: Instant) -> io::Result<()> {
        // Rounded up, since a timeout of zero is an error.
        let remaining = deadline.saturating_duration_since(Instant::now());
        let timeout = Duration::from_millis(remaining.as_millis() as u64 + 1);

        let previous = self.pipe_timeout.replace(timeout);
        if timeout != previous {
            self.pipe.set_read_timeout(Some(timeout))?;
        }
        Ok(())
    }

    /// Clears one raised flag, and returns the name of its signal.
    fn take_raised_flag(&self) -> Option<&'static str> {
        let raised = self.flags.iter().find(|flag| flag.is_raised.swap(false, SeqCst))?;
        Some(raised.name)
    }
}

/// Makes SIGTERM and SIGINT end the process at once, with this code, even if it has PID 1.
pub fn exit_on_signal(exit_code: i32) -> io::Result<()> {
    for signal in [SIGTERM, SIGINT] {
        let always = Arc::new(AtomicBool::new(true));
        signal_hook::flag::register_conditional_shutdown(signal, exit_code, always)?;
    }
    Ok(())
}

/// Tells a second signal from the first, which it records in `first_signal`. Returns `None` for a
/// duplicate of the first.
fn classify(
    first_signal: &Cell<Option<FirstSignal>>,
    name: &'static str,
    now: Instant,
) -> Option<Signal> {
    let Some(first) = first_signal.get() else {
        first_signal.set(Some(FirstSignal { name, arrived_at: now }));
        return Some(Signal { name, is_second: false });
    };

    let is_duplicate = first.name == name && now - first.arrived_at < DUPLICATE_WINDOW;
    if is_duplicate { None } else { Some(Signal { name, is_second: true }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_or_different_signal_is_a_second_one_but_a_quick_repeat_is_ignored() {
        let first = Cell::new(None);
        let now = Instant::now();
        let is_second =
            |name, delay| classify(&first, name, now + delay).map(|signal| signal.is_second);

        assert_eq!(is_second("SIGTERM", Duration::ZERO), Some(false));
        assert_eq!(is_second("SIGTERM", DUPLICATE_WINDOW / 2), None);
        assert_eq!(is_second("SIGINT", DUPLICATE_WINDOW / 2), Some(true));
        assert_eq!(is_second("SIGTERM", DUPLICATE_WINDOW), Some(true));
    }
}
