//! A client of a feed, which applies the feed's events to a map of its own.
//!
//! A feed begins with a `reset` event and the whole *state*, up to a `synced` event. Changes
//! follow. A client that reconnects with the id of its last event may be able to skip the state.

use fastrand::Rng;
use gossip_sidecar::internals::api::{Feed, FeedStep, Position};
use gossip_sidecar::internals::core::store::{Scope, Store, WallTime};
use std::collections::BTreeMap;

/// By how much the `reset` and `synced` events may exceed the room, in bytes, that a step has.
const FRAMING_BYTES: usize = 200;

pub struct Subscriber {
    /// The keys that the client follows.
    pub scope: Scope,
    /// The id of the process to which the client is connected.
    process: u32,
    /// The server's side of the connection.
    pub feed: Feed,
    /// The result of all events so far.
    pub map: BTreeMap<String, String>,
    last_id: Option<String>,
    is_receiving_state: bool,
}

/// Counts what clients have gone through.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Feeds {
    /// Times that a feed began with the state.
    pub resets: usize,
    /// Resets of clients that had asked to resume.
    pub behind: usize,
    /// Connections that resumed where the client was.
    pub resumes: usize,
    /// Connections that were lost in the middle of the state.
    pub cut_off_in_state: usize,
    /// `put` events.
    pub puts: usize,
    /// `delete` events.
    pub deletes: usize,
    /// `expire` events.
    pub expiries: usize,
    /// Comparisons of a client's map with the store.
    pub checks: usize,
}

impl Subscriber {
    /// A client that has nothing yet.
    pub fn new(prefix: &str, changed_only: bool, store: &Store) -> Self {
        let scope = Scope { prefix: prefix.to_owned(), changed_only };
        Self {
            feed: Feed::new(scope.clone(), None, store),
            scope,
            process: store.node(),
            map: BTreeMap::new(),
            last_id: None,
            is_receiving_state: false,
        }
    }

    /// The feed writes its next events. The client gets all of them or, if the connection `is_cut`,
    /// only some. Returns whether the feed has nothing more to write.
    pub fn step(
        &mut self,
        store: &mut Store,
        wall: WallTime,
        is_cut: bool,
        rng: &mut Rng,
        counts: &mut Feeds,
    ) -> bool {
        let most_room = if rng.bool() { 100_000 } else { 1_000_000 };
        let mut room = rng.usize(100..most_room);
        let mut text = String::new();
        let step = loop {
            match self.feed.write_next(store, &Default::default(), &mut text, room, wall) {
                Ok(step) => break step,
                Err(needed) => {
                    assert!(text.is_empty() && needed.bytes > room);
                    room = needed.bytes;
                }
            }
        };
        assert!(text.len() <= room + FRAMING_BYTES, "{} bytes instead of {room}", text.len());

        let events: Vec<&str> = text.split_inclusive("\n\n").collect();
        let received = if is_cut { rng.usize(..=events.len()) } else { events.len() };
        for event in &events[..received] {
            self.apply_event(event, counts);
        }
        matches!(step, FeedStep::UpToDate { .. })
    }

    /// The feed writes a heartbeat, and the client gets it.
    pub fn heartbeat(&mut self, store: &Store, counts: &mut Feeds) {
        let mut text = String::new();
        self.feed.write_heartbeat(store, &mut text);
        self.apply_event(&text, counts);
    }

    /// Connects anew, perhaps to another process.
    pub fn reconnect(&mut self, store: &Store, counts: &mut Feeds) {
        if self.is_receiving_state {
            counts.cut_off_in_state += 1;
        }

        let position = self.last_id.as_deref().and_then(Position::parse);
        self.feed = Feed::new(self.scope.clone(), position, store);
        self.process = store.node();
        self.is_receiving_state = false;

        if !self.feed.is_reset() {
            counts.resumes += 1;
        }
    }

    pub(super) fn is_connected_to(&self, store: &Store) -> bool {
        self.process == store.node()
    }

    fn apply_event(&mut self, event: &str, counts: &mut Feeds) {
        let field = |name: &str| event.lines().find_map(|line| line.strip_prefix(name));

        match field("event: ") {
            Some("reset") => {
                self.map.clear();
                self.is_receiving_state = true;
                counts.resets += 1;
                counts.behind += usize::from(self.last_id.is_some());
            }
            Some("synced") => self.is_receiving_state = false,
            Some(name) => self.apply_change(name, field("data: ").expect("it has data"), counts),
            None => assert!(event == ":\n" || event.starts_with("id: "), "{event}"),
        }

        match field("id: ") {
            Some("") => self.last_id = None,
            Some(id) => self.last_id = Some(id.to_owned()),
            None => {}
        }
    }

    fn apply_change(&mut self, name: &str, data: &str, counts: &mut Feeds) {
        let (key, value) = key_and_value(data);
        assert!(key.starts_with(&*self.scope.prefix));
        assert_eq!(value.is_some(), name == "put", "{name}: {data}");
        assert_eq!(data.contains("\"expired\":true"), name == "expire", "{name}: {data}");

        match name {
            "put" => counts.puts += 1,
            "delete" => counts.deletes += 1,
            _ => counts.expiries += 1,
        }
        fold(&mut self.map, data);
    }
}

/// Applies the change that a JSON object describes to a map.
pub fn fold(map: &mut BTreeMap<String, String>, object: &str) {
    match key_and_value(object) {
        (key, Some(value)) => map.insert(key, value),
        (key, None) => map.remove(&key),
    };
}

/// The key in a JSON object, and the value unless it is gone. Neither may need escapes.
fn key_and_value(object: &str) -> (String, Option<String>) {
    let string_after = |start: &str| {
        let (_, rest) = object.split_once(start)?;
        let (text, _) = rest.split_once('"')?;
        Some(text.to_owned())
    };
    (string_after("{\"key\":\"").expect("it has a key"), string_after("\"value\":\""))
}
