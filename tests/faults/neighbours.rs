//! Busy neighbours: a sidecar shares its processor with whatever runs beside it.

use crate::harness::procfs::ProcDir;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// With two, a node that wants a whole processor gets a third of one.
const THREADS_A_PROCESSOR: usize = 2;
/// The threads end after this time in any case.
const LIMIT: Duration = Duration::from_secs(120);

/// Threads that spin until this is dropped. Unlike processes, they cannot outlive this program.
pub struct Neighbours {
    should_stop: Arc<AtomicBool>,
    /// Each returns the milliseconds of CPU time that it got.
    threads: Vec<JoinHandle<u64>>,
}

impl Neighbours {
    /// Makes every processor busy.
    pub fn start() -> Self {
        let began = Instant::now();
        let should_stop = Arc::<AtomicBool>::default();
        let processors = std::thread::available_parallelism().map_or(1, usize::from);

        let neighbour = |_| {
            let should_stop = should_stop.clone();
            std::thread::spawn(move || {
                while !should_stop.load(Relaxed) && began.elapsed() < LIMIT {
                    std::hint::spin_loop();
                }
                ProcDir { path: "/proc/thread-self".into() }.cpu_ms().unwrap_or(0)
            })
        };

        let threads = (0..processors * THREADS_A_PROCESSOR).map(neighbour).collect();
        Self { should_stop, threads }
    }

    /// Ends the threads. It is an error if they have had no processor time.
    pub fn stop(mut self) -> Result<(), String> {
        self.should_stop.store(true, Relaxed);

        let taken_ms: u64 = self.threads.drain(..).filter_map(|thread| thread.join().ok()).sum();
        if taken_ms == 0 {
            return Err("the busy neighbours have had no processor time".into());
        }
        Ok(())
    }
}

impl Drop for Neighbours {
    fn drop(&mut self) {
        self.should_stop.store(true, Relaxed);
    }
}
