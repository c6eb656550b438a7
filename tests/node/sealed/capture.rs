//! What is on the wire.

use super::{Caller, KeyFile, fresh_key, hello, node};
use crate::support::{Client, Node, Proxy, Tape, eventually, free_port, fresh_ips, same};
use gossip_sidecar::sealing::{Key, begins_frame};
use std::net::{IpAddr, SocketAddr};

const CLUSTER: &str = "the-secret-cluster";

/// Two nodes, of which one calls the other through a proxy, and the other knows nobody.
fn pair(key_file: Option<&KeyFile>, mode: &str, keys: usize) -> (Node, Node, Proxy) {
    let ips = fresh_ips(3);
    let all: Vec<IpAddr> = ips.iter().copied().map(IpAddr::from).collect();
    let http = free_port(&all);
    let peer = free_port(&all);
    let mut settings = vec![("CLUSTER", CLUSTER), ("SYNC_INTERVAL", "100ms")];
    if let Some(file) = key_file {
        settings.extend([("GOSSIP_KEY_FILE", file.path()), ("GOSSIP_KEY_MODE", mode)]);
    }
    let start = |index: usize, service: &SocketAddr| {
        let service = service.to_string();
        let settings = [&settings[..], &[("SERVICE_DNS_NAME", service.as_str())]].concat();
        Node::start((ips[index], http).into(), (ips[index], peer).into(), &settings)
    };
    let responder = start(0, &(ips[0], peer).into());
    let headers = [("Content-Type", "application/x-www-form-urlencoded")];
    let all: Vec<usize> = (0..keys).collect();
    for some in all.chunks(1000) {
        let fields: Vec<String> =
            some.iter().map(|index| format!("secret-key-{index}=secret-value")).collect();
        let form = fields.join("&");
        let mut client = Client::connect(responder.http);
        let response = client.request("POST", "/map", &headers, form.as_bytes());
        assert_eq!(response.status, 204, "{response:?}");
    }
    let proxy = Proxy::to(responder.peer, ips[2]);
    let initiator = start(1, &proxy.address);
    initiator.wait_until_ready();
    eventually("all is there", || same(initiator.count("keys"), keys as u64));
    (initiator, responder, proxy)
}

fn has(tapes: &[Tape], secret: &[u8]) -> bool {
    let mut sides = tapes.iter().flat_map(|tape| [&tape.initiator, &tape.responder]);
    sides.any(|bytes| bytes.windows(secret.len()).any(|window| window == secret))
}

/// Whether the capture of a pair has each of: the names of keys, values written at either side, the
/// cluster's name, the ids of both processes, a word of the protocol, the gossip key.
fn capture(key: Option<&Key>) -> Vec<bool> {
    let file = key.map(|key| KeyFile::new(&[key]));
    let (initiator, responder, proxy) = pair(file.as_ref(), "require", 20);
    initiator.write("written-there", "a value from there");
    eventually("it arrives", || {
        same(responder.read("written-there"), "a value from there".to_owned())
    });
    responder.write("written-here", "a value from here");
    eventually("it arrives", || {
        same(initiator.read("written-here"), "a value from here".to_owned())
    });
    let before = initiator.count("nOutSyncs");
    eventually("some more exchanges", || same(initiator.count("nOutSyncs") > before + 3, true));
    let ids = [&initiator, &responder].map(|node| node.stats()["node"].clone());
    let tapes = proxy.tapes();
    let mut found: Vec<bool> = [
        "secret-key-7",
        "secret-value",
        "written-there",
        "a value from there",
        "a value from here",
        CLUSTER,
        &ids[0],
        &ids[1],
        "hello 1 ",
        "done ",
    ]
    .map(|secret| has(&tapes, secret.as_bytes()))
    .to_vec();
    if let Some(key) = key {
        found.push(has(&tapes, key.bytes()));
        found.push(has(&tapes, key.to_base64().as_bytes()));
        found.push(has(&tapes, key.fingerprint().as_bytes()));
        let counted = [&initiator, &responder]
            .map(|node| (node.count("nPlainSyncs"), node.count("nSealedSyncs") > 4));
        assert_eq!(counted, [(0, true); 2]);
        let begin = |tape: &Tape| tape.initiator.first().is_none_or(|byte| begins_frame(*byte));
        assert!(tapes.iter().all(begin));
    }
    found
}

#[test]
fn a_capture_of_sealed_exchanges_holds_nothing() {
    // What is looked for can be found: it is all there without a key.
    assert_eq!(capture(None), [true; 10]);
    assert_eq!(capture(Some(&fresh_key())), [false; 13]);
}

#[test]
fn an_exchange_without_news_takes_one_round_trip_on_a_new_connection() {
    let key = fresh_key();
    let (node, _file) = node(&key);
    let mut caller = Caller::new(&node, &key, "default");
    let first = caller.seal(&(hello("default") + "\n"));
    assert!(first.len() < 128, "{}", first.len());
    std::io::Write::write_all(&mut caller.stream, &first).expect("the node reads");
    // The answer is there, and nothing has been done on the word of a message that may be a copy.
    let answer = caller.receive().expect("the node answers");
    assert!(answer.contains("done "), "{answer:?}");
    assert_eq!((node.count("nInSyncs"), node.count("nSealedSyncs")), (0, 0));
    caller.send("");
    eventually("the exchange counts", || same(node.count("nSealedSyncs"), 1));
    // The connection is kept, and needs no handshake any more.
    for count in 2..=4 {
        caller.exchange_again(&(hello("default") + "\n"));
        eventually("it counts", || same(node.count("nInSyncs"), count));
    }
    assert_eq!(node.count("acceptedConnections"), 1);
}

#[test]
fn sealing_ten_thousand_records_adds_little() {
    const RECORDS: usize = 10_000;
    let file = KeyFile::new(&[&fresh_key()]);
    let bytes = |mode: &str| {
        let (initiator, _responder, proxy) = pair(Some(&file), mode, RECORDS);
        let kind = if mode == "accept" { "nPlainSyncs" } else { "nSealedSyncs" };
        assert!(initiator.count(kind) > 0);
        // The exchange that brought them is the longest. A few idle ones may follow it on the same connection.
        let length = |tape: &Tape| tape.initiator.len() + tape.responder.len();
        let tapes = proxy.tapes();
        let longest = tapes.iter().max_by_key(|tape| length(tape)).expect("there was a connection");
        (length(longest), begins_frame(longest.initiator[0]))
    };
    let ((plain, false), (sealed, true)) = (bytes("accept"), bytes("send")) else {
        panic!("the first is plain, and the second sealed")
    };
    println!("{RECORDS} records: plain {plain} bytes, sealed {sealed}");
    assert!(sealed * 100 < plain * 105, "{sealed} instead of {plain}");
}
