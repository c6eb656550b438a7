//! What an exchange costs in bytes and round trips, counted over the messages as they are written.
//!
//! Overhead is every byte of payload, both ways, except for the `put` and `del` lines with their
//! keys and values. The bounds are the project's budgets: a row beyond its budget fails the test,
//! which then shows the whole table.

use crate::support::*;
use gossip_sidecar::internals::core::store::{Bucket, RECENT_FOR_MS, Store, WallTime, key_hash};
use std::fmt::Write;

/// The most payload of an exchange between equal stores, both ways.
const IDLE_BYTES: usize = 128;

/// The most overhead of bringing a newcomer up to date, relative to the records that it is sent.
const NEWCOMER_PERCENT: f64 = 1.0;

/// The most overhead for each key, if a given number of keys differ.
struct Budget {
    differences: usize,
    /// Over how many exchanges the cost is averaged.
    trials: usize,
    /// For stores of up to [`SMALL_STORE_ENTRIES`].
    small_store_bytes: f64,
    large_store_bytes: f64,
}

const SMALL_STORE_ENTRIES: usize = 10_000;

const BUDGETS: [Budget; 4] = [
    Budget { differences: 1, trials: 1000, small_store_bytes: 650.0, large_store_bytes: 900.0 },
    Budget { differences: 10, trials: 30, small_store_bytes: 450.0, large_store_bytes: 650.0 },
    Budget { differences: 100, trials: 10, small_store_bytes: 320.0, large_store_bytes: 550.0 },
    Budget { differences: 1000, trials: 4, small_store_bytes: 200.0, large_store_bytes: 420.0 },
];

/// One way in which two stores come to differ.
#[derive(Clone, Copy)]
struct Case {
    differences: usize,
    writer: Writer,
    change: Change,
    layout: Layout,
}

fn cases(differences: usize) -> Vec<Case> {
    let mut cases = Vec::new();
    for layout in [Layout::Spread, Layout::Clustered] {
        for change in [Change::Overwritten, Change::New] {
            for writer in [Writer::Initiator, Writer::Responder, Writer::Both] {
                let needs_several_keys = writer == Writer::Both || layout == Layout::Clustered;
                if differences > 1 || !needs_several_keys {
                    cases.push(Case { differences, writer, change, layout });
                }
            }
        }
    }

    cases
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Writer {
    Initiator,
    Responder,
    Both,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Change {
    Overwritten,
    New,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Layout {
    /// Anywhere in the trie.
    Spread,
    /// In neighbouring buckets.
    Clustered,
}

/// Two stores with the same entries, which each trial leaves equal again.
struct Pair {
    initiator: Store,
    responder: Store,
    /// In the order of their hashes.
    keys: Vec<String>,
    random: fastrand::Rng,
    wall: WallTime,
    trials: u64,
}

/// A store with these keys, and the time at which the last of them was written.
fn filled(node: u32, keys: &[String]) -> (Store, WallTime) {
    let mut store = store(node);
    let mut wall = WALL;

    for key in keys {
        wall = wall + 1;
        let _ = store.put(key, [b'x'; 20].into(), None, wall);
    }

    (store, wall)
}

fn keys(count: usize) -> Vec<String> {
    (0..count).map(|index| format!("key-{index:08}")).collect()
}

impl Pair {
    fn new(count: usize) -> Self {
        let mut keys = keys(count);
        let (initiator, wall) = filled(0x1a2b_3c4d, &keys);
        let mut responder = store(0x5e6f_7a8b);

        for key in &keys {
            let entry = initiator.entry(key).expect("it was just put").clone();
            let _ = responder.merge(entry, wall);
        }

        keys.sort_by_cached_key(|key| key_hash(key));
        let random = fastrand::Rng::with_seed(0x676f_7373_6970);
        Self { initiator, responder, keys, random, wall, trials: 0 }
    }

    fn choose_keys(&mut self, differences: usize, change: Change, layout: Layout) -> Vec<String> {
        let count = self.keys.len();
        match (change, layout) {
            (Change::Overwritten, Layout::Spread) => {
                let indices = self.random.choose_multiple(0..count, differences);
                indices.iter().map(|&index| self.keys[index].clone()).collect()
            }
            (Change::Overwritten, Layout::Clustered) => {
                let first = self.random.usize(..=count - differences);
                self.keys[first..first + differences].to_vec()
            }
            (Change::New, Layout::Spread) => {
                (0..differences).map(|index| format!("new-{}-{index}", self.trials)).collect()
            }
            (Change::New, Layout::Clustered) => {
                // The smallest bucket that holds about `differences` of the existing keys.
                let depth = (count / differences).ilog2() / 4;
                let bucket = Bucket::of(self.random.u64(..), depth as u8);
                keys_in(bucket, &format!("new-{}", self.trials), differences)
            }
        }
    }

    /// Writes, waits until no update is recent any more, and measures how the stores become equal.
    fn trial(&mut self, case: Case) -> Outcome {
        let Case { differences, writer, change, layout } = case;
        self.trials += 1;

        let keys = self.choose_keys(differences, change, layout);
        for (index, key) in keys.iter().enumerate() {
            self.wall = self.wall + 1;
            let by_initiator = match writer {
                Writer::Initiator => true,
                Writer::Responder => false,
                Writer::Both => index % 2 == 0,
            };

            let store = if by_initiator { &mut self.initiator } else { &mut self.responder };
            let _ = store.put(key, [b'y'; 20].into(), None, self.wall);
        }

        self.wall = self.wall + RECENT_FOR_MS + 1;
        let outcome = exchange(&mut self.initiator, &mut self.responder, self.wall);
        assert!(outcome.initiator.is_complete() && self.initiator.root() == self.responder.root());
        assert_eq!(
            (outcome.initiator.counted.sent + outcome.responder.counted.sent) as usize,
            differences
        );

        if change == Change::New {
            for key in &keys {
                self.initiator.purge(key);
                self.responder.purge(key);
            }
        }
        outcome
    }
}

/// Measures each kind of difference between stores of `count` entries.
fn assert_within_budget(count: usize) {
    let mut pair = Pair::new(count);

    let mut rows = vec![measure_idle(&mut pair)];
    for budget in BUDGETS.iter().filter(|budget| budget.differences <= count) {
        for case in cases(budget.differences) {
            rows.push(measure(&mut pair, case, budget));
        }
    }

    let mut table = format!("overhead in bytes a differing key, n = {count}\n");
    for row in &rows {
        let mark = if row.is_over_budget { "  <- beyond the budget" } else { "" };
        writeln!(table, "{}{mark}", row.text).unwrap();
    }
    println!("{table}");

    let misses = rows.iter().filter(|row| row.is_over_budget).count();
    assert_eq!(misses, 0, "rows beyond the budget\n{table}");
}

/// One measurement in the printed table.
struct Row {
    text: String,
    is_over_budget: bool,
}

fn measure_idle(pair: &mut Pair) -> Row {
    pair.wall = pair.wall + RECENT_FOR_MS + 1;
    let idle = exchange(&mut pair.initiator, &mut pair.responder, pair.wall);

    let bytes = idle.payload_bytes();
    let round_trips = idle.round_trips();
    Row {
        text: format!("d = 0: {bytes} of {IDLE_BYTES} B in all, {round_trips} round trip"),
        is_over_budget: bytes > IDLE_BYTES || round_trips != 1,
    }
}

fn measure(pair: &mut Pair, case: Case, budget: &Budget) -> Row {
    let Budget { differences, trials, small_store_bytes, large_store_bytes } = *budget;
    let is_small = pair.keys.len() <= SMALL_STORE_ENTRIES;
    let max_bytes = if is_small { small_store_bytes } else { large_store_bytes };

    let outcomes: Vec<Outcome> = (0..trials).map(|_| pair.trial(case)).collect();

    let overhead: usize = outcomes.iter().map(Outcome::overhead_bytes).sum();
    let round_trips: usize = outcomes.iter().map(Outcome::round_trips).sum();
    let most_trips = outcomes.iter().map(Outcome::round_trips).max().unwrap();
    let mean_bytes = overhead as f64 / (trials * differences) as f64;
    let mean_trips = round_trips as f64 / trials as f64;

    // A derived `Debug` ignores the width of a column.
    let layout = format!("{:?}", case.layout);
    let change = format!("{:?}", case.change);
    let writer = format!("{:?}", case.writer);
    let text = format!(
        "d = {differences:<4} {layout:<9} {change:<11} by {writer:<9} \
         {mean_bytes:>6.1} of {max_bytes} B, {mean_trips:.1} round trips, at most {most_trips}"
    );
    Row { text, is_over_budget: mean_bytes > max_bytes }
}

/// Brings an empty node up to date, in either role.
fn assert_newcomer_within_budget(count: usize) {
    let mut table = String::new();
    let mut worst: f64 = 0.0;

    for newcomer_initiates in [true, false] {
        let (mut old, mut wall) = filled(0x1a2b_3c4d, &keys(count));
        let mut new = store(0x5e6f_7a8b);
        let mut overhead = 0;
        let mut records = 0;
        let mut exchanges = 0;

        loop {
            wall = wall + RECENT_FOR_MS + 1;
            let outcome = if newcomer_initiates {
                exchange(&mut new, &mut old, wall)
            } else {
                exchange(&mut old, &mut new, wall)
            };

            overhead += outcome.overhead_bytes();
            records += outcome.record_bytes;
            exchanges += 1;

            if outcome.initiator.is_complete() {
                break;
            }
        }

        assert_eq!(old.root(), new.root());

        let percent = 100.0 * overhead as f64 / records as f64;
        worst = worst.max(percent);
        let who = if newcomer_initiates {
            "the newcomer is the initiator"
        } else {
            "the newcomer is the responder"
        };

        writeln!(
            table,
            "n = {count}, {who}: {overhead} B beside {records} B of records, {percent:.3} % of \
             {NEWCOMER_PERCENT} %, {exchanges} exchanges"
        )
        .unwrap();
    }

    println!("{table}");
    assert!(worst <= NEWCOMER_PERCENT, "beyond the budget\n{table}");
}

#[test]
fn idle_exchanges_stay_within_budget() {
    let mut pair = Pair::new(10_000);
    pair.wall = pair.wall + RECENT_FOR_MS;

    // Many exchanges, because about one in 64 carries an additional `check` line.
    for _ in 0..1_000 {
        pair.wall = pair.wall + 1;
        let idle = exchange(&mut pair.initiator, &mut pair.responder, pair.wall);

        assert_eq!(idle.round_trips(), 1);
        assert!(idle.payload_bytes() <= IDLE_BYTES, "{}", idle.transcript());
    }
}

#[test]
fn exchanges_of_100_entries_stay_within_budget() {
    assert_within_budget(100);
}

#[test]
fn exchanges_of_10_000_entries_stay_within_budget() {
    assert_within_budget(10_000);
}

#[test]
#[ignore = "takes minutes in a debug build; run by ./test.sh long"]
fn exchanges_of_a_million_entries_stay_within_budget() {
    assert_within_budget(1_000_000);
}

#[test]
fn a_newcomer_to_100_000_entries_stays_within_budget() {
    assert_newcomer_within_budget(100_000);
}

#[test]
#[ignore = "takes minutes in a debug build; run by ./test.sh long"]
fn a_newcomer_to_a_million_entries_stays_within_budget() {
    assert_newcomer_within_budget(1_000_000);
}
