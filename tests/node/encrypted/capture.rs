//! What an eavesdropper finds in a capture of encrypted exchanges, and what encryption costs.

use super::{Caller, empty_turn, file_with, fresh_key, node};
use crate::support::{Node, Proxy, ScratchFile, Tape, eventually, fresh_ips, same, wait_until};
use gossip_sidecar::internals::node::Key;
use gossip_sidecar::internals::peer::encryption::begins_frame;
use std::io::Write;

const CLUSTER: &str = "the-secret-cluster";

/// An initiator that has fetched `keys` keys from a responder, and the proxy between the two.
fn pair(key_file: Option<&ScratchFile>, mode: &str, keys: usize) -> (Node, Node, Proxy) {
    let mut settings = vec![("CLUSTER", CLUSTER), ("SYNC_INTERVAL", "100ms")];
    if let Some(file) = key_file {
        settings.extend([("GOSSIP_KEY_FILE", file.path()), ("GOSSIP_KEY_MODE", mode)]);
    }

    let responder = Node::alone(&settings);
    responder.write_fields((0..keys).map(|index| format!("secret-key-{index}=secret-value")));

    let proxy = Proxy::to(responder.peer, fresh_ips(1)[0]);
    let service = proxy.address.to_string();
    settings.push(("SERVICE_DNS_NAME", &service));
    let initiator = Node::alone(&settings);
    initiator.wait_until_ready();
    eventually("all is there", || same(initiator.count("keys"), keys as u64));
    (initiator, responder, proxy)
}

/// The traffic of two nodes, and texts that they have sent to each other in it.
struct Capture {
    tapes: Vec<Tape>,
    secrets: Vec<String>,
}

impl Capture {
    fn record(key: Option<&Key>) -> Self {
        let file = key.map(|key| file_with(&[key]));
        let (initiator, responder, proxy) = pair(file.as_ref(), "require", 20);

        initiator.write("written-there", "a value from there");
        responder.wait_for("written-there", "a value from there");
        responder.write("written-here", "a value from here");
        initiator.wait_for("written-here", "a value from here");
        let before = initiator.count("nOutSyncs");
        wait_until("some more exchanges", || initiator.count("nOutSyncs") > before + 3);

        let entries = [
            "secret-key-7",
            "secret-value",
            "written-there",
            "a value from there",
            "a value from here",
        ];
        let protocol = [CLUSTER, "hello 2 ", "done "];
        let mut secrets: Vec<String> =
            entries.into_iter().chain(protocol).map(String::from).collect();
        for node in [&initiator, &responder] {
            secrets.push(node.stats()["node"].clone());
            if key.is_some() {
                // The responder may count an exchange later than the initiator.
                wait_until("the exchanges are counted", || node.count("nSealedSyncs") > 4);
                assert_eq!(node.count("nPlainSyncs"), 0);
            }
        }
        Self { tapes: proxy.tapes(), secrets }
    }

    fn contains(&self, secret: &[u8]) -> bool {
        let mut sides = self.tapes.iter().flat_map(|tape| [&tape.initiator, &tape.responder]);
        sides.any(|bytes| bytes.windows(secret.len()).any(|window| window == secret))
    }
}

#[test]
fn a_capture_of_encrypted_exchanges_holds_nothing() {
    // The search works: without a key it finds every secret.
    let plain = Capture::record(None);
    for secret in &plain.secrets {
        assert!(plain.contains(secret.as_bytes()), "{secret:?}");
    }

    let key = fresh_key();
    let encrypted = Capture::record(Some(&key));
    for secret in encrypted.secrets.iter().chain([&key.to_base64(), &key.fingerprint()]) {
        assert!(!encrypted.contains(secret.as_bytes()), "{secret:?}");
    }
    assert!(!encrypted.contains(key.bytes()));
    for tape in &encrypted.tapes {
        assert!(tape.initiator.first().is_none_or(|byte| begins_frame(*byte)));
    }
}

#[test]
fn only_the_first_exchange_on_a_connection_waits_for_a_proof() {
    let key = fresh_key();
    let (node, _file) = node(&key);
    let mut caller = Caller::new(&node, &key, "default");

    let first = caller.encrypt(&empty_turn());
    assert!(first.len() < 128, "{}", first.len());
    caller.stream.write_all(&first).expect("the node reads");

    // The first frame might be a copy.
    assert_eq!(caller.receive().as_deref(), Some(""));
    assert_eq!((node.count("nInSyncs"), node.count("nSealedSyncs")), (0, 0));

    caller.send("");
    let answer = caller.receive().expect("the node answers");
    assert!(answer.contains("done "), "{answer:?}");
    eventually("the exchange counts", || same(node.count("nSealedSyncs"), 1));

    // The connection is kept, and needs no handshake any more.
    for count in 2..=4 {
        caller.exchange_again(&empty_turn());
        eventually("it counts", || same(node.count("nInSyncs"), count));
    }
    assert_eq!(node.count("acceptedConnections"), 1);
}

#[test]
fn encrypting_ten_thousand_records_adds_little() {
    const RECORDS: usize = 10_000;
    let file = file_with(&[&fresh_key()]);

    let measure = |mode: &str, counter: &str| {
        let (initiator, _responder, proxy) = pair(Some(&file), mode, RECORDS);
        assert!(initiator.count(counter) > 0);

        // The longest connection brought the records, and perhaps a few idle exchanges after them.
        let length = |tape: &Tape| tape.initiator.len() + tape.responder.len();
        let tapes = proxy.tapes();
        let longest = tapes.iter().max_by_key(|tape| length(tape)).expect("there was a connection");
        assert_eq!(begins_frame(longest.initiator[0]), mode == "send", "{mode}");
        length(longest)
    };

    let plain = measure("accept", "nPlainSyncs");
    let encrypted = measure("send", "nSealedSyncs");

    println!("{RECORDS} records: plain {plain} bytes, encrypted {encrypted}");
    assert!(encrypted * 100 < plain * 105, "{encrypted} instead of {plain}");
}
