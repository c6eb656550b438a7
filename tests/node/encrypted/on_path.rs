//! An attacker on the path between two nodes, who alters, reorders, repeats, cuts off and reflects
//! what passes.

use super::{
    Caller, LENGTH_BYTES, empty_turn, failures, file_with, first_turn, fresh_key, initiator, node,
    read_frame, send_and_read,
};
use crate::support::{
    Node, Proxy, eventually, fresh_address, fresh_ips, read_until_closed, same, wait_until,
};
use gossip_sidecar::internals::peer::encryption::{MAX_FRAME_BYTES, MAX_MESSAGE_BYTES, Session};
use std::io::Write;
use std::net::{Shutdown, TcpStream};

#[test]
fn a_node_whose_calls_come_back_to_it_goes_on_calling() {
    let file = file_with(&[&fresh_key()]);
    for key_file in ["", file.path()] {
        let peer = fresh_address();
        let reflector = Proxy::to(peer, fresh_ips(1)[0]).address.to_string();
        let settings = [
            ("SERVICE_DNS_NAME", reflector.as_str()),
            ("GOSSIP_KEY_FILE", key_file),
            ("READY_TIMEOUT", "1h"),
        ];
        let node = Node::start(fresh_address(), peer, &settings);

        wait_until("it calls again", || node.count("nRefusedSelf") > 1);
        assert!(!node.is_ready());
        assert_eq!(node.count("peers"), 1);
    }
}

#[test]
fn no_byte_of_an_answer_can_be_changed() {
    // This covers the answer to the first frame, and the record that follows the proof.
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

    wait_until("each is refused", || node.count("nFailedOutSyncs") >= positions.len() as u64);
    assert_eq!((node.count("nOutSyncs"), node.count("keys")), (0, 0));
    assert!(!node.is_ready());
}

#[test]
fn messages_of_an_open_session_are_taken_once_whole_and_in_their_order() {
    let key = fresh_key();
    let (node, _file) = node(&key);

    let open = || {
        let mut caller = Caller::new(&node, &key, "default");
        caller.exchange(&empty_turn());
        caller
    };

    let assert_refused = |mut caller: Caller, frame: &[u8], counter: &str, count: u64| {
        let before = failures(&node);
        caller.stream.write_all(frame).expect("the node reads");
        caller.close();
        read_until_closed(&caller.stream);
        eventually(counter, || same(node.count(counter), count));
        assert_eq!(failures(&node), before + 1);
    };

    let mut reordered = open();
    let [_, second] = ["first", "second"].map(|name| reordered.encrypt(&first_turn(name, "value")));
    assert_refused(reordered, &second, "nRefusedSeal", 1);

    let mut repeated = open();
    let frame = repeated.encrypt(&first_turn("taken", "value"));
    repeated.stream.write_all(&frame).expect("the node reads");
    let answer = repeated.receive();
    repeated.finish(answer);
    assert_eq!(node.read("taken"), "value");
    assert_refused(repeated, &frame, "nRefusedSeal", 2);

    let mut cut_off = open();
    let frame = cut_off.encrypt(&first_turn("third", "value"));
    assert_refused(cut_off, &frame[..frame.len() - 1], "nFailedInSyncs", 1);

    assert_eq!(node.count("keys"), 1);
}

/// Stops sending, and returns whatever the node still sends.
fn close_and_read(stream: TcpStream) -> Vec<u8> {
    let _ = stream.shutdown(Shutdown::Write);
    read_until_closed(&stream)
}

#[test]
fn an_answer_fits_no_call_but_its_own() {
    let key = fresh_key();
    let file = file_with(&[&key]);
    let (node, listener) = initiator(&file);

    let encrypt = |session: &mut Session, payload: &[u8]| {
        let mut frame = vec![0; MAX_FRAME_BYTES];
        let length = session.encrypt(payload, &mut frame).expect("it is short enough");
        frame[..length].to_vec()
    };

    let answer_to = |call: &[u8]| {
        let mut payload = vec![0; MAX_MESSAGE_BYTES];
        let (mut session, _) = Session::respond(
            std::slice::from_ref(&key),
            "default",
            &call[LENGTH_BYTES..],
            &mut payload,
        )
        .expect("it has the key");
        let answer = encrypt(&mut session, b"");
        (session, answer)
    };

    let accept_call = || {
        let (mut stream, _) = listener.accept().expect("the node calls");
        let (session, answer) = answer_to(&read_frame(&mut stream).expect("a whole frame"));
        (stream, session, answer)
    };

    let (first, _, withheld) = accept_call();
    assert_eq!(close_and_read(first), b"", "no answer gets no proof");

    let (mut second, _, _) = accept_call();
    second.write_all(&withheld).expect("the node reads");
    assert_eq!(close_and_read(second), b"", "the answer to another call gets no proof");

    let (mut third, mut session, answer) = accept_call();
    third.write_all(&answer).expect("the node reads");
    let proof = read_frame(&mut third).expect("the right answer gets the proof");
    assert!(matches!(session.decrypt(&proof[LENGTH_BYTES..], &mut []), Ok(0)));
    third.write_all(&encrypt(&mut session, b"done 00000009 0 0\n")).expect("the node reads");

    eventually("the third call is complete", || same(node.count("nOutSyncs"), 1));
    assert_eq!(node.count("nFailedOutSyncs"), 2);
}

#[test]
fn a_copy_of_a_question_brings_no_record() {
    let key = fresh_key();
    let (other, file) = node(&key);
    // The node needs a peer: one that has met nobody never adds records to its first answer.
    let service = other.peer.to_string();
    let settings = [("SERVICE_DNS_NAME", service.as_str()), ("GOSSIP_KEY_FILE", file.path())];
    let node = Node::alone(&settings);
    node.wait_until_ready();

    let question = Caller::new(&node, &key, "default").encrypt(&empty_turn());
    // This recent update is the whole difference, so the node would add it to its first answer.
    node.write("key", "x".repeat(1000));

    let reply = send_and_read(&node, &question);
    assert!((1..200).contains(&reply.len()), "{} bytes", reply.len());
    eventually("it is counted", || same(node.count("nRefusedUnproven"), 1));

    // A caller that sends the proof gets the record.
    let mut caller = Caller::new(&node, &key, "default");
    let answer = caller.exchange(&empty_turn());
    assert!(answer.contains("key"), "{answer}");
}
