//! From what was measured to the figures that are printed.

use crate::harness::process::Process;
use std::time::Duration;

/// Measured times.
#[derive(Default)]
pub struct Samples {
    times: Vec<Duration>,
}

impl Samples {
    pub fn push(&mut self, time: Duration) {
        self.times.push(time);
    }

    pub fn append(&mut self, other: Self) {
        self.times.extend(other.times);
    }

    /// The sample nearest to this share of the way from the shortest to the longest, in ms.
    pub fn percentile_ms(&self, share: f64) -> f64 {
        self.ranked_ms(share, f64::round)
    }

    /// Like [`Self::percentile_ms`], but between two samples it takes the shorter one.
    pub fn lower_percentile_ms(&self, share: f64) -> f64 {
        self.ranked_ms(share, f64::floor)
    }

    fn ranked_ms(&self, share: f64, round: fn(f64) -> f64) -> f64 {
        let mut sorted = self.times.clone();
        sorted.sort();

        let rank = round((sorted.len() - 1) as f64 * share) as usize;
        sorted[rank].as_secs_f64() * 1e3
    }
}

/// The CPU time that a process has used so far, known to 10 ms.
pub fn cpu_time(process: &Process) -> Duration {
    Duration::from_millis(process.proc_dir().cpu_ms().expect("the process is running"))
}

pub fn percent_of_a_core(cpu_time: Duration, elapsed: Duration) -> f64 {
    100.0 * cpu_time.div_duration_f64(elapsed)
}
