//! Busy neighbours: a sidecar shares its processor with whatever runs beside it.

use crate::harness::procfs::ProcDir;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// So many for each processor: a node that is as busy gets a third of one.
const FOR_EACH_PROCESSOR: usize = 2;
/// Each ends after this time in any case.
const LIMIT: Duration = Duration::from_secs(120);

/// Threads of this process that never wait, so that none outlives it. They end when this is dropped.
pub struct Neighbours {
    began: Instant,
    processors: usize,
    ends: Arc<AtomicBool>,
    threads: Vec<JoinHandle<u64>>,
}

impl Neighbours {
    /// Makes every processor busy.
    pub fn start() -> Self {
        let began = Instant::now();
        let ends = Arc::<AtomicBool>::default();
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let neighbour = |_| {
            let ends = ends.clone();
            std::thread::spawn(move || {
                while !ends.load(Relaxed) && began.elapsed() < LIMIT {
                    std::hint::spin_loop();
                }
                ProcDir { path: "/proc/thread-self".into() }.cpu_ms().unwrap_or(0)
            })
        };
        let threads = (0..processors * FOR_EACH_PROCESSOR).map(neighbour).collect();
        Self { began, processors, ends, threads }
    }

    /// Ends them, and returns the share of all processors that they have had; an error if that was nothing. It is
    /// small where others keep the processors busy, too.
    pub fn stop(mut self) -> Result<f64, String> {
        let available_ms = self.began.elapsed().as_millis() as f64 * self.processors as f64;
        self.ends.store(true, Relaxed);
        let taken_ms: u64 = self.threads.drain(..).filter_map(|thread| thread.join().ok()).sum();
        if taken_ms == 0 {
            return Err("the busy neighbours have had no processor time".into());
        }
        Ok(taken_ms as f64 / available_ms)
    }
}

impl Drop for Neighbours {
    fn drop(&mut self) {
        self.ends.store(true, Relaxed);
    }
}
