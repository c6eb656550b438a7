//! The exceptions to the promises that the manual names, and how often a swarm may need each.

use crate::scenarios::{Tally, is_search};

/// Runs beyond a cap that chance may explain, so that a small swarm does not fail by bad luck. A
/// lower cap is its own allowance.
const RUNS_BY_CHANCE: u64 = 10;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Excuse {
    pub name: &'static str,
    /// The most runs in a thousand that may need the excuse: up to twice the usual rate, which
    /// `./test.sh swarm` prints.
    cap: u64,
}

const fn excuse(name: &'static str, cap: u64) -> Excuse {
    Excuse { name, cap }
}

pub const SKIPS_CUT_OFF: Excuse = excuse("skipped: out of reach, and not listed as ready", 130);
pub const SKIPS_AFTER_LOSS: Excuse = excuse("skipped: a first call has just been lost", 120);
pub const DEAD_NODE: Excuse = excuse("504: a node has just died", 150);
pub const OUT_OF_REACH: Excuse = excuse("504: a ready pod is out of reach", 180);
pub const FROZEN_DNS: Excuse = excuse("504: DNS is frozen", 300);
pub const LAST_POD: Excuse = excuse("504: the last pod cannot tell yet if it is cut off", 80);
pub const WITHHELD: Excuse = excuse("504: a restored pod withholds keys from its first peer", 3);
pub const UNSEEN_DRAIN: Excuse = excuse("504: DNS lists a pod whose drain no pod has seen", 2);
pub const SLOW_DRAIN: Excuse = excuse("drain: runs out of time beside a silent pod", 35);
pub const SPLIT: Excuse = excuse("split: each listed pod is dead, or new at an old address", 65);
pub const LOST_MAP: Excuse = excuse("split: one side's map is lost", 2);

impl Excuse {
    /// Counts a run that has needed the excuse. Asserts that the swarm so far keeps to the cap.
    pub fn charge(self, tally: &mut Tally) {
        let Self { name, cap } = self;
        let runs = tally["runs"];
        let excused = tally.entry(name).or_default();
        *excused += 1;

        // Seeds that nobody has tried may exceed a cap by chance.
        if is_search() {
            return;
        }

        let allowed = runs * cap / 1_000 + RUNS_BY_CHANCE.min(cap);
        assert!(
            *excused <= allowed,
            "{excused} of the {runs} runs so far need the excuse {name:?}"
        );
    }
}
