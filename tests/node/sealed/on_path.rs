//! An attacker on the path between two nodes, who alters, reorders, repeats, cuts off and sends back what
//! passes.

use super::{
    Caller, KeyFile, failures, first_turn, fresh_key, hello, initiator, node, read_frame,
    send_and_read,
};
use crate::support::{Node, Proxy, eventually, free_port, fresh_ips, same};
use gossip_sidecar::sealing::{MAX_FRAME_BYTES, MAX_MESSAGE_BYTES, Session};
use std::io::{Read, Write};
use std::net::{IpAddr, Shutdown};

#[test]
fn a_node_whose_calls_come_back_to_it_goes_on_calling() {
    let file = KeyFile::new(&[&fresh_key()]);
    for key_file in ["", file.path()] {
        let ips = fresh_ips(2);
        let all: Vec<IpAddr> = ips.iter().copied().map(IpAddr::from).collect();
        let http = free_port(&all);
        let peer = free_port(&all);
        let reflector = Proxy::to((ips[0], peer).into(), ips[1]).address.to_string();
        let settings = [
            ("SERVICE_DNS_NAME", reflector.as_str()),
            ("GOSSIP_KEY_FILE", key_file),
            ("READY_TIMEOUT", "1h"),
        ];
        let node = Node::start((ips[0], http).into(), (ips[0], peer).into(), &settings);
        eventually("it calls again", || same(node.count("nRefusedSelf") > 1, true));
        assert_eq!((node.is_ready(), node.count("peers")), (false, 1));
    }
}

#[test]
fn no_byte_of_an_answer_can_be_changed() {
    // The answer to the first message, and what follows the proof: the record.
    const ANSWER_BYTES: usize = 160;
    let key = fresh_key();
    let (responder, file) = node(&key);
    responder.write("key", "x".repeat(100));
    let positions: Vec<usize> = (0..ANSWER_BYTES).step_by(4).collect();
    let ips = fresh_ips(positions.len() as u32);
    let proxies: Vec<Proxy> = std::iter::zip(&positions, ips)
        .map(|(&position, ip)| Proxy::flipping(responder.peer, ip, position))
        .collect();
    let list: Vec<String> = proxies.iter().map(|proxy| proxy.address.to_string()).collect();
    let list = list.join(",");
    let settings = [
        ("SERVICE_DNS_NAME", list.as_str()),
        ("GOSSIP_KEY_FILE", file.path()),
        ("READY_TIMEOUT", "1h"),
    ];
    let node = Node::alone(&settings);
    for (position, proxy) in std::iter::zip(&positions, &proxies) {
        eventually(&format!("byte {position} arrives changed"), || {
            let tapes = proxy.tapes();
            same(tapes.iter().any(|tape| tape.responder.len() > *position), true)
        });
    }
    eventually("each is refused", || {
        same(node.count("nFailedOutSyncs") >= positions.len() as u64, true)
    });
    assert_eq!((node.count("nOutSyncs"), node.count("keys"), node.is_ready()), (0, 0, false));
}

#[test]
fn messages_of_an_open_session_are_taken_once_whole_and_in_their_order() {
    let key = fresh_key();
    let (node, _file) = node(&key);
    let open = || {
        let mut caller = Caller::new(&node, &key, "default");
        caller.exchange(&(hello("default") + "\n"));
        caller
    };
    let refused = |mut caller: Caller, frame: &[u8], name: &str, count: u64| {
        let before = failures(&node);
        caller.stream.write_all(frame).expect("the node reads");
        caller.close();
        // It may close before it has read all.
        let _ = caller.stream.read_to_end(&mut Vec::new());
        eventually(name, || same(node.count(name), count));
        assert_eq!(failures(&node), before + 1);
    };
    let mut reordered = open();
    let [_, second] = ["first", "second"].map(|name| reordered.seal(&first_turn(name, "value")));
    refused(reordered, &second, "nRefusedSeal", 1);
    let mut repeated = open();
    let frame = repeated.seal(&first_turn("taken", "value"));
    repeated.stream.write_all(&frame).expect("the node reads");
    let answer = repeated.receive();
    repeated.end(answer);
    assert_eq!(node.read("taken"), "value");
    refused(repeated, &frame, "nRefusedSeal", 2);
    let mut cut_off = open();
    let frame = cut_off.seal(&first_turn("third", "value"));
    refused(cut_off, &frame[..frame.len() - 1], "nFailedInSyncs", 1);
    assert_eq!(node.count("keys"), 1);
}

#[test]
fn an_answer_fits_no_call_but_its_own() {
    let key = fresh_key();
    let file = KeyFile::new(&[&key]);
    let (node, listener) = initiator(&file);
    let answer_to = |call: &[u8]| {
        let mut payload = vec![0; MAX_MESSAGE_BYTES];
        let (mut session, _) =
            Session::respond(&vec![key.clone()], "default", &call[2..], &mut payload)
                .expect("it has the key");
        let mut frame = vec![0; MAX_FRAME_BYTES];
        let length = session.seal(b"done 00000009 0 0\n", &mut frame).expect("it is short enough");
        frame[..length].to_vec()
    };
    let mut recorded = None;
    for calls in 1..=3 {
        let (mut stream, _) = listener.accept().expect("the node calls");
        let own = answer_to(&read_frame(&mut stream).expect("a whole frame"));
        // The first is recorded and withheld, the second call gets it, and the third its own.
        let answer = if calls == 2 { recorded.take().expect("the first") } else { own.clone() };
        if calls > 1 {
            stream.write_all(&answer).expect("the node reads");
        }
        let _ = stream.shutdown(Shutdown::Write);
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest);
        assert_eq!(!rest.is_empty(), calls == 3, "a proof follows the right answer alone");
        recorded = Some(own);
    }
    eventually("the third call is complete", || same(node.count("nOutSyncs"), 1));
    assert_eq!(node.count("nFailedOutSyncs"), 2);
}

#[test]
fn a_copy_of_a_question_brings_no_record() {
    let key = fresh_key();
    let (other, file) = node(&key);
    // A node that has met nobody compares, and adds no record to its answer.
    let service = other.peer.to_string();
    let settings = [("SERVICE_DNS_NAME", service.as_str()), ("GOSSIP_KEY_FILE", file.path())];
    let node = Node::alone(&settings);
    node.wait_until_ready();
    let question = Caller::new(&node, &key, "default").seal(&(hello("default") + "\n"));
    // A recent update: it explains the difference, so that the responder would add it to its answer.
    node.write("key", "x".repeat(1000));
    let reply = send_and_read(&node, &question);
    assert!((1..200).contains(&reply.len()), "{} bytes", reply.len());
    eventually("it is counted", || same(node.count("nRefusedUnproven"), 1));
    // Whoever proves to be there gets it.
    let mut caller = Caller::new(&node, &key, "default");
    let answer = caller.exchange(&(hello("default") + "\n"));
    assert!(answer.contains("key"), "{answer}");
}
