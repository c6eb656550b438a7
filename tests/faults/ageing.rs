//! Clients whose keys grow old before they are replaced or deleted, through any node.
//!
//! The usual clients are done with a key within a second, and so never delete what an absent node
//! has had confirmed. Here most keys stay, to show if a live one is dropped, and most deleted ones
//! are left alone, so that no later write hides their return.

use crate::history::{Kind, Outcome};
use crate::load::Common;
use crate::target::Target;
use fastrand::Rng;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The longest pause of a client between two requests.
const MAX_PAUSE_MS: u64 = 10;
/// This many of the latest keys get a quarter of all changes.
const LATEST_KEYS: usize = 20;
/// The TTL of a value that ends a permanent key.
const LAST_LIFE_MS: u64 = 500;
/// The TTLs of keys that never have a permanent value: some end during an absence, some after it.
const LIVES_MS: std::ops::Range<u64> = 2_000..10_000;

/// The keys that may still be changed. Its lock is held during a write, so that a pause is certain.
#[derive(Default)]
pub struct Pool(Mutex<State>);

#[derive(Default)]
struct State {
    pace: Pace,
    /// The oldest first.
    keys: Vec<Pooled>,
    created: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub enum Pace {
    #[default]
    Writing,
    OnlyReading,
}

struct Pooled {
    name: String,
    life: Life,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Life {
    Permanent,
    /// It is never replaced, since its expiry leaves no tombstone to settle a conflict.
    Expiring,
}

impl Pool {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// When this returns, no write is under way.
    pub fn set_pace(&self, pace: Pace) {
        self.state().pace = pace;
    }

    /// Leaves all keys that exist now alone.
    pub fn retire_keys(&self) {
        self.state().keys.clear();
    }
}

/// Writes, replaces and deletes keys until the load ends.
pub fn write(common: &Common, mut random: Rng) {
    while !common.has_ended() {
        std::thread::sleep(Duration::from_millis(random.u64(..MAX_PAUSE_MS)));

        let mut state = common.pool.state();
        let Some(target) = serving(common, &mut random) else { continue };
        if state.pace == Pace::OnlyReading {
            continue;
        }

        if state.keys.is_empty() || random.u8(..100) < 55 {
            create(common, &mut state, target, &mut random);
        } else {
            change(common, &mut state, target, &mut random);
        }
    }
}

/// Reads any key that was ever written, until the load ends.
pub fn read(common: &Common, mut random: Rng) {
    while !common.has_ended() {
        std::thread::sleep(Duration::from_millis(random.u64(..MAX_PAUSE_MS / 2)));

        let Some(target) = serving(common, &mut random) else { continue };
        let Some(key) = random.choice(common.keys()) else { continue };
        common.ask(target, Kind::Get, &key, None);
    }
}

fn serving<'a>(common: &'a Common, random: &mut Rng) -> Option<&'a Target> {
    let serving = common.targets.iter().filter(|target| target.serves.load(Relaxed));
    random.choice(serving.map(|target| &**target).collect::<Vec<_>>())
}

fn create(common: &Common, state: &mut State, target: &Target, random: &mut Rng) {
    state.created += 1;
    let name = common.new_key(format!("{}-ageing-{}", common.prefix, state.created));

    let life = if random.u8(..10) == 0 { Life::Expiring } else { Life::Permanent };
    let kind = match life {
        Life::Permanent => Kind::Put,
        Life::Expiring => Kind::PutFor(random.u64(LIVES_MS)),
    };

    if common.ask(target, kind, &name, Some(common.value())) == Outcome::Acknowledged {
        state.keys.push(Pooled { name, life });
    }
}

fn change(common: &Common, state: &mut State, target: &Target, random: &mut Rng) {
    let latest = state.keys.len().saturating_sub(LATEST_KEYS);
    let first = if random.u8(..4) == 0 { latest } else { 0 };
    let index = random.usize(first..state.keys.len());
    let Pooled { name, life } = &state.keys[index];

    let is_done = match (life, random.u8(..100)) {
        (Life::Permanent, 0..30) => {
            common.ask(target, Kind::Put, name, Some(common.value()));
            false
        }
        (Life::Permanent, 30..40) => {
            // An expiry buries an older value only if its writer had one.
            let had = common.ask_knowing(target, Kind::Get, name, None, None).value;
            if had.is_some() {
                common.ask(target, Kind::PutFor(LAST_LIFE_MS), name, Some(common.value()));
            }
            had.is_some()
        }
        _ => {
            common.ask(target, Kind::Delete, name, None);
            // A few are written again, perhaps by a node that has missed the deletion.
            random.u8(..100) >= 15
        }
    };

    if is_done {
        state.keys.remove(index);
    }
}
