//! The usual client that writes, and reads in between.
//!
//! Most keys are a client's *own*: only it writes them, through one node, one write after another,
//! so that their history has one order. A few *shared* keys are written by all clients through all
//! nodes at once.

use super::clients::{Clients, LATEST_KEYS, MAX_PAUSE_MS, Sharing};
use crate::history::{Kind, Outcome};
use crate::target::Target;
use fastrand::Rng;
use std::time::Duration;

pub const WRITERS: usize = 4;

/// Own keys of each node at a time, besides one whose values all have a TTL.
const PERMANENT_KEYS_A_NODE: usize = 4;
const SHARED_KEYS: usize = 4;

/// How often an own key is written, on average, before another takes its place.
const WRITES_A_KEY: usize = 5;

/// The TTL of values that have one.
const TTL_MS: u64 = 500;

/// The most other pods that a write waits for.
const MAX_REPLICAS: usize = 2;

pub struct Writer<'a> {
    clients: &'a Clients,
    random: Rng,
    own_keys: Vec<OwnKey<'a>>,
}

impl<'a> Writer<'a> {
    /// The writer with this number, below [`WRITERS`], owns keys at its share of the nodes.
    pub fn new(clients: &'a Clients, number: usize, random: Rng) -> Self {
        let mut own_keys = Vec::new();
        for target in clients.targets.iter().skip(number).step_by(WRITERS) {
            for slot in 0..=PERMANENT_KEYS_A_NODE {
                own_keys.push(OwnKey::new(clients, target, slot));
            }
        }
        Self { clients, random, own_keys }
    }

    pub fn run(mut self) {
        while !self.clients.should_stop() {
            match self.random.u8(..100) {
                0..40 => self.read(),
                40..85 => self.write_own(),
                _ if self.clients.sharing == Sharing::SomeSharedKeys => self.write_shared(),
                _ => {}
            }
            std::thread::sleep(Duration::from_millis(self.random.u64(..MAX_PAUSE_MS)));
        }
    }

    fn read(&mut self) {
        let keys = self.clients.keys();
        let first = if self.random.bool() { 0 } else { keys.len().saturating_sub(LATEST_KEYS) };
        let key = &keys[self.random.usize(first..keys.len())];

        let target = self.clients.any_target(&mut self.random);
        self.clients.get(target, key);
    }

    fn write_own(&mut self) {
        if self.own_keys.is_empty() {
            return;
        }
        let Self { clients, random, own_keys } = self;
        let index = random.usize(..own_keys.len());
        let own = &mut own_keys[index];

        // A node that is not expected to serve gets about one in fifty of its writes.
        if !own.target.serves() && random.u8(..) > 5 {
            return;
        }

        // With wrong clocks a key may have a version from the future, which a new process does not
        // know of until it has caught up.
        let are_clocks_right = clients.sharing == Sharing::SomeSharedKeys;
        if !are_clocks_right && own.has_node_restarted() {
            own.renew(clients);
        }

        // An expiring value has to bury an older one only if the process that took it knew that
        // one.
        let knows_older_values = are_clocks_right && !own.has_node_restarted();
        let kind = match random.u8(..100) {
            _ if own.always_expires() => Kind::PutFor(TTL_MS),
            0..20 => Kind::Delete,
            20..30 => Kind::PutHeld(random.usize(1..=MAX_REPLICAS)),
            30..40 if knows_older_values => Kind::PutFor(TTL_MS),
            _ => Kind::Put,
        };
        let outcome = match kind {
            Kind::Delete => clients.delete(own.target, &own.key).outcome,
            _ => clients.write(own.target, kind, &own.key, &clients.unique_value()),
        };

        // A write of unknown outcome would spoil the order of later ones. Keys also change at
        // random, since at the end only the last write of each key can be found missing.
        if matches!(outcome, Outcome::Unknown(_)) || random.usize(..WRITES_A_KEY) == 0 {
            own.renew(clients);
        }
    }

    fn write_shared(&mut self) {
        let Self { clients, random, .. } = self;
        let key = shared_key(clients, random.usize(..SHARED_KEYS));
        let target = clients.any_target(random);

        // This node may lack the key, or its latest value.
        if random.u8(..10) == 0 {
            clients.delete(target, &key);
            return;
        }

        let known_version = if random.bool() { clients.get(target, &key).version } else { None };
        if known_version.is_none() {
            clients.put(target, &key, &clients.unique_value());
            return;
        }

        if random.u8(..10) == 0 {
            // This makes the known version out of date, so that the condition must fail.
            clients.put(target, &key, &clients.unique_value());
        }
        clients.send(target, Kind::PutIf, &key, Some(clients.unique_value()), known_version);
    }
}

pub fn register_shared_keys(clients: &Clients) {
    if clients.sharing == Sharing::SomeSharedKeys {
        for number in 0..SHARED_KEYS {
            clients.register_key(&shared_key(clients, number));
        }
    }
}

fn shared_key(clients: &Clients, number: usize) -> String {
    format!("{}-shared-{number}", clients.prefix)
}

/// A slot that holds one own key after another.
struct OwnKey<'a> {
    target: &'a Target,
    slot: usize,
    /// How many keys the slot has held.
    generation: usize,
    key: String,
    /// The node's incarnation when the key was made.
    incarnation: u32,
}

impl<'a> OwnKey<'a> {
    fn new(clients: &Clients, target: &'a Target, slot: usize) -> Self {
        let mut own = Self { target, slot, generation: 0, key: String::new(), incarnation: 0 };
        own.renew(clients);
        own
    }

    /// Replaces the key by a new one.
    fn renew(&mut self, clients: &Clients) {
        self.incarnation = self.target.incarnation();
        self.generation += 1;

        let label = if self.always_expires() { "ending" } else { "own" };
        let node = self.target.index;
        self.key = format!("{}-{label}-{node}-{}-{}", clients.prefix, self.slot, self.generation);
        clients.register_key(&self.key);
    }

    fn always_expires(&self) -> bool {
        self.slot == PERMANENT_KEYS_A_NODE
    }

    fn has_node_restarted(&self) -> bool {
        self.incarnation != self.target.incarnation()
    }
}
