//! Strangers with a recording, another key, or none.

use super::{
    Caller, KeyFile, connect, failures, first_turn, fresh_key, hello, initiator, node, read_frame,
    send_and_read,
};
use crate::support::{Node, eventually, same};
use gossip_sidecar::sealing::Key;
use std::io::{Read, Write};
use std::net::Shutdown;
use std::time::{Duration, Instant};

/// Asserts that this counter reaches a value, that nothing else has failed, and that nothing was taken.
#[track_caller]
fn assert_refused(node: &Node, name: &str, count: u64) {
    eventually(&format!("{name} is {count}"), || same(node.count(name), count));
    assert_eq!((failures(node), node.count("keys"), node.count("nInSyncs")), (count, 0, 0));
}

/// Asserts that a caller with the key is served.
#[track_caller]
fn assert_takes(node: &Node, key: &Key, name: &str) {
    Caller::new(node, key, "default").exchange(&first_turn(name, "value"));
    assert_eq!(node.read(name), "value");
}

/// All frames of a call that brings a key, each for itself; it is taken.
fn recording(node: &Node, key: &Key) -> Vec<Vec<u8>> {
    let mut caller = Caller::new(node, key, "default");
    let mut frames = vec![caller.seal(&first_turn("recorded", "value"))];
    caller.stream.write_all(&frames[0]).expect("the node reads");
    assert_eq!(caller.receive().as_deref(), Some(""), "what has effects waits for the proof");
    assert_eq!(node.get("recorded"), None);
    frames.push(caller.seal(""));
    caller.stream.write_all(&frames[1]).expect("the node reads");
    let answer = caller.receive();
    caller.end(answer);
    // Another exchange on the same connection.
    frames.push(caller.seal(&first_turn("recorded too", "value")));
    caller.stream.write_all(&frames[2]).expect("the node reads");
    let answer = caller.receive();
    caller.end(answer);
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
    // The first message alone, once by somebody who then waits for something to happen.
    send_and_read(&node, &frames[0]);
    assert_refused(&node, "nRefusedUnproven", 2);
    let mut patient = connect(node.peer);
    patient.write_all(&frames[0]).expect("the node reads");
    let mut reply = Vec::new();
    patient.read_to_end(&mut reply).expect("the node closes in order");
    assert_refused(&node, "nRefusedUnproven", 3);
    // Each part of it, cut in the middle of the first message or behind it.
    for (count, length) in [1, 2, 3, 40, frames[0].len() - 1].into_iter().enumerate() {
        send_and_read(&node, &whole[..length]);
        eventually("it is counted", || same(failures(&node), 4 + count as u64));
    }
    // In another order.
    send_and_read(&node, &[&frames[1][..], &frames[0], &frames[2]].concat());
    send_and_read(&node, &[&frames[0][..], &frames[2], &frames[1]].concat());
    send_and_read(&node, &frames[2]);
    eventually("all are counted", || same(failures(&node), 11));
    assert_eq!((node.count("keys"), node.count("nInSyncs")), (0, 0));
    assert_takes(&node, &key, "honest");
    let log = node.log();
    assert!(log.matches("level=warn").count() <= 7, "{log}");
}

#[test]
fn no_byte_of_a_call_can_be_changed() {
    let key = fresh_key();
    let (node, _file) = node(&key);
    let lengths: Vec<usize> = {
        let mut caller = Caller::new(&node, &key, "default");
        let turn = first_turn("flipped", "value");
        vec![caller.seal(&turn).len(), 18, turn.len() + 18]
    };
    let began = Instant::now();
    let mut sessions = 0;
    for (frame, length) in lengths.into_iter().enumerate() {
        for position in 0..length {
            // The node opens 100 sessions a second.
            sessions += 1;
            let due = Duration::from_millis(11) * sessions;
            std::thread::sleep(due.saturating_sub(began.elapsed()));
            let before = failures(&node);
            let mut caller = Caller::new(&node, &key, "default");
            // The answer comes before the next frame is made: its keys depend on it.
            for index in 0..=frame {
                let text = if index == 1 { String::new() } else { first_turn("flipped", "value") };
                // What is taken from the first frame would be there although the third is bad.
                let text = if index < frame && index == 0 { hello("default") + "\n" } else { text };
                let mut bytes = caller.seal(&text);
                if index == frame {
                    let position = position.min(bytes.len() - 1);
                    bytes[position] ^= 1 << (position % 8);
                }
                caller.stream.write_all(&bytes).expect("the node reads");
                if index < frame && index == 0 {
                    assert!(caller.receive().is_some(), "frame {frame}, byte {position}");
                }
            }
            caller.close();
            let mut rest = Vec::new();
            // It may close before it has read all.
            let _ = caller.stream.read_to_end(&mut rest);
            eventually(&format!("frame {frame}, byte {position}"), || {
                same(failures(&node), before + 1)
            });
            assert_eq!(node.get("flipped"), None, "frame {frame}, byte {position}");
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
    let refused = |key: &Key, cluster: &str| {
        let mut caller = Caller::new(&node, key, cluster);
        caller.send(&first_turn("key", "value"));
        caller.close();
        let mut reply = String::new();
        caller.stream.read_to_string(&mut reply).expect("the node closes in order");
        assert_eq!(reply, "refuse protocol\n");
    };
    refused(&fresh_key(), "default");
    assert_refused(&node, "nRefusedKey", 1);
    refused(&key, "other");
    assert_refused(&node, "nRefusedKey", 2);
    // Plain calls learn nothing, not even the node's id.
    for (count, turn) in [hello("default") + "\n", first_turn("key", "value"), "junk\n".into()]
        .into_iter()
        .enumerate()
    {
        assert_eq!(send_and_read(&node, turn.as_bytes()), b"refuse protocol\n");
        eventually("it is counted", || same(node.count("nRefusedPlain"), count as u64 + 1));
    }
    assert_eq!((node.count("keys"), node.count("nInSyncs"), failures(&node)), (0, 0, 5));
    assert_takes(&node, &key, "honest");
    // Once a session is open, it stays sealed.
    let mut caller = Caller::new(&node, &key, "default");
    caller.exchange(&(hello("default") + "\n"));
    caller.stream.write_all(first_turn("key", "value").as_bytes()).expect("the node reads");
    caller.close();
    let mut rest = Vec::new();
    let _ = caller.stream.read_to_end(&mut rest);
    eventually("it is counted", || same(node.count("nRefusedSeal"), 1));
    assert_eq!(node.get("key"), None);
}

#[test]
fn an_initiator_believes_no_answer_that_is_reflected_replayed_or_plain() {
    let file = KeyFile::new(&[&fresh_key()]);
    let (node, listener) = initiator(&file);
    node.write("secret", "value");
    let done = b"done 00000009 0 0\n";
    let mut recorded: Option<Vec<u8>> = None;
    let answers: [&[u8]; 5] =
        [done, b"refuse protocol\n", b"refuse own-address\n", b"refuse busy\n", b""];
    for round in 0..7 {
        let (mut stream, _) = listener.accept().expect("the node calls again");
        // It never falls back to plain calls.
        let call = read_frame(&mut stream).expect("a whole frame");
        assert!(!call.windows(6).any(|window| window == b"secret"));
        let answer = match round {
            5 => call.clone(),
            6 => recorded.clone().unwrap_or_else(|| call.clone()),
            index => answers[index].to_vec(),
        };
        stream.write_all(&answer).expect("the node reads");
        let _ = stream.shutdown(Shutdown::Write);
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest);
        assert_eq!(rest, b"", "after a bad answer nothing follows");
        recorded = Some(call);
    }
    eventually("each has failed", || same(node.count("nFailedOutSyncs") >= 7, true));
    assert_eq!(node.count("nOutSyncs"), 0);
    assert!(!node.is_ready());
    assert_eq!(node.stats()["peers"], "1", "its peer was not taken for itself");
}

#[test]
fn nodes_with_different_keys_stay_apart_and_say_why() {
    let blue = KeyFile::new(&[&fresh_key()]);
    let green = KeyFile::new(&[&fresh_key()]);
    let one = Node::alone(&[("GOSSIP_KEY_FILE", blue.path())]);
    let _ = ();
    let here = one.peer.to_string();
    let other = Node::alone(&[
        ("SERVICE_DNS_NAME", here.as_str()),
        ("GOSSIP_KEY_FILE", green.path()),
        ("SYNC_INTERVAL", "50ms"),
    ]);
    one.write("key", "blue");
    eventually("it is refused", || same(one.count("nRefusedKey") > 2, true));
    other.wait_for_log("does not accept our key");
    one.wait_for_log("none of our keys");
    assert_eq!((other.count("keys"), one.count("keys")), (0, 1));
}
