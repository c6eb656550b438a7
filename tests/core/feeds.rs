//! A model checker of feeds. Clients apply ("fold") the events that they get to a map of their own,
//! which must equal the store whenever nothing is changing.
//!
//! Each seed is another history of writes, deletions, expiries, records from another store,
//! restarts, disconnects and resumes. Subscribers follow feeds of several prefixes, of all changes
//! or of changed values only; pollers do the same by repeated requests. A client that cannot resume
//! gets the "state": a `reset` event, every key, and a `synced` event.

use crate::simulator::subscriber::fold;
use crate::simulator::{Feeds, Subscriber};
use crate::support::sized;
use fastrand::Rng;
use gossip_sidecar::internals::api::{
    ETag, Feed, FeedStep, Listing, Position, PrefixQuery, Representation, Response, SizeLimits,
};
use gossip_sidecar::internals::core::store::{
    Defaults, Limits, Merged, Scope, Sleeper, Store, Topic, WakeAt, WallTime,
};
use std::collections::BTreeMap;

const START: WallTime = WallTime::from_unix_ms(1_700_000_000_000);
const PREFIXES: [&str; 4] = ["", "a/", "b/", "a/1"];
const ACTIONS: usize = 150;
/// Arguments of [`Subscriber::step`]: whether the connection is lost after some of the events.
const CUT_OFF: bool = true;
const UNCUT: bool = false;

/// How often each case has occurred in all histories. A case that never occurs is not tested.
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
    /// Times that a watcher was woken, and that one slept through changes of other keys.
    woken: usize,
    undisturbed: usize,
    /// Times that only its subscription had the changes which a watcher lacked.
    rescued: usize,
}

type Map = BTreeMap<String, String>;

struct Cluster {
    rng: Rng,
    wall: WallTime,
    /// The store that the clients follow.
    store: Store,
    /// The source of records from another node.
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

/// A subscription to the store, which a feed has while it is open.
struct Watcher {
    scope: Scope,
    /// The process, its count of changes and the keys in the scope when the watcher fell asleep.
    asleep_since: Option<(Position, Map)>,
}

/// Checks that the store has woken each watcher whose keys have changed, and puts all to sleep.
fn assert_no_wake_up_is_lost(cluster: &mut Cluster, watchers: &mut [Watcher], seen: &mut Seen) {
    cluster.purge(seen);
    let woken = cluster.store.changes.take_woken();
    let now = Position::now(&cluster.store);

    for (id, watcher) in (0..).zip(watchers) {
        let topic = Topic::Prefix(watcher.scope.clone());
        let map = cluster.expected(&watcher.scope.prefix);

        match watcher.asleep_since.take().filter(|(position, _)| position.node == now.node) {
            None => cluster.store.changes.subscribe(&topic),
            Some((position, _)) if woken.contains(&id) => {
                let unwatched = Scope { prefix: "unwatched".into(), changed_only: false };
                let is_in_log = position.is_resumable(&cluster.store, &unwatched);
                seen.woken += 1;
                seen.rescued += usize::from(
                    !is_in_log && position.is_resumable(&cluster.store, &watcher.scope),
                );
            }
            Some((position, known)) => {
                assert_eq!(known, map, "the watcher of {:?} sleeps on", watcher.scope);
                assert!(position.is_resumable(&cluster.store, &watcher.scope));
                seen.undisturbed += usize::from(position != now);
            }
        }

        let sleeper = Sleeper { id, seen: now.count, wake_at: WakeAt::NextChange };
        cluster.store.changes.put_to_sleep(&topic, sleeper);
        watcher.asleep_since = Some((now, map));
    }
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
        // The store keeps changes of up to 256 KiB of keys, so long keys make clients lag.
        let length = if seed.is_multiple_of(6) { 20_000 } else { 0 };
        let key =
            |number| format!("{}/{}{}", ["a", "b"][number % 2], number / 2, "x".repeat(length));
        let keys = (0..rng.usize(2..16)).map(key).collect();
        Self { rng, wall: START, store: store(1), other: store(2), keys, writes: 0 }
    }

    fn write(&mut self, seen: &mut Seen) {
        let key = &self.keys[self.rng.usize(..self.keys.len())];
        self.writes += 1;
        // Half of the writes choose between two values, so that keys often get the value they have.
        let distinct_values = if self.rng.bool() { 2 } else { u32::MAX };
        let value = format!("v{}", self.writes % distinct_values).into_bytes();
        if self.store.get(key, self.wall) == Some(&*value) {
            seen.rewritten += 1;
        }
        let ttl_ms = self.rng.bool().then(|| self.rng.u64(1..2_000));

        match self.rng.u8(..4) {
            0 => {
                if self.store.delete(key, self.wall).is_some() {
                    seen.deleted += 1;
                }
            }
            1 => {
                let _ = self.other.put(key, value, ttl_ms, self.wall);
                if self.rng.u8(..4) == 0 {
                    let _ = self.other.delete(key, self.wall);
                }
                self.merge(&key.clone());
            }
            _ => {
                let _ = self.store.put(key, value, ttl_ms, self.wall);
            }
        }
    }

    fn merge(&mut self, key: &str) {
        let Some(entry) = self.other.entry(key).cloned() else { return };
        let _: Merged = self.store.merge(entry, self.wall);
    }

    fn purge(&mut self, seen: &mut Seen) {
        let live = self.store.live();
        while self.store.purge_expired(self.wall) > 0 {}
        seen.expired += live - self.store.live();
    }

    /// Replaces the defaults, as after a change of their files.
    fn reload(&mut self, seen: &mut Seen) {
        let mut defaults = Defaults::default();
        for key in &self.keys {
            if self.rng.bool() {
                let value = format!("d{}", self.rng.u8(..2)).into_bytes();
                defaults.insert(key, value).expect("there is room");
            }
        }

        let before = self.store.changes.count();
        let _ = self.store.set_defaults(defaults, self.wall);
        if self.store.changes.count() > before {
            seen.defaults += 1;
        }
    }

    fn restart(&mut self) {
        self.store = store(self.rng.u32(3..));
        for key in self.keys.clone() {
            self.merge(&key);
        }
    }

    /// A client takes one step; returns whether it is up to date.
    fn step(&mut self, client: &mut Subscriber, cut: bool, seen: &mut Seen) -> bool {
        client.step(&mut self.store, self.wall, cut, &mut self.rng, &mut seen.feeds)
    }

    /// What `GET` returns for a prefix.
    fn expected(&self, prefix: &str) -> Map {
        let keys = self.keys.iter().filter(|key| key.starts_with(prefix));
        keys.filter_map(|key| {
            let value = self.store.get(key, self.wall)?;
            Some((key.clone(), String::from_utf8(value.to_vec()).expect("it is a text")))
        })
        .collect()
    }
}

impl Poller {
    fn query(&self, after: Option<String>, limit: usize) -> PrefixQuery {
        let listing = Listing { prefix: self.prefix.to_owned(), separator: None, after, limit };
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
        if query.client_has_all(&cluster.store) {
            return true;
        }

        let changes = query
            .changes(&cluster.store, sizes, &Default::default(), &mut unlimited, cluster.wall)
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
            let response = query.page(
                cluster.store.indexed(),
                sizes,
                &Default::default(),
                &mut unlimited,
                cluster.wall,
            );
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
    for client in clients {
        client.reconnect(store, &mut seen.feeds);
    }
}

fn position(response: &Response) -> Option<Position> {
    match response.etag {
        Some(ETag::Position(position)) => Some(position),
        other => panic!("{other:?} is no position"),
    }
}

fn fold_lines(map: &mut Map, response: &Response) {
    let text = std::str::from_utf8(&response.body).expect("it is a text");
    for line in text.lines() {
        fold(map, line);
    }
}

/// Lets every client catch up while nothing changes, and compares its map with the store.
fn assert_all_catch_up(
    cluster: &mut Cluster,
    clients: &mut [Subscriber],
    pollers: &mut [Poller],
    seen: &mut Seen,
    context: &str,
) {
    cluster.purge(seen);

    for client in clients {
        while !cluster.step(client, UNCUT, seen) {}
        let prefix = &client.scope.prefix;
        assert_eq!(client.map, cluster.expected(prefix), "{context}: the feed of {prefix:?}");
    }

    for poller in pollers {
        while !poller.poll(cluster, seen) {}
        let prefix = poller.prefix;
        assert_eq!(poller.map, cluster.expected(prefix), "{context}: the poller of {prefix:?}");
    }
}

fn check_history(seed: u64, seen: &mut Seen) {
    let mut cluster = Cluster::new(seed);
    let mut clients =
        PREFIXES.map(|prefix| Subscriber::new(prefix, cluster.rng.bool(), &cluster.store));
    let mut pollers = PREFIXES.map(|prefix| {
        let changed_only = cluster.rng.bool();
        Poller { prefix, changed_only, map: Map::new(), etag: None }
    });

    // With a subscription the store never drops its log, so a quarter of the histories have none.
    let scopes =
        clients.iter().map(|client| client.scope.clone()).filter(|_| !seed.is_multiple_of(4));
    let mut watchers: Vec<_> = scopes.map(|scope| Watcher { scope, asleep_since: None }).collect();

    for action in 0..ACTIONS {
        let chosen = cluster.rng.usize(..clients.len());
        match cluster.rng.u8(..100) {
            0..50 => cluster.write(seen),
            50..60 => cluster.wall = cluster.wall + cluster.rng.u64(..1_500),
            60..65 => cluster.purge(seen),
            65..80 => _ = cluster.step(&mut clients[chosen], UNCUT, seen),
            80..85 => {
                let _ = cluster.step(&mut clients[chosen], CUT_OFF, seen);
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
                let context = format!("seed {seed}, action {action}");
                assert_no_wake_up_is_lost(&mut cluster, &mut watchers, seen);
                assert_all_catch_up(&mut cluster, &mut clients, &mut pollers, seen, &context);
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
        let _ = store.put(&format!("a/{key}"), value.into_bytes(), None, START);
    };
    for key in 0..KEYS {
        write(&mut store, key, "v".repeat(3_000));
    }

    let mut feed = Feed::new(Scope { prefix: "a/".into(), changed_only: false }, None, &store);
    let mut events = String::new();
    let mut steps = 0;
    let mut room = ROOM;
    while !events.contains("event: synced") {
        let mut out = String::new();
        let step = feed.write_next(&mut store, &Default::default(), &mut out, room, START);
        events += &out;

        // A long value gets the room that it needs only in the next step, after more changes.
        room = match step {
            Ok(_) => ROOM,
            Err(needed) => needed.bytes,
        };

        steps += 1;
        write(&mut store, steps % 10, steps.to_string());
        for _ in 0..1_000 {
            let _ = store.put("b", Vec::new(), None, START);
        }
        assert_eq!(events.matches("event: reset").count(), 1, "after {steps} steps");
    }

    assert!(steps > KEYS);

    while feed.write_next(&mut store, &Default::default(), &mut events, usize::MAX, START)
        == Ok(FeedStep::GoOn)
    {}
    let mut map = Map::new();
    let data = events.lines().filter_map(|line| line.strip_prefix("data: "));
    for line in data.filter(|line| *line != "{}") {
        fold(&mut map, line);
    }

    assert_eq!(map.len(), KEYS);
    for (key, value) in map {
        assert_eq!(store.get(&key, START), Some(value.as_bytes()), "{key}");
    }
}

#[test]
fn a_state_ends_although_more_keys_change_at_each_step_than_a_piece_holds() {
    let mut store = store(1);
    let write = |store: &mut Store, keys: std::ops::Range<usize>| {
        for key in keys {
            let _ = store.put(&format!("{key:03}"), vec![b'v'; 200], None, START);
        }
    };
    write(&mut store, 0..200);

    let mut feed = Feed::new(Scope { prefix: String::new(), changed_only: false }, None, &store);
    let is_synced = (0..200).any(|_| {
        let mut out = String::new();
        let _ = feed
            .write_next(&mut store, &Default::default(), &mut out, 2_000, START)
            .expect("there is room");
        write(&mut store, 0..20);
        out.contains("event: synced")
    });
    assert!(is_synced);
}

#[test]
fn a_client_that_is_cut_off_after_another_pods_reset_does_not_resume_at_the_first() {
    let [mut first, mut second] = [1, 2].map(store);
    for store in [&mut first, &mut second] {
        for key in 0..20 {
            let _ = store.put(&key.to_string(), b"v".to_vec(), None, START);
        }
    }

    let rng = &mut Rng::with_seed(0);
    let seen = &mut Feeds::default();
    let changed_only = false;
    let mut client = Subscriber::new("", changed_only, &first);

    for _ in 0..20 {
        while !client.step(&mut first, START, UNCUT, rng, seen) {}
        assert_eq!(client.map.len(), 20);

        client.reconnect(&second, seen);
        client.step(&mut second, START, CUT_OFF, rng, seen);
        client.reconnect(&first, seen);
    }

    assert!(seen.cut_off_in_state > 1, "{seen:?}");
}

fn check_seeds(seeds: std::ops::Range<u64>) {
    let mut seen = Seen::default();
    for seed in seeds {
        check_history(seed, &mut seen);
    }
    println!("{seen:?}");

    let Seen { expired, deleted, rewritten, deltas, restarts, defaults, .. } = seen;
    let Feeds { resets, resumes, behind, cut_off_in_state, .. } = seen.feeds;
    let of_feeds = [resets, resumes, behind, cut_off_in_state];
    let of_stores = [expired, deleted, rewritten, deltas, restarts, defaults];
    let of_watchers = [seen.woken, seen.undisturbed, seen.rescued];
    let mut all = of_feeds.iter().chain(&of_stores).chain(&of_watchers);
    assert!(all.all(|number| *number >= 10), "{seen:?}");
}

#[test]
fn whoever_folds_the_events_of_a_feed_has_what_the_store_has() {
    check_seeds(0..sized(100, 1_000));
}

#[test]
#[ignore = "10 000 histories; run by ./test.sh long"]
fn whoever_folds_the_events_of_a_feed_has_what_the_store_has_in_ten_thousand_histories() {
    check_seeds(1_000..11_000);
}
