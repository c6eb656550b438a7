//! A model checker of feeds: clients fold events, and must have what the store has at quiet points.
//!
//! Each seed is another history of writes, deletions, expiries, records from another store, restarts,
//! disconnects and resumes, with feeds of several prefixes, of all changes or of changed values only, and
//! with pollers that do the same by requests. Long keys make the changes that are kept few, so that clients fall behind them.

use crate::simulator::subscriber::fold;
use crate::simulator::{Feeds, Subscriber};
use fastrand::Rng;
use gossip_sidecar::api::{
    ETag, Feed, FeedStep, Listing, Position, PrefixQuery, Representation, Response, SizeLimits,
};
use gossip_sidecar::{Defaults, Limits, Merged, Scope, Store};
use std::collections::BTreeMap;

const START_MS: u64 = 1_700_000_000_000;
const PREFIXES: [&str; 4] = ["", "a/", "b/", "a/1"];
const ACTIONS: usize = 150;

/// What has happened in all histories: a check of what never happens proves nothing.
#[derive(Default, Debug)]
struct Seen {
    feeds: Feeds,
    expired: usize,
    deleted: usize,
    rewritten: usize,
    deltas: usize,
    restarts: usize,
    /// Reloads that have changed a default which readers see.
    defaults: usize,
}

type Map = BTreeMap<String, String>;

struct Cluster {
    rng: Rng,
    wall_ms: u64,
    store: Store,
    other: Store,
    keys: Vec<String>,
    writes: u32,
}

/// A client that asks again and again for what has changed.
struct Poller {
    prefix: &'static str,
    changed_only: bool,
    map: Map,
    etag: Option<Position>,
}

fn store(node: u32) -> Store {
    let limits = Limits { max_store_bytes: u64::MAX / 2, tombstone_ttl_ms: 60_000 };
    let mut store = Store::new(node, 7, limits);
    let _ = store.changes.watch();
    store
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        // The keys of the changes that are kept have 256 KiB.
        let length = if seed % 6 == 0 { 20_000 } else { 0 };
        let key =
            |number| format!("{}/{}{}", ["a", "b"][number % 2], number / 2, "x".repeat(length));
        let keys = (0..rng.usize(2..16)).map(key).collect();
        Self { rng, wall_ms: START_MS, store: store(1), other: store(2), keys, writes: 0 }
    }

    fn write(&mut self, seen: &mut Seen) {
        let key = &self.keys[self.rng.usize(..self.keys.len())];
        self.writes += 1;
        // Of few values, so that keys are often written with the one that they have.
        let few = if self.rng.bool() { 2 } else { u32::MAX };
        let value = format!("v{}", self.writes % few).into_bytes();
        seen.rewritten += usize::from(self.store.get(key, self.wall_ms) == Some(&*value));
        let ttl_ms = self.rng.bool().then(|| self.rng.u64(1..2_000));
        match self.rng.u8(..4) {
            0 => seen.deleted += usize::from(self.store.delete(key, self.wall_ms).is_some()),
            1 => {
                let _ = self.other.put(key, value, ttl_ms, self.wall_ms);
                if self.rng.u8(..4) == 0 {
                    let _ = self.other.delete(key, self.wall_ms);
                }
                self.merge(&key.clone());
            }
            _ => {
                let _ = self.store.put(key, value, ttl_ms, self.wall_ms);
            }
        }
    }

    fn merge(&mut self, key: &str) {
        let Some(entry) = self.other.entry(key).cloned() else { return };
        let _: Merged = self.store.merge(entry, self.wall_ms);
    }

    fn purge(&mut self, seen: &mut Seen) {
        let live = self.store.live();
        while self.store.purge_expired(self.wall_ms) > 0 {}
        seen.expired += live - self.store.live();
    }

    /// The files of the defaults have changed.
    fn reload(&mut self, seen: &mut Seen) {
        let mut defaults = Defaults::default();
        for key in &self.keys {
            if self.rng.bool() {
                let value = format!("d{}", self.rng.u8(..2)).into_bytes();
                defaults.insert(key, value).expect("there is room");
            }
        }
        let before = self.store.changes.count();
        let _ = self.store.set_defaults(defaults, self.wall_ms);
        seen.defaults += usize::from(self.store.changes.count() > before);
    }

    fn restart(&mut self) {
        self.store = store(self.rng.u32(3..));
        for key in self.keys.clone() {
            self.merge(&key);
        }
    }

    /// A client takes one step; returns whether it is up to date.
    fn step(&mut self, client: &mut Subscriber, cut: bool, seen: &mut Seen) -> bool {
        client.step(&mut self.store, self.wall_ms, cut, &mut self.rng, &mut seen.feeds)
    }

    /// What `GET` returns for a prefix.
    fn truth(&self, prefix: &str) -> Map {
        let keys = self.keys.iter().filter(|key| key.starts_with(prefix));
        keys.filter_map(|key| {
            let value = self.store.get(key, self.wall_ms)?;
            Some((key.clone(), String::from_utf8(value.to_vec()).expect("it is a text")))
        })
        .collect()
    }
}

impl Poller {
    fn query(&self, after: Option<String>, limit: usize) -> PrefixQuery {
        let listing = Listing { prefix: self.prefix.to_owned(), after, limit };
        PrefixQuery {
            listing,
            representation: Representation::Lines,
            client_position: self.etag,
            changed_only: self.changed_only,
        }
    }

    /// Asks once for what has changed; returns whether that was all.
    fn poll(&mut self, cluster: &mut Cluster, seen: &mut Seen) -> bool {
        let limit = cluster.rng.usize(1..8);
        let sizes =
            SizeLimits { page_bytes: cluster.rng.usize(1..90_000), response_bytes: usize::MAX };
        let query = self.query(None, limit);
        if query.client_has_all(&cluster.store, None) {
            return true;
        }
        let changes = query
            .changes(&cluster.store, None, sizes, &mut unlimited, cluster.wall_ms)
            .expect("there is room");
        let Some(response) = changes else {
            self.read_all(cluster, limit, sizes);
            return false;
        };
        seen.deltas += 1;
        assert_eq!(response.delta_base, self.etag);
        self.etag = position(&response);
        fold_lines(&mut self.map, &response);
        response.has_more == Some(false)
    }

    /// Reads all pages; the position is that of the first one.
    fn read_all(&mut self, cluster: &mut Cluster, limit: usize, sizes: SizeLimits) {
        self.map.clear();
        self.etag = Some(Position::now(&cluster.store));
        let mut after = None;
        loop {
            let query = self.query(after.take(), limit);
            let response =
                query.page(cluster.store.in_order(), sizes, &mut unlimited, cluster.wall_ms);
            let response = response.expect("there is room");
            fold_lines(&mut self.map, &response);
            after = self.map.keys().next_back().cloned();
            if response.has_more == Some(false) {
                return;
            }
            // The store changes between two pages.
            cluster.write(&mut Seen::default());
        }
    }
}

fn unlimited(bytes: usize) -> Option<Vec<u8>> {
    Some(Vec::with_capacity(bytes))
}

fn reconnect(clients: &mut [Subscriber], store: &Store, seen: &mut Seen) {
    clients.iter_mut().for_each(|client| client.reconnect(store, &mut seen.feeds));
}

fn position(response: &Response) -> Option<Position> {
    match response.etag {
        Some(ETag::Position(position)) => Some(position),
        other => panic!("{other:?} is no position"),
    }
}

fn fold_lines(map: &mut Map, response: &Response) {
    let text = std::str::from_utf8(&response.body).expect("it is a text");
    text.lines().for_each(|line| fold(map, line));
}

fn check(seed: u64, seen: &mut Seen) {
    let mut cluster = Cluster::new(seed);
    let mut clients =
        PREFIXES.map(|prefix| Subscriber::new(prefix, cluster.rng.bool(), &cluster.store));
    let mut pollers = PREFIXES.map(|prefix| {
        let changed_only = cluster.rng.bool();
        Poller { prefix, changed_only, map: Map::new(), etag: None }
    });
    for action in 0..ACTIONS {
        let chosen = cluster.rng.usize(..clients.len());
        match cluster.rng.u8(..100) {
            0..50 => cluster.write(seen),
            50..60 => cluster.wall_ms += cluster.rng.u64(..1_500),
            60..65 => cluster.purge(seen),
            65..80 => _ = cluster.step(&mut clients[chosen], false, seen),
            80..85 => {
                // The connection is lost after some of the events.
                let _ = cluster.step(&mut clients[chosen], true, seen);
                clients[chosen].reconnect(&cluster.store, &mut seen.feeds);
            }
            85..88 => clients[chosen].heartbeat(&cluster.store, &mut seen.feeds),
            88..93 => _ = pollers[chosen].poll(&mut cluster, seen),
            93 => cluster.reload(seen),
            94 => {
                cluster.restart();
                seen.restarts += 1;
                reconnect(&mut clients, &cluster.store, seen);
            }
            95 => {
                // Nobody has watched for a while.
                reconnect(&mut clients, &cluster.store, seen);
                cluster.store.changes.unwatch();
                cluster.write(seen);
                let _ = cluster.store.changes.watch();
            }
            _ => {
                // All is quiet.
                cluster.purge(seen);
                for client in &mut clients {
                    while !cluster.step(client, false, seen) {}
                    assert_eq!(
                        client.map,
                        cluster.truth(&client.scope.prefix),
                        "seed {seed}, action {action}: the feed of {:?}",
                        client.scope.prefix
                    );
                }
                for poller in &mut pollers {
                    while !poller.poll(&mut cluster, seen) {}
                    assert_eq!(
                        poller.map,
                        cluster.truth(poller.prefix),
                        "seed {seed}, action {action}: the poller of {:?}",
                        poller.prefix
                    );
                }
            }
        }
    }
}

#[test]
fn a_state_is_told_to_its_end_while_more_changes_than_are_kept() {
    const KEYS: usize = 200;
    const ROOM: usize = 2_000;
    let mut store = store(1);
    let write = |store: &mut Store, key: usize, value: String| {
        let _ = store.put(&format!("a/{key}"), value.into_bytes(), None, START_MS);
    };
    (0..KEYS).for_each(|key| write(&mut store, key, "v".repeat(3_000)));
    let mut feed = Feed::new(Scope { prefix: "a/".into(), changed_only: false }, None, &store);
    let mut events = String::new();
    let mut steps = 0;
    let mut room = ROOM;
    while !events.contains("event: synced") {
        let mut out = String::new();
        let step = feed.write_next(&mut store, &mut out, room, START_MS);
        events += &out;
        // A long value needs more room than there is at first, and something changes before it gets that.
        room = step.map_or_else(|too_large| too_large.bytes, |_| ROOM);
        steps += 1;
        write(&mut store, steps % 10, steps.to_string());
        (0..1_000).for_each(|_| _ = store.put("b", Vec::new(), None, START_MS));
        assert_eq!(events.matches("event: reset").count(), 1, "after {steps} steps");
    }
    assert!(steps > KEYS);
    while feed.write_next(&mut store, &mut events, usize::MAX, START_MS) == Ok(FeedStep::GoOn) {}
    let mut map = Map::new();
    let data = events.lines().filter_map(|line| line.strip_prefix("data: "));
    data.filter(|data| *data != "{}").for_each(|data| fold(&mut map, data));
    assert_eq!(map.len(), KEYS);
    for (key, value) in map {
        assert_eq!(store.get(&key, START_MS), Some(value.as_bytes()), "{key}");
    }
}

#[test]
fn a_state_ends_although_more_keys_change_at_each_step_than_a_piece_holds() {
    let mut store = store(1);
    let write = |store: &mut Store, keys: std::ops::Range<usize>| {
        keys.for_each(|key| _ = store.put(&format!("{key:03}"), vec![b'v'; 200], None, START_MS));
    };
    write(&mut store, 0..200);

    let mut feed = Feed::new(Scope { prefix: String::new(), changed_only: false }, None, &store);
    let is_synced = (0..200).any(|_| {
        let mut out = String::new();
        let _ = feed.write_next(&mut store, &mut out, 2_000, START_MS).expect("there is room");
        write(&mut store, 0..20);
        out.contains("event: synced")
    });
    assert!(is_synced);
}

#[test]
fn a_client_that_is_cut_off_after_another_pods_reset_does_not_resume_at_the_first() {
    let [mut first, mut second] = [1, 2].map(store);
    for store in [&mut first, &mut second] {
        (0..20).for_each(|key| _ = store.put(&key.to_string(), b"v".to_vec(), None, START_MS));
    }
    let rng = &mut Rng::with_seed(0);
    let seen = &mut Feeds::default();
    let mut client = Subscriber::new("", false, &first);
    for _ in 0..20 {
        while !client.step(&mut first, START_MS, false, rng, seen) {}
        assert_eq!(client.map.len(), 20);
        client.reconnect(&second, seen);
        client.step(&mut second, START_MS, true, rng, seen);
        client.reconnect(&first, seen);
    }
    assert!(seen.cut_off_in_state > 1, "{seen:?}");
}

fn check_seeds(seeds: std::ops::Range<u64>) {
    let mut seen = Seen::default();
    seeds.for_each(|seed| check(seed, &mut seen));
    println!("{seen:?}");
    let Seen { expired, deleted, rewritten, deltas, restarts, defaults, .. } = seen;
    let Feeds { resets, resumes, behind, cut_off_in_state, .. } = seen.feeds;
    let of_feeds = [resets, resumes, behind, cut_off_in_state];
    let of_stores = [expired, deleted, rewritten, deltas, restarts, defaults];
    assert!(of_feeds.iter().chain(&of_stores).all(|number| *number >= 10), "{seen:?}");
}

#[test]
fn whoever_folds_the_events_of_a_feed_has_what_the_store_has() {
    // Not optimised, a thousand histories take a minute.
    check_seeds(0..if cfg!(debug_assertions) { 80 } else { 1_000 });
}

#[test]
#[ignore = "10 000 histories; run by ./test.sh long"]
fn whoever_folds_the_events_of_a_feed_has_what_the_store_has_in_ten_thousand_histories() {
    check_seeds(1_000..11_000);
}
