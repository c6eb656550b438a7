//! A client of a feed, which folds its events into a map of its own.

use super::Simulator;
use fastrand::Rng;
use gossip_sidecar::api::{Feed, Position, Step};
use gossip_sidecar::{Scope, Store};
use std::collections::BTreeMap;

/// The longest time between two steps of a client in a simulation.
const MAX_PAUSE_US: u64 = 1_000_000;

/// What clients have gone through.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Feeds {
    /// Times that a feed began with the state.
    pub resets: usize,
    /// Among them those of a client that had been somewhere already.
    pub behind: usize,
    /// Connections that went on where the client was.
    pub resumes: usize,
    /// Clients that lost their connection while they were told the state.
    pub cut_off_in_state: usize,
    /// Events of a value, and of one that is gone.
    pub puts: usize,
    /// See above.
    pub deletes: usize,
    /// See above.
    pub expiries: usize,
    /// Comparisons with what the store has.
    pub checks: usize,
}

/// A client with the connection that it has.
pub struct Subscriber {
    /// What it wants to be told of.
    pub scope: Scope,
    /// The process to which it is connected.
    process: u32,
    /// The other side of its connection.
    pub feed: Feed,
    /// The events, folded.
    pub map: BTreeMap<String, String>,
    last_id: Option<String>,
    is_in_state: bool,
}

impl Subscriber {
    /// A client that has nothing yet.
    pub fn new(prefix: &str, changed_only: bool, store: &Store) -> Self {
        let scope = Scope { prefix: prefix.to_owned(), changed_only };
        let feed = Feed::new(scope.clone(), None, store);
        let process = store.node();
        Self { scope, process, feed, map: BTreeMap::new(), last_id: None, is_in_state: false }
    }

    /// Takes one step, of which the client gets all events or, if the connection is cut, only some;
    /// returns whether it is up to date.
    pub fn step(
        &mut self,
        store: &mut Store,
        wall_ms: u64,
        cut: bool,
        rng: &mut Rng,
        seen: &mut Feeds,
    ) -> bool {
        let most = if rng.bool() { 100_000 } else { 1_000_000 };
        let mut room = rng.usize(100..most);
        let mut out = String::new();
        let step = loop {
            match self.feed.write_next(store, &mut out, room, wall_ms) {
                Ok(step) => break step,
                Err(too_large) => {
                    assert!(out.is_empty() && too_large.bytes > room);
                    room = too_large.bytes;
                }
            }
        };
        // A reset and what ends the state may come on top.
        assert!(out.len() <= room + 200, "{} bytes instead of {room}", out.len());
        let events: Vec<&str> = out.split_inclusive("\n\n").collect();
        let taken = if cut { rng.usize(..=events.len()) } else { events.len() };
        events[..taken].iter().for_each(|event| self.fold(event, seen));
        matches!(step, Step::UpToDate { .. })
    }

    /// Gets a heartbeat.
    pub fn heartbeat(&mut self, store: &Store, seen: &mut Feeds) {
        let mut out = String::new();
        self.feed.write_heartbeat(store, &mut out);
        self.fold(&out, seen);
    }

    fn fold(&mut self, event: &str, seen: &mut Feeds) {
        let field = |name: &str| event.lines().find_map(|line| line.strip_prefix(name));
        match field("event: ") {
            Some("reset") => {
                self.map.clear();
                self.is_in_state = true;
                seen.resets += 1;
                seen.behind += usize::from(self.last_id.is_some());
            }
            Some("synced") => self.is_in_state = false,
            Some(name) => {
                let data = field("data: ").expect("it has data");
                let (key, value) = key_and_value(data);
                assert!(key.starts_with(&*self.scope.prefix));
                assert_eq!(value.is_some(), name == "put", "{event}");
                assert_eq!(data.contains("\"expired\":true"), name == "expire", "{event}");
                *match name {
                    "put" => &mut seen.puts,
                    "delete" => &mut seen.deletes,
                    _ => &mut seen.expiries,
                } += 1;
                fold(&mut self.map, data);
            }
            None => assert!(event == ":\n" || event.starts_with("id: "), "{event}"),
        }
        if let Some(id) = field("id: ") {
            self.last_id = (!id.is_empty()).then(|| id.to_owned());
        }
    }

    /// Connects anew, perhaps to another process.
    pub fn reconnect(&mut self, store: &Store, seen: &mut Feeds) {
        seen.cut_off_in_state += usize::from(self.is_in_state);
        let last = self.last_id.as_deref().and_then(Position::parse);
        self.feed = Feed::new(self.scope.clone(), last, store);
        self.process = store.node();
        self.is_in_state = false;
        seen.resumes += usize::from(!self.feed.is_reset());
    }
}

/// The key and, unless it is gone, the value in an object. Neither needs escapes.
fn key_and_value(object: &str) -> (String, Option<String>) {
    let between = |before: &str| {
        let (_, rest) = object.split_once(before)?;
        rest.split_once('"').map(|(text, _)| text.to_owned())
    };
    (between("{\"key\":\"").expect("it has a key"), between("\"value\":\""))
}

/// Does to a map what an object says.
pub fn fold(map: &mut BTreeMap<String, String>, object: &str) {
    match key_and_value(object) {
        (key, Some(value)) => map.insert(key, value),
        (key, None) => map.remove(&key),
    };
}

impl Simulator {
    /// Has clients follow the feeds of each node that is up and has none, from now on.
    pub fn subscribe(&mut self, prefixes: &[&'static str]) {
        for node in self.live().collect::<Vec<_>>() {
            if self.subscribers.iter().any(|(followed, _)| *followed == node) {
                continue;
            }
            for &prefix in prefixes {
                let store = &mut self.nodes[node].store;
                let _ = store.changes.watch();
                self.subscribers
                    .push((node, Subscriber::new(prefix, self.subscribers_rng.bool(), store)));
                self.schedule_subscriber(self.subscribers.len() - 1);
            }
        }
    }

    fn schedule_subscriber(&mut self, index: usize) {
        let pause_us = self.subscribers_rng.u64(1..MAX_PAUSE_US);
        self.schedule(pause_us, super::Event::Follow { subscriber: index });
    }

    /// A client takes a step, or loses its connection.
    pub(super) fn follow(&mut self, index: usize) {
        self.schedule_subscriber(index);
        if !self.is_served(index) {
            return;
        }
        match self.subscribers_rng.u8(..8) {
            0 => {
                let _ = self.step(index, true);
                let (node, subscriber) = &mut self.subscribers[index];
                subscriber.reconnect(&self.nodes[*node].store, &mut self.counters.feeds);
            }
            1 => {
                let (node, subscriber) = &mut self.subscribers[index];
                subscriber.heartbeat(&self.nodes[*node].store, &mut self.counters.feeds);
            }
            _ => _ = self.step(index, false),
        }
    }

    /// Has each client told everything.
    pub fn check_feeds(&mut self) {
        for index in 0..self.subscribers.len() {
            while self.is_served(index) && !self.step(index, false) {}
        }
    }

    /// Whether the node of a client runs; if so, the client is connected to it.
    fn is_served(&mut self, index: usize) -> bool {
        let (node, subscriber) = &mut self.subscribers[index];
        let it = &mut self.nodes[*node];
        let is_served = it.is_up && it.halted_until_us <= self.now_us;
        if is_served && subscriber.process != it.store.node() {
            let _ = it.store.changes.watch();
            subscriber.reconnect(&it.store, &mut self.counters.feeds);
        }
        is_served
    }

    /// A client takes a step. Asserts that it has what its node returns once it has been told everything;
    /// returns whether that is so. A node that waits for the others' clocks hides values whose time is up
    /// at once, and tells of them later.
    fn step(&mut self, index: usize, cut: bool) -> bool {
        let node = self.subscribers[index].0;
        let wall_ms = self.note_time(node).ms;
        // As the shell does before it wakes a feed.
        loop {
            let purged = self.nodes[node].store.purge_expired(wall_ms);
            if purged == 0 {
                break;
            }
            self.check_purged(node, purged);
        }
        let is_sure = self.has_heard_clocks(node);
        let rng = &mut self.subscribers_rng;
        let seen = &mut self.counters.feeds;
        let subscriber = &mut self.subscribers[index].1;
        let is_up_to_date =
            subscriber.step(&mut self.nodes[node].store, wall_ms, cut, rng, seen) && !cut;

        let store = &self.nodes[node].store;
        let value = |key: &str| match is_sure {
            true => store.get(key, wall_ms),
            false => store.entry(key)?.value(),
        };
        if is_up_to_date {
            seen.checks += 1;
            let prefix = &*subscriber.scope.prefix;
            let keys = self.nodes[node].held.keys().filter(|key| key.starts_with(prefix));
            let truth: BTreeMap<String, String> = keys
                .filter_map(|key| Some((key, value(key)?)))
                .map(|(key, value)| (key.clone(), String::from_utf8_lossy(value).into_owned()))
                .collect();
            assert_eq!(subscriber.map, truth, "the feed of {prefix:?} at node {node}");
        }
        is_up_to_date
    }
}
