//! How often the core and the HTTP server allocate. Allocations are counted, not timed, so the
//! figures are the same on every machine.
//!
//! The counter includes all threads, which is why this is a binary of its own with a single test.

#[path = "core/support.rs"]
mod support;

use gossip_sidecar::internals::config::Config;
use gossip_sidecar::internals::core::exchange::{Exchange, ExchangeKind, Next, NotFrozen};
use gossip_sidecar::internals::core::store::{
    Bucket, Entry, KnownToHave, Limits, Merged, Put, Store, Version, WallTime,
};
use gossip_sidecar::internals::core::wire::{Message, write_record};
use gossip_sidecar::internals::daemon::{Secrets, serve};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixStream;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The number of entries. The budgets are for all of them together.
const COUNT: usize = 10_000;
const WALL: WallTime = WallTime::from_unix_ms(1_800_000_000_000);
const LIMITS: Limits = Limits { max_store_bytes: 1 << 30, tombstone_ttl_ms: 86_400_000 };

/// What a piece of work allocates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    blocks: usize,
    bytes: usize,
}

impl Cost {
    fn of(work: impl FnOnce()) -> Self {
        let region = Region::new(ALLOCATOR);
        work();
        let change = region.change();
        Self { blocks: change.allocations + change.reallocations, bytes: change.bytes_allocated }
    }
}

/// Asserts that `work` allocates at most a tenth more than its budget. Update the budget after an
/// improvement, or after a change that is worth its cost.
fn assert_within(name: &str, budget: Cost, work: impl FnOnce()) {
    let cost = Cost::of(work);
    println!("{name}: {cost:?}");

    let is_within = cost.blocks * 10 <= budget.blocks * 11 && cost.bytes * 10 <= budget.bytes * 11;
    assert!(is_within, "{name}: {cost:?} is more than a tenth above {budget:?}");
}

#[test]
fn no_step_allocates_a_tenth_more_than_it_did() {
    let keys: Vec<String> = (0..COUNT).map(|index| format!("key-{index:016}")).collect();
    let mut store = Store::new(1, 2, LIMITS);

    check_puts_and_gets(&mut store, &keys);
    check_compaction(&keys);
    check_merges(&keys);
    check_encoding(&store, &keys);
    check_exchanges();
    check_requests();
}

fn check_puts_and_gets(store: &mut Store, keys: &[String]) {
    let mut put_all = |wall| {
        for key in keys {
            let put = store.put(key, value_for(key), None, wall);
            assert!(matches!(put, Put::Created(_) | Put::Replaced(_)));
        }
    };

    assert_within("put of new keys", Cost { blocks: 11_287, bytes: 2_491_008 }, || {
        put_all(WALL);
    });
    assert_within("put over existing keys", Cost { blocks: 10_000, bytes: 1_200_000 }, || {
        put_all(WALL + 1);
    });
    assert_within("get", Cost { blocks: 0, bytes: 0 }, || {
        assert!(keys.iter().all(|key| store.get(key, WALL).is_some()));
    });
}

/// Compaction copies entries, and each copy is an allocation.
fn check_compaction(keys: &[String]) {
    let mut store = Store::new(5, 6, Limits { max_store_bytes: 4 << 20, ..LIMITS });
    for key in keys {
        assert!(matches!(store.put(key, value_for(key), None, WALL), Put::Created(_)));
    }

    for value_bytes in [1_000, 100_000, 1_000_000] {
        let cost = Cost::of(|| {
            for _ in 0..100 {
                assert_ne!(store.put("report", vec![7; value_bytes], None, WALL), Put::Full);
                assert!(store.delete("report", WALL).is_some());
            }
        });
        assert!(cost.blocks < 500, "writing and deleting {value_bytes} bytes: {cost:?}");
    }

    let (survivors, others) = keys.split_at(COUNT / 2);
    let cost = Cost::of(|| others.iter().for_each(|key| store.purge(key)));
    assert!(cost.blocks >= survivors.len(), "gaps that stay are compacted: {cost:?}");
}

fn check_merges(keys: &[String]) {
    let mut store = Store::new(3, 4, LIMITS);
    let mut records = Vec::new();
    for (index, key) in keys.iter().enumerate() {
        let version = Version::new(WALL.uncorrected() + 1_000 + index as u64, 0, 9);
        records.push(Entry::lasting(key, version, [b'x'; 100]));
    }

    assert_within("merge", Cost { blocks: 1_287, bytes: 1_291_008 }, || {
        for record in records {
            assert_eq!(store.merge(record, WALL + 10_000), Merged::Taken);
        }
    });
}

fn check_encoding(store: &Store, keys: &[String]) {
    let mut wire = Vec::new();
    assert_within("encode", Cost { blocks: 19, bytes: 2_621_440 }, || {
        for key in keys {
            write_record(&mut wire, store.entry(key).expect("it was put"));
        }
    });

    assert_within("parse", Cost { blocks: 10_000, bytes: 1_200_000 }, || {
        let mut input = &wire[..];
        for _ in keys {
            assert!(matches!(Message::read(&mut input), Ok(Message::Record(_))));
        }
    });
}

fn check_exchanges() {
    let mut ours = store_with_own_keys(1, "ours");
    let mut theirs = store_with_own_keys(2, "theirs");
    assert_within("an exchange of 10 differing keys", Cost { blocks: 180, bytes: 38_037 }, || {
        exchange([&mut ours, &mut theirs]);
    });
    assert!(ours.root() == theirs.root(), "the exchange has made the stores equal");

    let mut giver = store_with_a_large_shard();
    let mut newcomer = support::store(4);
    assert_within(
        "a newcomer gets a large shard",
        Cost { blocks: 3_347, bytes: 1_498_356 },
        || {
            exchange([&mut newcomer, &mut giver]);
        },
    );
    assert!(newcomer.root() == giver.root(), "the newcomer has everything");
}

/// A value with room for its key, as a worker reads it.
fn value_for(key: &str) -> Vec<u8> {
    let mut value = Vec::with_capacity(100 + key.len());
    value.resize(100, b'x');
    value
}

/// A whole request to a server in this process, and how many allocations it may take.
struct Request {
    method: &'static str,
    target: &'static str,
    value_bytes: usize,
    max_blocks: usize,
}

const REQUESTS: [Request; 6] = [
    Request { method: "PUT", target: "/map/key", value_bytes: 100, max_blocks: 1 },
    Request { method: "GET", target: "/map/key", value_bytes: 100, max_blocks: 0 },
    Request { method: "PUT", target: "/map?k=key", value_bytes: 100, max_blocks: 1 },
    Request { method: "GET", target: "/map?k=key", value_bytes: 100, max_blocks: 0 },
    Request { method: "PUT", target: "/map/key", value_bytes: 10_000, max_blocks: 0 },
    Request { method: "GET", target: "/map/key", value_bytes: 10_000, max_blocks: 0 },
];

fn check_requests() {
    const REPEATS: usize = 200;
    let mut client = connect_to_server();

    for Request { method, target, value_bytes, max_blocks } in REQUESTS {
        let length = if method == "PUT" { value_bytes } else { 0 };
        let head =
            format!("{method} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}");
        let request = format!("{head}\r\n\r\n{}", "x".repeat(length));

        let mut send = || {
            let mut response = [0; 16 * 1024];
            client.write_all(request.as_bytes()).unwrap();
            // A Unix socket delivers a write of this size in one piece.
            let received = client.read(&mut response).unwrap();
            assert!(response.starts_with(b"HTTP/1.1 20") && received + length > value_bytes);
        };
        let mut costs: [Cost; REPEATS] = std::array::from_fn(|_| Cost::of(&mut send));

        // The median leaves out what other threads allocate now and then.
        costs.sort_unstable();
        let median = costs[REPEATS / 2];
        println!("{method} {target}, {value_bytes} bytes: {median:?}");
        assert!(median.blocks <= max_blocks && median.bytes < 1_000);
    }
}

fn connect_to_server() -> UnixStream {
    let path = format!("/tmp/gossip-sidecar-{}-allocations.sock", std::process::id());
    let socket = path.clone();
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();

    let server = std::thread::spawn(move || {
        let config = Config::new(|name| match name {
            "CLIENT_SOCKET" => Some(socket.clone()),
            "CLIENT_PORT" => Some("off".into()),
            "PEER_PORT" => Some(port.to_string()),
            "PEER_BIND" | "SERVICE_DNS_NAME" => Some("127.0.0.1".into()),
            "SYNC_INTERVAL" => Some("1h".into()),
            _ => None,
        });
        let config = config.unwrap();
        let secrets = Secrets::load(&config).unwrap();
        serve(config, secrets, &|_| {})
    });

    loop {
        if let Ok(client) = UnixStream::connect(&path) {
            std::fs::remove_file(path).unwrap();
            return client;
        }
        assert!(!server.is_finished(), "{:?}", server.join());
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
}

/// A store with [`COUNT`] common keys and five of its own, too old to be recent updates.
fn store_with_own_keys(node: u32, name: &str) -> Store {
    let mut records = support::values("both", COUNT);
    records.extend(support::values(name, 5));
    support::store_with(node, &records)
}

/// A store whose entries are all in one shard, which takes many pieces to send.
fn store_with_a_large_shard() -> Store {
    let shard = Bucket::ROOT.child(1).and_then(|bucket| bucket.child(1)).expect("it has children");
    let value =
        |key: &String| support::value(key, Version::new(WALL.uncorrected(), 0, 9), &[b'x'; 100]);
    let values: Vec<Entry> = support::keys_in(shard, "key", 3_000).iter().map(value).collect();
    support::store_with(3, &values)
}

/// An exchange from its first turn to its end. Unlike `support::exchange` it records nothing, so
/// that only the allocations of the core are counted.
fn exchange(stores: [&mut Store; 2]) {
    let member = support::member;
    let initiator = Exchange::initiate(
        member(),
        stores[0],
        support::WALL,
        ExchangeKind::default(),
        KnownToHave::default(),
    );
    let mut sides = [initiator, Exchange::respond(member())];

    for speaker in [0, 1].into_iter().cycle() {
        let listener = 1 - speaker;
        let mut next = Next::Speak;
        while next == Next::Speak {
            let piece = sides[speaker].reply(stores[speaker]);
            next = piece.next;
            let mut input = &piece.bytes[..];
            while !input.is_empty() {
                let message = Message::read(&mut input).expect("it reads what the other writes");
                let heard = sides[listener].receive(
                    stores[listener],
                    message,
                    NotFrozen::IN_A_TEST,
                    support::WALL,
                );
                let _ = heard.expect("no side is refused");
            }
        }
        if next == Next::Over {
            return;
        }
    }
}
