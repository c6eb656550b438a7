//! Strangers with a recording, another key, or none.

use super::{
    Caller, connect, empty_turn, failures, file_with, first_turn, fresh_key, initiator, node,
    read_frame, send_and_read,
};
use crate::support::{Node, eventually, read_until_closed, same, wait_until};
use gossip_sidecar::internals::node::Key;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::time::{Duration, Instant};

/// Asserts that the counter `name` reaches `count`, that nothing else has failed, and that the node
/// has stored nothing.
#[track_caller]
fn assert_refused(node: &Node, name: &str, count: u64) {
    eventually(&format!("{name} is {count}"), || same(node.count(name), count));
    assert_eq!((failures(node), node.count("keys"), node.count("nInSyncs")), (count, 0, 0));
}

/// Asserts that a caller with the gossip key can store an entry called `name`.
#[track_caller]
fn assert_takes(node: &Node, key: &Key, name: &str) {
    Caller::new(node, key, "default").exchange(&first_turn(name, "value"));
    assert_eq!(node.read(name), "value");
}

/// The three frames of an honest call: a first turn, the proof, and a second exchange.
fn recording(node: &Node, key: &Key) -> Vec<Vec<u8>> {
    let mut caller = Caller::new(node, key, "default");
    let mut frames = vec![caller.encrypt(&first_turn("recorded", "value"))];
    caller.stream.write_all(&frames[0]).expect("the node reads");
    assert_eq!(caller.receive().as_deref(), Some(""), "what has effects waits for the proof");
    assert_eq!(node.get("recorded"), None);

    frames.push(caller.encrypt(""));
    caller.stream.write_all(&frames[1]).expect("the node reads");
    let answer = caller.receive();
    caller.finish(answer);

    // Another exchange on the same connection.
    frames.push(caller.encrypt(&first_turn("recorded too", "value")));
    caller.stream.write_all(&frames[2]).expect("the node reads");
    let answer = caller.receive();
    caller.finish(answer);

    assert_eq!(node.read("recorded too"), "value");
    frames
}

#[test]
fn a_recording_is_of_no_use_as_a_whole_or_in_part() {
    let key = fresh_key();
    let (recorded, _file) = node(&key);
    let frames = recording(&recorded, &key);

    // A node with the same key that has nothing yet.
    let (node, _file) = node(&key);
    let whole = frames.concat();
    let reply = send_and_read(&node, &whole);
    assert!(reply.len() < 128, "the answer to a copy is short: {}", reply.len());
    assert_refused(&node, "nRefusedUnproven", 1);

    // The first frame alone: from a caller that closes, and from one that waits.
    send_and_read(&node, &frames[0]);
    assert_refused(&node, "nRefusedUnproven", 2);
    let mut patient = connect(&node);
    patient.write_all(&frames[0]).expect("the node reads");
    let mut reply = Vec::new();
    patient.read_to_end(&mut reply).expect("the node closes in order");
    assert_refused(&node, "nRefusedUnproven", 3);

    // The first frame, cut off at various lengths.
    for (count, length) in (4..).zip([1, 2, 3, 40, frames[0].len() - 1]) {
        send_and_read(&node, &whole[..length]);
        eventually("it is counted", || same(failures(&node), count));
    }

    // The frames in another order.
    send_and_read(&node, &[&frames[1][..], &frames[0], &frames[2]].concat());
    send_and_read(&node, &[&frames[0][..], &frames[2], &frames[1]].concat());
    send_and_read(&node, &frames[2]);
    eventually("all are counted", || same(failures(&node), 11));
    assert_eq!((node.count("keys"), node.count("nInSyncs")), (0, 0));

    assert_takes(&node, &key, "honest");
    let log = node.log();
    assert!(log.matches("level=warn").count() <= 7, "{log}");
}

/// The frames of a call, in their order.
#[derive(Clone, Copy, Debug)]
enum Frame {
    First,
    Proof,
    NextExchange,
}

/// Makes a call up to `frame`, and sends that frame with one bit of the byte at `position` flipped.
fn call_with_flipped_bit(node: &Node, key: &Key, frame: Frame, position: usize) {
    let mut caller = Caller::new(node, key, "default");
    // The intact frames bring no record, so that whatever is stored came from the damaged one.
    let open_session = |caller: &mut Caller| {
        caller.send(&empty_turn());
        // The keys of the later frames depend on the answer.
        assert!(caller.receive().is_some(), "{frame:?}, byte {position}");
    };

    let mut bytes = match frame {
        Frame::First => caller.encrypt(&first_turn("flipped", "value")),
        Frame::Proof => {
            open_session(&mut caller);
            caller.encrypt("")
        }
        Frame::NextExchange => {
            open_session(&mut caller);
            caller.send("");
            caller.encrypt(&first_turn("flipped", "value"))
        }
    };
    let position = position.min(bytes.len() - 1);
    bytes[position] ^= 1 << (position % 8);

    caller.stream.write_all(&bytes).expect("the node reads");
    caller.close();
    read_until_closed(&caller.stream);
}

#[test]
fn no_byte_of_a_call_can_be_changed() {
    // The length and the authentication tag.
    const FRAME_OVERHEAD_BYTES: usize = 18;
    let key = fresh_key();
    let (node, _file) = node(&key);

    let turn = first_turn("flipped", "value");
    let lengths = [
        (Frame::First, Caller::new(&node, &key, "default").encrypt(&turn).len()),
        (Frame::Proof, FRAME_OVERHEAD_BYTES),
        (Frame::NextExchange, turn.len() + FRAME_OVERHEAD_BYTES),
    ];

    let began = Instant::now();
    let mut sessions = 0;
    for (frame, length) in lengths {
        for position in 0..length {
            // Stay below the 100 sessions a second that the node opens at most.
            sessions += 1;
            let due = Duration::from_millis(11) * sessions;
            std::thread::sleep(due.saturating_sub(began.elapsed()));

            let before = failures(&node);
            call_with_flipped_bit(&node, &key, frame, position);

            let case = format!("{frame:?}, byte {position}");
            eventually(&case, || same(failures(&node), before + 1));
            assert_eq!(node.get("flipped"), None, "{case}");
        }
    }

    let counted = ["nRefusedKey", "nRefusedUnproven", "nRefusedSeal"].map(|name| node.count(name));
    assert!(counted.iter().all(|&count| count > 10), "{counted:?}");
    assert_takes(&node, &key, "honest");
}

#[test]
fn calls_under_another_key_for_another_cluster_or_without_a_key_are_refused() {
    let key = fresh_key();
    let (node, _file) = node(&key);

    let call_in_vain = |key: &Key, cluster: &str| {
        let mut caller = Caller::new(&node, key, cluster);
        caller.send(&first_turn("key", "value"));
        caller.close();
        let reply = std::io::read_to_string(&caller.stream).expect("the node closes in order");
        assert_eq!(reply, "refuse protocol\n");
    };

    call_in_vain(&fresh_key(), "default");
    assert_refused(&node, "nRefusedKey", 1);
    call_in_vain(&key, "other");
    assert_refused(&node, "nRefusedKey", 2);

    // Plain calls learn nothing, not even the node's id.
    for (turn, counter, count) in [
        (empty_turn(), "nRefusedPlain", 1),
        (first_turn("key", "value"), "nRefusedPlain", 2),
        ("junk\n".into(), "nRefusedGrammar", 1),
    ] {
        assert_eq!(send_and_read(&node, turn.as_bytes()), b"refuse protocol\n");
        eventually("it is counted", || same(node.count(counter), count));
    }
    assert_eq!((node.count("keys"), node.count("nInSyncs"), failures(&node)), (0, 0, 5));
    assert_takes(&node, &key, "honest");

    // Once a session is open, it stays encrypted.
    let mut caller = Caller::new(&node, &key, "default");
    caller.exchange(&empty_turn());
    caller.stream.write_all(first_turn("key", "value").as_bytes()).expect("the node reads");
    caller.close();
    read_until_closed(&caller.stream);

    eventually("it is counted", || same(node.count("nRefusedSeal"), 1));
    assert_eq!(node.get("key"), None);
}

#[test]
fn an_initiator_believes_no_answer_that_is_reflected_replayed_or_plain() {
    let file = file_with(&[&fresh_key()]);
    let (node, listener) = initiator(&file);
    node.write("secret", "value");

    let plain_answers: [&[u8]; 5] = [
        b"done 00000009 0 0\n",
        b"refuse protocol\n",
        b"refuse own-address\n",
        b"refuse busy\n",
        b"",
    ];

    let mut previous_call = Vec::new();
    for round in 0..7 {
        let (mut stream, _) = listener.accept().expect("the node calls again");

        // However often it fails, the node never falls back to plain calls.
        let call = read_frame(&mut stream).expect("a whole frame");
        assert!(!call.windows(6).any(|window| window == b"secret"));

        // After the plain answers, the node gets its own call reflected, and then an earlier call.
        let answer = match plain_answers.get(round) {
            Some(plain) => *plain,
            None if round == plain_answers.len() => &call,
            None => &previous_call,
        };
        stream.write_all(answer).expect("the node reads");
        let _ = stream.shutdown(Shutdown::Write);

        let rest = read_until_closed(&stream);
        assert_eq!(rest, b"", "after a bad answer nothing follows");
        previous_call = call;
    }

    wait_until("each has failed", || node.count("nFailedOutSyncs") >= 7);
    assert_eq!(node.count("nOutSyncs"), 0);
    assert!(!node.is_ready());
    assert_eq!(node.stats()["peers"], "1", "its peer was not taken for itself");
}

#[test]
fn nodes_with_different_keys_stay_apart_and_say_why() {
    let blue_key = file_with(&[&fresh_key()]);
    let green_key = file_with(&[&fresh_key()]);
    let blue = Node::alone(&[("GOSSIP_KEY_FILE", blue_key.path())]);
    let address = blue.peer.to_string();
    let green = Node::alone(&[
        ("SERVICE_DNS_NAME", address.as_str()),
        ("GOSSIP_KEY_FILE", green_key.path()),
        ("SYNC_INTERVAL", "50ms"),
    ]);

    blue.write("key", "blue");
    wait_until("it is refused", || blue.count("nRefusedKey") > 2);
    green.wait_for_log("does not accept our key");
    blue.wait_for_log("none of our keys");
    assert_eq!((green.count("keys"), blue.count("keys")), (0, 1));
}
