//! An exchange, on either side, with a peer that sends anything at all; or pushes from such a peer.
//!
//! The first byte of the input chooses our side (see `Scene`), and the rest is what the peer sends.
#![no_main]

use gossip_sidecar::internals::core::exchange::{
    Exchange, ExchangeKind, ExchangeParams, FULL_TURN_BYTES, MAX_TURNS, Next, NotFrozen,
    PushSupport, ResponderTrust, Summary,
};
use gossip_sidecar::internals::core::push::PushReader;
use gossip_sidecar::internals::core::store::{
    Entry, KnownToHave, MAX_CLOCK_LEAD_MS, MAX_PURGED_AT_ONCE, Store, Timestamp, Version,
};
use gossip_sidecar::internals::core::wire::{MapStatus, Message};
use gossip_sidecar_fuzz::{TOMBSTONE_TTL_MS, WALL, assert_consistent, contents, peak_bytes, store};
use libfuzzer_sys::fuzz_target;
use std::collections::BTreeMap;

/// More than any turn of these small stores.
const MAX_TURN_BYTES: usize = FULL_TURN_BYTES / 2;

/// The numbers of keys with which our store may begin.
const OUR_KEYS: [usize; 4] = [0, 4, 13, 150];
fuzz_target!(|bytes: &[u8]| {
    let Some((first, input)) = bytes.split_first() else { return };
    let scene = Scene::new(*first);
    let mut ours = scene.store(1);
    let before = contents(&ours);

    let run = if scene.reads_pushes { read_pushes } else { run_exchange };
    let (peak_bytes, records) = peak_bytes(|| run(&scene, &mut ours, input));

    assert!(peak_bytes < (4 << 20) + 64 * input.len(), "{peak_bytes} bytes");
    assert_consistent(&ours);
    assert_nothing_lost_or_invented(&scene, &before, &records, &ours);
    assert_clock_is_sane(&mut ours);
    assert_can_be_passed_on(&mut ours, &records);
});

/// Our side, as the first byte of the input describes it.
struct Scene {
    is_initiator: bool,
    is_isolated: bool,
    reads_pushes: bool,
    keys: usize,
}

impl Scene {
    fn new(byte: u8) -> Self {
        let keys = OUR_KEYS[usize::from(byte >> 2 & 3)];
        Self {
            is_initiator: byte & 1 > 0,
            is_isolated: byte & 2 > 0,
            reads_pushes: byte >= 0xc0,
            keys,
        }
    }

    /// Our store: every fifth key is deleted, and every seventh has a TTL.
    fn store(&self, node: u32) -> Store {
        let mut store = store(node);
        for number in 0..self.keys {
            let version = Version::new(WALL.uncorrected() - 7_200_000 + number as u64, 0, 9);
            let key = format!("key-{number}");
            let entry = match number {
                _ if number % 5 == 4 => Entry::tombstone(&key, version),
                _ if number % 7 == 6 => {
                    Entry::new(&key, version, *b"v", Some(WALL.uncorrected() + 30_000))
                }
                _ => Entry::lasting(&key, version, *b"v"),
            };
            let _ = store.merge(entry, WALL);
        }
        store
    }
}

fn params(is_isolated: bool) -> ExchangeParams {
    ExchangeParams {
        cluster: "default".into(),
        namespaces: vec!["prod".into()],
        uptime_ms: 0,
        is_isolated,
        confirmed_up_to: Some(Version::new(Timestamp::END_OF_TIME, 0, 0)),
        tombstone_ttl_ms: TOMBSTONE_TTL_MS,
        map_status: if is_isolated { MapStatus::Starting } else { MapStatus::Whole },
        trust: ResponderTrust::Trusted,
        push: PushSupport::Offered,
        ..ExchangeParams::default()
    }
}

/// The bytes of one side's next turn, and what that side does afterwards.
fn write_turn(exchange: &mut Exchange, store: &mut Store) -> (Vec<u8>, Next) {
    let mut turn = Vec::new();
    loop {
        let piece = exchange.reply(store);
        turn.extend(piece.bytes);
        if piece.next != Next::Speak {
            return (turn, piece.next);
        }
    }
}

/// Writes our turn and checks it. Returns what we do afterwards.
fn speak(exchange: &mut Exchange, store: &mut Store) -> Next {
    let sent_before = exchange.summary().counted.sent;
    let entries = store.root().count as u64;

    let (turn, next) = write_turn(exchange, store);

    assert!(turn.len() < MAX_TURN_BYTES, "a turn of {} bytes", turn.len());
    let sent = exchange.summary().counted.sent - sent_before;
    assert!(sent <= entries, "each record is sent at most once in a turn");

    let mut said = &turn[..];
    while !said.is_empty() {
        let message = Message::read(&mut said);
        assert!(message.is_ok(), "our turn cannot be read: {message:?}");
    }
    next
}

/// Runs the exchange to its end, and returns all records received.
fn run_exchange(scene: &Scene, store: &mut Store, mut input: &[u8]) -> Vec<Entry> {
    let mut records = Vec::new();
    let mut turns = 0;
    let mut exchange = if scene.is_initiator {
        let kind = ExchangeKind::Push { height: 3 };
        let mut exchange = Exchange::initiate(
            params(scene.is_isolated),
            store,
            WALL,
            kind,
            KnownToHave::default(),
        );
        assert_ne!(speak(&mut exchange, store), Next::Over);
        exchange
    } else {
        Exchange::respond(params(scene.is_isolated))
    };

    while let Ok(message) = Message::read(&mut input) {
        if let Message::Record(record) = &message {
            records.push(record.clone());
        }

        // `keeps` would change when tombstones are due, which is checked against a fixed TTL.
        if matches!(message, Message::Keeps(_)) {
            continue;
        }
        match exchange.receive(store, message, NotFrozen::IN_A_TEST, WALL) {
            Ok(Next::Listen) => {}
            Ok(Next::Speak) => {
                turns += 1;
                assert!(turns <= MAX_TURNS, "the exchange does not end");
                if speak(&mut exchange, store) == Next::Over {
                    break;
                }
            }
            Ok(Next::Over) | Err(_) => break,
        }
    }
    records
}

/// Reads pushes up to the first refusal, and returns all records received.
fn read_pushes(scene: &Scene, store: &mut Store, mut input: &[u8]) -> Vec<Entry> {
    let mut records = Vec::new();
    let mut reader = PushReader::new(7);
    while let Ok(message) = Message::read(&mut input) {
        if let Message::Record(record) = &message {
            records.push(record.clone());
        }
        let outcome = reader.receive(
            store,
            &params(scene.is_isolated),
            message,
            NotFrozen::IN_A_TEST,
            WALL,
            &mut Summary::default(),
        );
        if outcome.is_err() {
            break;
        }
    }
    records
}

/// Whether `entry` is `source`, or a tombstone that a store may make of `source`. The ephemeral
/// flag is ignored.
fn stems_from(entry: &Entry, source: &Entry) -> bool {
    let now = WALL.uncorrected();
    let mut source = source.clone().with_ephemeral(entry.is_ephemeral());
    if *entry == source {
        return true;
    }
    if source.has_value(now) {
        return false;
    }

    // An expiry that no peer's clock backs leaves a tombstone just below the value.
    if !source.is_tombstone() && entry.version == source.version.just_below() {
        source.version = entry.version;
    }
    let counts_from = |start| *entry == source.to_tombstone_from(start);

    // The age of a tombstone that arrives late starts anew.
    let written_at = source.version.timestamp();
    let may_be_late = now.ms_since(written_at) > TOMBSTONE_TTL_MS / 2;
    if may_be_late && counts_from(now) {
        return true;
    }

    // A `del` may stand for an expiry, and is then kept as one that counts from its version.
    counts_from(source.value_expiry().unwrap_or(written_at))
}

fn assert_nothing_lost_or_invented(
    scene: &Scene,
    before: &BTreeMap<Box<str>, Entry>,
    records: &[Entry],
    ours: &Store,
) {
    let after = contents(ours);
    for (key, old) in before {
        let is_kept = after.get(key).is_some_and(|new| new.version >= old.version);
        let is_dropped_after_isolation = scene.is_isolated && !after.contains_key(key);
        assert!(is_kept || is_dropped_after_isolation, "{key} is lost");
    }

    for (key, new) in &after {
        let received = records.iter().filter(|record| record.key() == &**key);
        let mut sources = before.get(key).into_iter().chain(received);
        let is_known = sources.any(|source| stems_from(new, source));
        assert!(is_known, "{key}: {new:?} was neither ours nor sent to us");
    }
}

/// A single peer cannot move our time, and can advance our versions only up to a limit.
fn assert_clock_is_sane(ours: &mut Store) {
    assert_eq!(ours.cluster_time(WALL), WALL.uncorrected(), "the peer has set our clock");

    let _ = ours.put("a new key of ours", Vec::new(), None, WALL);
    let own = ours.entry("a new key of ours").expect("it was just written");
    assert!(
        own.version.timestamp() <= WALL.uncorrected() + MAX_CLOCK_LEAD_MS + 1,
        "{}",
        own.version
    );
}

/// Whatever records we have accepted, an honest node can get them from us.
fn assert_can_be_passed_on(ours: &mut Store, records: &[Entry]) {
    let mut other = store(2);

    // The stores may purge different tombstones in the first round. The second evens that out.
    for _ in 0..2 {
        if !records.is_empty() {
            honest_exchange(&mut other, ours);
        }
        purge_what_is_due(ours);
        purge_what_is_due(&mut other);
    }

    assert_consistent(ours);
    assert!(records.is_empty() || other.root() == ours.root(), "the stores are not equal");
}

/// Purges as a node does whose peers have confirmed all its tombstones.
fn purge_what_is_due(store: &mut Store) {
    store.expiry.note_alone();
    while store.purge_expired(WALL) == MAX_PURGED_AT_ONCE {}
}

/// An exchange of two nodes that keep to the protocol, after which each has what the other had.
fn honest_exchange(initiator: &mut Store, responder: &mut Store) {
    let is_isolated = false;
    let member = params(is_isolated);
    let asking = Exchange::initiate(
        member.clone(),
        initiator,
        WALL,
        ExchangeKind::default(),
        KnownToHave::default(),
    );
    let mut speaker = Side { exchange: asking, store: initiator };
    let mut listener = Side { exchange: Exchange::respond(member), store: responder };

    loop {
        let (turn, _) = write_turn(&mut speaker.exchange, speaker.store);

        let mut input = &turn[..];
        while !input.is_empty() {
            let message = Message::read(&mut input).expect("a side reads what the other writes");
            let next =
                listener.exchange.receive(listener.store, message, NotFrozen::IN_A_TEST, WALL);
            if next.expect("neither side is refused") == Next::Over {
                return;
            }
        }

        std::mem::swap(&mut speaker, &mut listener);
    }
}

struct Side<'a> {
    exchange: Exchange,
    store: &'a mut Store,
}
