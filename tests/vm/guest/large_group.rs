//! The sidecar as one of forty pods that all make confirmed writes. It then has a connection to and
//! from every peer, beside its full map and its waiting clients.

use crate::checks::{check, tally};
use crate::http::{CLIENT_PORT, ask_at, put};
use crate::memory::WaitingClients;
use crate::peers::Group;
use crate::sidecar::{MIB, Sidecar, command};
use std::thread;

const GROUP: Group = Group::FORTY;

/// The clients of the sidecar under test that write at once.
const WRITERS: usize = 32;

/// With the feeds and the writers, that is nearly the 512 requests that may wait.
const BLOCKING_QUERIES: usize = 370;

const FROZEN_PEERS: usize = 13;

pub fn confirmed_writes() {
    let sidecar = Sidecar::full(GROUP);
    check_confirmed(&[CLIENT_PORT], "20B", 20, "the first write");

    let clients = WaitingClients::open(BLOCKING_QUERIES);
    let peers = Vec::from_iter(GROUP.client_ports());
    check_confirmed(&peers, "20B", 20, "all peers' writes");
    check_confirmed(&[CLIENT_PORT; WRITERS], "4kB", 4000, "its clients' writes");
    check_confirmed(&[CLIENT_PORT], "1MiB", MIB, "a large value");

    // Calls to these stay open, with what they have not been able to send.
    sidecar.peers().signal(FROZEN_PEERS, "STOP");
    let statuses = write_at_once(&[CLIENT_PORT; WRITERS], "100kB?replicas=ready&wait=3s", 100_000);
    check(statuses == [504; WRITERS], format!("frozen peers confirm nothing: {statuses:?}"));
    check_service(&peers);

    sidecar.peers().signal(FROZEN_PEERS, "CONT");
    check_confirmed(&[CLIENT_PORT], "20B", 20, "a write after the thaw");

    // Only the peers have room for another key.
    assert_eq!(ask_at(peers[0], &put("awaited", "come")).unwrap().status, 201);
    clients.check_heard("come");
}

fn check_confirmed(ports: &[u16], key: &str, length: usize, what: &str) {
    let statuses = tally(write_at_once(ports, &format!("{key}?replicas=all&wait=60s"), length));
    check(statuses.keys().eq([&204]), format!("{what}, confirmed by all: {statuses:?}"));
}

fn write_at_once(ports: &[u16], target: &str, length: usize) -> Vec<u16> {
    let request = &put(target, &"w".repeat(length));
    let write = |port| ask_at(port, request).expect("the pod answers").status;

    thread::scope(|scope| {
        let threads = Vec::from_iter(ports.iter().map(|&port| scope.spawn(move || write(port))));
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// `check --service` has a thread for each pod, and shares the sidecar's limit.
fn check_service(ports: &[u16]) {
    let addresses = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}")));
    let output = command(&["check", "--service", &addresses.join(",")]).output().unwrap();

    let silent = String::from_utf8_lossy(&output.stdout).matches("unknown: no response").count();
    check(silent == FROZEN_PEERS, format!("check names {silent} of {FROZEN_PEERS} frozen peers"));
}
