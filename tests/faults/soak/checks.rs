//! What must hold after a soak. Each check prints a line that begins with "ok" or "not ok".

use super::honest::{CLASSES, Record, milliseconds};
use super::hostile::{Applied, all_attacks};
use super::sidecar::Sidecar;
use crate::attacker::http_port;
use crate::harness::wait::poll;
use crate::http;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

/// How long the nodes have after the attacks to agree and to free memory.
const SETTLE_LIMIT: Duration = Duration::from_secs(60);
const POLL_EVERY: Duration = Duration::from_millis(200);

/// 99 of 100 honest requests of a class take less than this while the attacks last.
const P99_LIMIT: Duration = Duration::from_millis(50);

/// [`P99_LIMIT`] applies only to soaks of at least this length, for which somebody keeps the
/// machine free. In a short soak among other tests it would judge the machine.
const P99_JUDGED_FROM: Duration = Duration::from_secs(600);

/// What may be resident at the end beyond what was at the beginning.
const GROWTH_LIMIT_KIB: u64 = 2 * 1024;

/// How many wrong responses or lost values are printed.
const EXAMPLES_SHOWN: usize = 10;

/// The counters of `/stats` that the attacks must have raised on each node.
const COUNTERS: [&str; 8] = [
    "nBadHttpReqs",
    "nHttpTruncated",
    "nHttpAbandoned",
    "nConnectionLimitReached",
    "nRefusedBusy",
    "nRefusedGrammar",
    "nRefusedCluster",
    "nFailedInSyncs",
];

/// A sidecar, and its figures from before the attacks.
pub struct Watched<'a> {
    sidecar: &'a Sidecar,
    resident_kib: u64,
    cpu_ms: u64,
    counters: [u64; COUNTERS.len()],
}

impl<'a> Watched<'a> {
    pub fn begin(sidecar: &'a Sidecar) -> io::Result<Self> {
        let resident_kib = sidecar.resident_kib();
        let counters = read_counters(sidecar);
        sidecar.forget_peak()?;
        Ok(Self { sidecar, resident_kib, cpu_ms: sidecar.cpu_ms(), counters })
    }
}

#[derive(Default)]
pub struct Checks {
    pub passed: u32,
    pub failed: u32,
}

impl Checks {
    pub fn honest_requests_were_quick(&mut self, attacked: &Record, soak_time: Duration) {
        for class in CLASSES {
            let p99 = attacked.percentile(class, 99);
            let finding = format!("p99 of {} is {}", class.name(), milliseconds(p99));
            let limit = format!("less than {} ms", P99_LIMIT.as_millis());

            if soak_time < P99_JUDGED_FROM {
                println!("# {finding}; judged in longer runs: {limit}");
            } else {
                self.check(p99.is_some_and(|p99| p99 < P99_LIMIT), &format!("{finding}, {limit}"));
            }
        }
    }

    pub fn attacks_were_applied(&mut self, applied: &Applied) {
        for attack in all_attacks() {
            let count = applied.count(&attack);
            self.check(count > 0, &format!("{}: applied {count} times", attack.name));
        }
    }

    pub fn attacks_were_counted(&mut self, before: &Watched) {
        let now = read_counters(before.sidecar);

        let mut have_all_risen = true;
        let mut rises = Vec::new();
        for (index, name) in COUNTERS.iter().enumerate() {
            let rise = now[index].saturating_sub(before.counters[index]);
            have_all_risen &= rise > 0;
            rises.push(format!("{name} +{rise}"));
        }

        let text = format!("{} has counted: {}", before.sidecar.name, rises.join(", "));
        self.check(have_all_risen, &text);
    }

    pub fn honest_requests_were_right(&mut self, quiet: &Record, attacked: &Record) {
        let wrong = [&quiet.wrong[..], &attacked.wrong].concat();
        print_examples(&wrong);

        let text = format!("{} of {} honest requests went wrong", wrong.len(), attacked.requests());
        self.check(wrong.is_empty(), &text);
    }

    /// Also deletes the values that the attacks have left behind.
    pub fn maps_are_the_same(&mut self, sidecars: &[Sidecar]) -> io::Result<()> {
        // A value that is still on its way would arrive after its deletion, and take memory.
        wait_for_same_maps(sidecars);
        for target in http_port::leftovers() {
            http::open(sidecars[0].http)?.request("DELETE", &target, &[], b"")?;
        }

        self.check(wait_for_same_maps(sidecars), "all nodes hold the same in the end");
        Ok(())
    }

    /// Each node must have the last acknowledged value of each key.
    pub fn no_value_is_lost(
        &mut self,
        sidecars: &[Sidecar],
        values: BTreeMap<String, Vec<u8>>,
    ) -> io::Result<()> {
        let mut lost = Vec::new();
        for Sidecar { name, http, .. } in sidecars {
            let mut connection = http::open(*http)?;
            for (key, value) in &values {
                let response = connection.request("GET", &format!("/map/{key}"), &[], b"")?;
                if response.body != *value {
                    lost.push(format!("{name} has another value of {key}: {}", response.status));
                }
            }
        }
        print_examples(&lost);

        let all = values.len() * sidecars.len();
        let text =
            format!("{} of {all} values are lost, {} on each node", lost.len(), values.len());
        self.check(lost.is_empty(), &text);
        Ok(())
    }

    pub fn process_has_recovered(&mut self, before: &Watched, peak_kib: u64, lasted: Duration) {
        let sidecar = before.sidecar;
        let name = &sidecar.name;
        let has_shrunk =
            settles(|| sidecar.resident_kib() <= before.resident_kib + GROWTH_LIMIT_KIB);

        let cpu_time = Duration::from_millis(sidecar.cpu_ms().saturating_sub(before.cpu_ms));
        let text = format!(
            "{name} has {} KiB resident: {} at the beginning, {peak_kib} at most; \
             {:.0} % of a core",
            sidecar.resident_kib(),
            before.resident_kib,
            100.0 * cpu_time.div_duration_f64(lasted)
        );
        self.check(has_shrunk, &text);
        self.check(sidecar.is_same_process(), &format!("{name} is the same process"));
    }

    fn check(&mut self, holds: bool, text: &str) {
        if holds {
            self.passed += 1;
            println!("ok - {text}");
        } else {
            self.failed += 1;
            println!("not ok - {text}");
        }
    }
}

/// Waits until all nodes have the same digest, and returns whether that happened in time.
pub fn wait_for_same_maps(sidecars: &[Sidecar]) -> bool {
    settles(|| {
        let digests: Vec<_> =
            sidecars.iter().map(|sidecar| sidecar.stats().remove("digest")).collect();
        digests[0].is_some() && digests.iter().all(|digest| *digest == digests[0])
    })
}

/// Waits until a condition holds, and returns whether it did within [`SETTLE_LIMIT`].
fn settles(mut holds: impl FnMut() -> bool) -> bool {
    poll(SETTLE_LIMIT, POLL_EVERY, || if holds() { Ok(()) } else { Err(()) }).is_ok()
}

fn read_counters(sidecar: &Sidecar) -> [u64; COUNTERS.len()] {
    let stats = sidecar.stats();
    COUNTERS.map(|name| stats.get(name).and_then(|count| count.parse().ok()).unwrap_or(0))
}

fn print_examples(texts: &[String]) {
    for text in texts.iter().take(EXAMPLES_SHOWN) {
        println!("# {text}");
    }
}
