//! The signals that ask the process to exit: SIGTERM and SIGINT.

use signal_hook::consts::{SIGINT, SIGPIPE, SIGTERM};
use std::cell::Cell;
use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

/// A repeat of the same signal within this time is ignored: `timeout` signals both the process and its
/// group, and a shell or supervisor may forward a signal that the terminal has already delivered.
const REPEATED_FOR: Duration = Duration::from_secs(1);

/// A signal that has arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Signal {
    /// `SIGTERM` or `SIGINT`.
    pub name: &'static str,
    /// A second signal asks for an immediate exit.
    pub is_second: bool,
}

/// Receives signals.
pub struct Signals {
    /// A byte for each signal.
    pipe: UnixStream,
    /// The read timeout that is set on `pipe`.
    timeout: Cell<Duration>,
    /// Each signal's name, and whether it has arrived since it was last checked.
    arrived: [(&'static str, Arc<AtomicBool>); 2],
    first: Cell<Option<(&'static str, Instant)>>,
}

impl Signals {
    /// Installs the handlers. A process with PID 1 has no default ones.
    pub fn new() -> io::Result<Self> {
        let (pipe, writer) = UnixStream::pair()?;
        let arrived = [("SIGTERM", Arc::default()), ("SIGINT", Arc::default())];
        for ((_, arrived), signal) in arrived.iter().zip([SIGTERM, SIGINT]) {
            // Handlers run in order: the flag must be set before the byte wakes the reader.
            signal_hook::flag::register(signal, Arc::clone(arrived))?;
            signal_hook::low_level::pipe::register(signal, writer.try_clone()?)?;
        }
        // Writing to a closed connection must fail, not kill the process. Rust's runtime ignores SIGPIPE, but a
        // program that embeds the sidecar may not.
        signal_hook::flag::register(SIGPIPE, Arc::default())?;
        Ok(Self { pipe, timeout: Cell::default(), arrived, first: Cell::new(None) })
    }

    /// The next signal, if it arrives within `limit`.
    pub fn wait(&self, limit: Duration) -> Option<Signal> {
        let until = Instant::now() + limit;
        loop {
            // A timeout of zero is an error.
            let left = until.saturating_duration_since(Instant::now());
            let left = Duration::from_millis(left.as_millis() as u64 + 1);
            if self.timeout.replace(left) != left {
                self.pipe.set_read_timeout(Some(left)).ok()?;
            }
            match (&self.pipe).read(&mut [0]) {
                // Two signals of one kind share a flag, so the second byte may find it cleared.
                Ok(_) => {
                    let mut arrived = self.arrived.iter().filter(|(_, it)| it.swap(false, SeqCst));
                    let name = arrived.next().map(|&(name, _)| name);
                    let signal = name.and_then(|name| classify(&self.first, name, Instant::now()));
                    if signal.is_some() {
                        return signal;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return None,
            }
        }
    }
}

/// Tells a first signal from a second one; `None` for a mere repeat.
fn classify(
    first: &Cell<Option<(&'static str, Instant)>>,
    name: &'static str,
    now: Instant,
) -> Option<Signal> {
    match first.get() {
        None => {
            first.set(Some((name, now)));
            Some(Signal { name, is_second: false })
        }
        Some((first, at)) if first == name && now.duration_since(at) < REPEATED_FOR => None,
        Some(_) => Some(Signal { name, is_second: true }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_signal_counts_again_after_a_second_and_another_at_once() {
        let first = Cell::new(None);
        let now = Instant::now();
        let is_second = |name, after| classify(&first, name, now + after).map(|it| it.is_second);
        assert_eq!(is_second("SIGTERM", Duration::ZERO), Some(false));
        assert_eq!(is_second("SIGTERM", REPEATED_FOR / 2), None);
        assert_eq!(is_second("SIGINT", REPEATED_FOR / 2), Some(true));
        assert_eq!(is_second("SIGTERM", REPEATED_FOR), Some(true));
    }
}
