//! How often the core and the HTTP server allocate, counted and not timed: the figures are the same on every machine.
//!
//! A test binary of its own, with one test, since every thread counts.

#[path = "core/support.rs"]
mod support;

use gossip_sidecar::{
    Bucket, Entry, Errand, Exchange, KnownToHave, Limits, Merged, Message, Next, Put, Store,
};
use gossip_sidecar::{Version, write_record};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixStream;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const COUNT: usize = 10_000;
const WALL_MS: u64 = 1_800_000_000_000;

/// What each step allocates: blocks, and bytes. All but the exchange are for [`COUNT`] entries together. A change
/// for the worse is at most a tenth above; after one for the better, or one that is worth it, these change.
const BUDGETS: [(&str, usize, usize); 8] = [
    ("put of new keys", 11_287, 2_491_008),
    ("put over existing keys", 10_000, 1_200_000),
    ("get", 0, 0),
    ("merge", 1_287, 1_291_008),
    ("encode", 19, 2_621_440),
    ("parse", 10_000, 1_200_000),
    ("an exchange of 10 differing keys", 180, 38_037),
    ("a newcomer gets a large shard", 3_347, 1_498_356),
];

#[test]
fn no_step_allocates_a_tenth_more_than_it_did() {
    let limits = Limits { max_store_bytes: 1 << 30, tombstone_ttl_ms: 86_400_000 };
    let mut store = Store::new(1, 2, limits);
    let mut other = Store::new(3, 4, limits);
    let keys: Vec<String> = (0..COUNT).map(|index| format!("key-{index:016}")).collect();
    let version = |index: usize| Version::new(WALL_MS + 1_000 + index as u64, 0, 9);
    let records: Vec<Entry> = (keys.iter().enumerate())
        .map(|(index, key)| Entry::lasting(key, version(index), [b'x'; 100]))
        .collect();
    let mut wire = Vec::new();
    let mut measured = Vec::new();
    let mut measure = |step: &mut dyn FnMut()| {
        let region = Region::new(ALLOCATOR);
        step();
        let change = region.change();
        measured.push((change.allocations + change.reallocations, change.bytes_allocated));
    };
    for wall_ms in [WALL_MS, WALL_MS + 1] {
        measure(&mut || {
            for key in &keys {
                let put = store.put(key, value_for(key), None, wall_ms);
                assert!(matches!(put, Put::Created(_) | Put::Replaced(_)));
            }
        });
    }
    measure(&mut || assert!(keys.iter().all(|key| store.get(key, WALL_MS).is_some())));
    let mut records = Some(records);
    measure(&mut || {
        for record in records.take().into_iter().flatten() {
            assert_eq!(other.merge(record, WALL_MS + 10_000), Merged::Taken);
        }
    });
    measure(&mut || {
        for key in &keys {
            write_record(&mut wire, store.entry(key).expect("it was put"));
        }
    });
    measure(&mut || {
        let mut input = &wire[..];
        for _ in &keys {
            assert!(matches!(Message::read(&mut input), Ok(Message::Record(_))));
        }
    });
    let (mut ours, mut theirs) = stores_that_differ();
    measure(&mut || exchange([&mut ours, &mut theirs]));
    assert!(ours.root() == theirs.root(), "the exchange has made them equal");
    let mut giver = store_with_a_large_shard();
    let mut newcomer = support::store(4);
    measure(&mut || exchange([&mut newcomer, &mut giver]));
    assert!(newcomer.root() == giver.root(), "it has everything");
    println!("{measured:#?}");
    for (now, (name, blocks, bytes)) in measured.iter().zip(BUDGETS) {
        let is_within = now.0 * 10 <= blocks * 11 && now.1 * 10 <= bytes * 11;
        assert!(is_within, "{name}: {now:?} is more than a tenth above {blocks}, {bytes}");
    }
    check_requests();
}

/// A value with room for its key, as a worker reads it.
fn value_for(key: &str) -> Vec<u8> {
    let mut value = Vec::with_capacity(100 + key.len());
    value.resize(100, b'x');
    value
}

/// Whole requests to a server in this process: method, target, bytes of the value, and the most allocations.
const REQUESTS: [(&str, &str, usize, usize); 6] = [
    ("PUT", "/map/key", 100, 2),
    ("GET", "/map/key", 100, 2),
    ("PUT", "/map?k=key", 100, 4),
    ("GET", "/map?k=key", 100, 3),
    ("PUT", "/map/key", 10_000, 1),
    ("GET", "/map/key", 10_000, 2),
];

fn check_requests() {
    const REPEATS: usize = 200;
    let mut client = connect_to_server();
    for (method, target, bytes, budget) in REQUESTS {
        let body = "x".repeat(if method == "PUT" { bytes } else { 0 });
        let length = body.len();
        let request = format!(
            "{method} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        let mut costs = [(); REPEATS].map(|()| {
            let mut response = [0; 16 * 1024];
            let region = Region::new(ALLOCATOR);
            client.write_all(request.as_bytes()).unwrap();
            // A Unix socket delivers a write of this size in one piece.
            let count = client.read(&mut response).unwrap();
            assert!(response.starts_with(b"HTTP/1.1 20") && count + length > bytes);
            let change = region.change();
            (change.allocations + change.reallocations, change.bytes_allocated)
        });
        // The median leaves out what other threads allocate now and then.
        costs.sort_unstable();
        let (blocks, allocated) = costs[REPEATS / 2];
        println!("{method} {target}, {bytes} bytes: {blocks} blocks, {allocated} bytes");
        assert!(blocks <= budget && allocated < 1_000);
    }
}

fn connect_to_server() -> UnixStream {
    let path = format!("/tmp/gossip-sidecar-{}-allocations.sock", std::process::id());
    let socket = path.clone();
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let server = std::thread::spawn(move || {
        gossip_sidecar::serve(|name| match name {
            "CLIENT_SOCKET" => Some(socket.clone()),
            "CLIENT_PORT" => Some("off".into()),
            "PEER_PORT" => Some(port.to_string()),
            "PEER_BIND" | "SERVICE_DNS_NAME" => Some("127.0.0.1".into()),
            "SYNC_INTERVAL" => Some("1h".into()),
            _ => None,
        })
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

/// Two stores with [`COUNT`] keys. Of 10 others each has a half, which it got so long ago that they are not told as
/// news.
fn stores_that_differ() -> (Store, Store) {
    let mut records = support::values("both", COUNT);
    let ours = support::values("ours", 5);
    let theirs = support::values("theirs", 5);
    let of_one = |node, own: Vec<Entry>, records: &mut Vec<Entry>| {
        records.truncate(COUNT);
        records.extend(own);
        support::store_with(node, records)
    };
    (of_one(1, ours, &mut records), of_one(2, theirs, &mut records))
}

/// A store whose entries are all in one shard, which takes many pieces to send.
fn store_with_a_large_shard() -> Store {
    let shard = Bucket::ROOT.child(1).and_then(|bucket| bucket.child(1)).expect("it has children");
    let value = |key: &String| support::value(key, Version::new(WALL_MS, 0, 9), &[b'x'; 100]);
    let values: Vec<Entry> = support::keys_in(shard, "key", 3_000).iter().map(value).collect();
    support::store_with(3, &values)
}

/// An exchange from its first turn to its end.
fn exchange(stores: [&mut Store; 2]) {
    let member = support::member;
    let initiator = Exchange::initiate(
        member(),
        stores[0],
        support::WALL_MS,
        Errand::default(),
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
                let heard = sides[listener].receive(stores[listener], message, support::WALL_MS);
                let _ = heard.expect("no side is refused");
            }
        }
        if next == Next::Over {
            return;
        }
    }
}
