//! Clients whose keys grow old before they are replaced or deleted, through any node.
//!
//! The usual clients are done with a key within a second, and so never delete a key that an absent
//! node has long had. Here most keys stay, which shows if a live key is dropped. Most deleted keys
//! are left alone, so that no later write hides their return.

use super::Clients;
use crate::history::{Kind, Outcome};
use crate::target::Target;
use fastrand::Rng;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The longest pause of a client between two requests.
const MAX_PAUSE_MS: u64 = 10;
/// This many of the latest keys get a quarter of all changes.
const LATEST_KEYS: usize = 20;
/// The TTL of a value that ends a permanent key.
const FINAL_TTL_MS: u64 = 500;
/// The TTLs of keys that never have a permanent value: some end during an absence, some after it.
const EXPIRING_TTLS_MS: std::ops::Range<u64> = 2_000..10_000;

/// The keys that may still be changed.
#[derive(Default)]
pub struct Pool {
    /// Locked during each write, so that no write outlasts a change of pace.
    state: Mutex<State>,
}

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
    /// Such a key is never replaced, since its expiry leaves no tombstone to settle a conflict.
    Expiring,
}

impl Pool {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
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
pub fn write(clients: &Clients, mut random: Rng) {
    while !clients.should_stop() {
        std::thread::sleep(Duration::from_millis(random.u64(..MAX_PAUSE_MS)));

        let mut state = clients.pool.state();
        let Some(target) = any_serving(clients, &mut random) else { continue };
        if state.pace == Pace::OnlyReading {
            continue;
        }

        if state.keys.is_empty() || random.u8(..100) < 55 {
            create(clients, &mut state, target, &mut random);
        } else {
            change(clients, &mut state, target, &mut random);
        }
    }
}

/// Reads any key that was ever written, until the load ends.
pub fn read(clients: &Clients, mut random: Rng) {
    while !clients.should_stop() {
        std::thread::sleep(Duration::from_millis(random.u64(..MAX_PAUSE_MS / 2)));

        let Some(target) = any_serving(clients, &mut random) else { continue };
        let Some(key) = random.choice(clients.keys()) else { continue };
        clients.get(target, &key);
    }
}

/// A random one of the nodes that are expected to serve.
fn any_serving<'a>(clients: &'a Clients, random: &mut Rng) -> Option<&'a Target> {
    let serving: Vec<_> = clients.targets.iter().filter(|target| target.serves()).collect();
    random.choice(serving).map(Arc::as_ref)
}

fn create(clients: &Clients, state: &mut State, target: &Target, random: &mut Rng) {
    state.created += 1;
    let name = format!("{}-ageing-{}", clients.prefix, state.created);
    clients.register_key(&name);

    let life = if random.u8(..10) == 0 { Life::Expiring } else { Life::Permanent };
    let kind = match life {
        Life::Permanent => Kind::Put,
        Life::Expiring => Kind::PutFor(random.u64(EXPIRING_TTLS_MS)),
    };

    if clients.write(target, kind, &name, &clients.unique_value()) == Outcome::Acknowledged {
        state.keys.push(Pooled { name, life });
    }
}

fn change(clients: &Clients, state: &mut State, target: &Target, random: &mut Rng) {
    let latest = state.keys.len().saturating_sub(LATEST_KEYS);
    let first = if random.u8(..4) == 0 { latest } else { 0 };
    let index = random.usize(first..state.keys.len());
    let Pooled { name, life } = &state.keys[index];

    let is_retired = match (life, random.u8(..100)) {
        (Life::Permanent, 0..30) => {
            clients.put(target, name, &clients.unique_value());
            false
        }
        (Life::Permanent, 30..40) => {
            // An expiry buries an older value only if its writer had one.
            let has_value = clients.get(target, name).value.is_some();
            if has_value {
                clients.write(target, Kind::PutFor(FINAL_TTL_MS), name, &clients.unique_value());
            }
            has_value
        }
        _ => {
            clients.delete(target, name);
            // A few are written again, perhaps by a node that has missed the deletion.
            random.u8(..100) >= 15
        }
    };

    if is_retired {
        state.keys.remove(index);
    }
}
