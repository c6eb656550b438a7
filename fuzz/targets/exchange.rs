//! An exchange with a peer that sends anything at all, in either role; or news from it.
#![no_main]

use gossip_sidecar::news::NewsReader;
use gossip_sidecar::{
    Entry, Errand, Exchange, FULL_TURN_BYTES, Identity, KnownToHave, MAX_CLOCK_LEAD_MS,
    MAX_PURGED_AT_ONCE, MAX_TURNS, Message, NewsSupport, Next, ResponderTrust, Store, Summary,
    Version, WIRE_VERSIONS,
};
use gossip_sidecar_fuzz::{
    TOMBSTONE_TTL_MS, WALL_MS, assert_consistent, contents, peak_bytes, store,
};
use libfuzzer_sys::fuzz_target;
use std::collections::BTreeMap;

/// More than any turn of these small stores.
const MOST_TURN_BYTES: usize = FULL_TURN_BYTES / 2;

/// How many keys we may have; every fifth is deleted, and every seventh has a TTL.
const OUR_KEYS: [usize; 4] = [0, 4, 13, 150];

/// Our side, as the first byte of the input describes it.
struct Scene {
    is_initiator: bool,
    is_isolated: bool,
    reads_news: bool,
    keys: usize,
}

impl Scene {
    fn new(byte: u8) -> Self {
        let keys = OUR_KEYS[usize::from(byte >> 2 & 3)];
        Self {
            is_initiator: byte & 1 > 0,
            is_isolated: byte & 2 > 0,
            reads_news: byte >= 0xc0,
            keys,
        }
    }

    fn identity(&self) -> Identity {
        Identity {
            protocol_version: *WIRE_VERSIONS.end(),
            cluster: "default".into(),
            uptime_ms: 0,
            is_isolated: self.is_isolated,
            tombstone_ttl_ms: TOMBSTONE_TTL_MS,
            has_map: !self.is_isolated,
            trust: ResponderTrust::Trusted,
            news: NewsSupport::Offered,
            ..Identity::default()
        }
    }

    fn store(&self, node: u32) -> Store {
        let mut store = store(node);
        for number in 0..self.keys {
            let version = Version::new(WALL_MS - 7_200_000 + number as u64, 0, 9);
            let key = format!("key-{number}");
            let entry = match number {
                _ if number % 5 == 4 => Entry::tombstone(&key, version),
                _ if number % 7 == 6 => Entry::new(&key, version, *b"v", Some(WALL_MS + 30_000)),
                _ => Entry::lasting(&key, version, *b"v"),
            };
            let _ = store.merge(entry, WALL_MS);
        }
        store
    }
}

/// Writes our turn, checks it, and returns whether it is the last.
fn speak(exchange: &mut Exchange, store: &mut Store) -> bool {
    let sent = exchange.summary().sent;
    let count = store.root().count as u64;
    let mut turn = Vec::new();
    let next = loop {
        let piece = exchange.reply(store);
        turn.extend(piece.bytes);
        if piece.next != Next::Speak {
            break piece.next;
        }
    };
    assert!(turn.len() < MOST_TURN_BYTES, "a turn of {} bytes", turn.len());
    assert!(exchange.summary().sent - sent <= count, "each record is sent at most once in a turn");
    let mut said = &turn[..];
    while !said.is_empty() {
        let message = Message::read(&mut said);
        assert!(message.is_ok(), "our turn cannot be read: {message:?}");
    }
    next == Next::Over
}

/// Runs the exchange to its end, and returns all records received.
fn run_exchange(scene: &Scene, store: &mut Store, mut input: &[u8]) -> Vec<Entry> {
    let mut records = Vec::new();
    let mut turns = 0;
    let mut exchange = if scene.is_initiator {
        let errand = Errand::Deliver { height: 3 };
        let mut exchange =
            Exchange::initiate(scene.identity(), store, WALL_MS, errand, KnownToHave::default());
        assert!(!speak(&mut exchange, store));
        exchange
    } else {
        Exchange::respond(scene.identity())
    };
    while let Ok(message) = Message::read(&mut input) {
        if let Message::Record(record) = &message {
            records.push(record.clone());
        }
        // It changes when our tombstones are due, which is checked against a fixed time.
        if matches!(message, Message::Keeps(_)) {
            continue;
        }
        match exchange.receive(store, message, WALL_MS) {
            Ok(Next::Listen) => {}
            Ok(Next::Speak) => {
                turns += 1;
                assert!(turns <= MAX_TURNS, "the exchange does not end");
                if speak(&mut exchange, store) {
                    break;
                }
            }
            Ok(Next::Over) | Err(_) => break,
        }
    }
    records
}

/// Reads news up to the first refusal, and returns all records received.
fn read_news(scene: &Scene, store: &mut Store, mut input: &[u8]) -> Vec<Entry> {
    let mut records = Vec::new();
    let mut reader = NewsReader::new(7);
    while let Ok(message) = Message::read(&mut input) {
        if let Message::Record(record) = &message {
            records.push(record.clone());
        }
        if reader
            .receive(store, &scene.identity(), message, WALL_MS, &mut Summary::default())
            .is_err()
        {
            break;
        }
    }
    records
}

/// Whether an entry is the given one or its tombstone after expiry, ephemeral or not.
fn is_of(entry: &Entry, given: &Entry) -> bool {
    let given = given.clone().with_ephemeral(entry.is_ephemeral());
    *entry == given
        || given.value_expires_ms().is_some_and(|ms| *entry == given.to_tombstone_from(ms))
}

fn check(scene: &Scene, before: &BTreeMap<Box<str>, Entry>, records: &[Entry], ours: &Store) {
    let after = contents(ours);
    for (key, old) in before {
        let is_kept = after.get(key).is_some_and(|new| new.version >= old.version);
        assert!(is_kept || (scene.is_isolated && !after.contains_key(key)), "{key} is lost");
    }
    for (key, new) in &after {
        let given = records.iter().filter(|record| record.key() == &**key);
        let is_known = before.get(key).into_iter().chain(given).any(|entry| is_of(new, entry));
        assert!(is_known, "{key}: {new:?} was neither ours nor sent to us");
    }
}

fuzz_target!(|bytes: &[u8]| {
    let Some((first, input)) = bytes.split_first() else { return };
    let scene = Scene::new(*first);
    let mut ours = scene.store(1);
    let before = contents(&ours);
    let run = if scene.reads_news { read_news } else { run_exchange };
    let (peak_bytes, records) = peak_bytes(|| run(&scene, &mut ours, input));
    assert!(peak_bytes < (4 << 20) + 64 * input.len(), "{peak_bytes} bytes");
    assert_consistent(&ours);
    check(&scene, &before, &records, &ours);

    // An exchange that a peer has opened does not move our time, and moves our versions only up to a
    // limit.
    assert_eq!(ours.cluster_time_ms(WALL_MS), WALL_MS, "the peer has set our clock");
    let _ = ours.put("a new key of ours", Vec::new(), None, WALL_MS);
    let own = ours.entry("a new key of ours").expect("it was just written");
    assert!(own.version.ms() <= WALL_MS + MAX_CLOCK_LEAD_MS + 1, "{}", own.version);

    // What the peer has sent can be passed on.
    let mut other = store(2);
    if !records.is_empty() {
        honest(&mut other, &mut ours);
        honest(&mut other, &mut ours);
    }
    while ours.purge_expired(WALL_MS) == MAX_PURGED_AT_ONCE {}
    let _ = other.purge_expired(WALL_MS);
    assert_consistent(&ours);
    assert!(records.is_empty() || other.root() == ours.root(), "the stores are not equal");
});

/// An exchange of two nodes that keep to the protocol, after which each has what the other had.
fn honest(initiator: &mut Store, responder: &mut Store) {
    let me =
        || Scene { is_initiator: true, is_isolated: false, reads_news: false, keys: 0 }.identity();
    let mut asking =
        Exchange::initiate(me(), initiator, WALL_MS, Errand::default(), KnownToHave::default());
    let mut answering = Exchange::respond(me());
    loop {
        for is_initiator in [true, false] {
            let (speaker, from) = if is_initiator {
                (&mut asking, &mut *initiator)
            } else {
                (&mut answering, &mut *responder)
            };
            let mut turn = Vec::new();
            loop {
                let piece = speaker.reply(from);
                turn.extend(piece.bytes);
                if piece.next != Next::Speak {
                    break;
                }
            }
            let (listener, to) = if is_initiator {
                (&mut answering, &mut *responder)
            } else {
                (&mut asking, &mut *initiator)
            };
            let mut input = &turn[..];
            while !input.is_empty() {
                let message =
                    Message::read(&mut input).expect("a side reads what the other writes");
                let next = listener.receive(to, message, WALL_MS);
                if next.expect("neither side is refused") == Next::Over {
                    return;
                }
            }
        }
    }
}
