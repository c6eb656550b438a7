//! Encrypted sessions, with an attacker who alters, repeats and leaves out messages.
//!
//! A side accepts exactly the messages that were sent, in order, and nothing after the first wrong
//! one. Also, the same messages are read from a connection however its bytes are split into pieces.
#![no_main]

use gossip_sidecar::internals::node::Key;
use gossip_sidecar::internals::peer::encryption::{
    LENGTH_BYTES, MAX_FRAME_BYTES, MAX_MESSAGE_BYTES, MAX_PAYLOAD_BYTES, Session, message_length,
    read_message,
};
use libfuzzer_sys::fuzz_target;
use std::io::{self, ErrorKind, Read};

fuzz_target!(|input: &[u8]| {
    check_framing(input);
    check_session(input);
});

/// The fuzzer's input as a source of decisions, one byte each.
struct Choices<'a> {
    remaining: &'a [u8],
}

impl Choices<'_> {
    /// The next byte, or 0 once the input is used up.
    fn next(&mut self) -> u8 {
        let Some((&first, rest)) = self.remaining.split_first() else { return 0 };
        self.remaining = rest;
        first
    }
}

/// One end of a session.
struct Side {
    session: Session,
    /// Whether it has rejected a message, after which it must reject all others.
    is_over: bool,
}

impl Side {
    fn encrypt(&mut self, payload: &[u8]) -> Option<Vec<u8>> {
        let mut frame = vec![0; MAX_FRAME_BYTES];
        let length = self.session.encrypt(payload, &mut frame).ok()?;
        let announced = message_length([frame[0], frame[1]]).expect("a length that is allowed");
        assert_eq!(LENGTH_BYTES + announced, length);
        Some(frame[LENGTH_BYTES..length].to_vec())
    }

    /// Opens a message. `expected` is its payload if it is the genuine next message, and otherwise
    /// `None`.
    fn decrypt(&mut self, message: &[u8], expected: Option<&[u8]>) {
        let mut buffer = vec![0; MAX_MESSAGE_BYTES];
        let decrypted = self.session.decrypt(message, &mut buffer).map(|length| &buffer[..length]);
        match expected {
            Some(payload) if !self.is_over => assert_eq!(decrypted, Ok(payload)),
            _ => {
                assert!(decrypted.is_err(), "an altered or reordered message was accepted");
                self.is_over = true;
            }
        }
    }
}

fn key(byte: u8) -> Key {
    let digit = char::from(b'A' + byte % 26);
    Key::from_base64(&format!("{}A=", digit.to_string().repeat(42))).expect("it is base64")
}

/// A message as it arrives: whole, or with some bits changed, cut or made longer.
fn on_its_way(message: &[u8], choices: &mut Choices<'_>) -> Vec<u8> {
    let mut bytes = message.to_vec();
    match choices.next() % 8 {
        0 => {
            let position = usize::from(choices.next()) * bytes.len() / 256;
            bytes[position] ^= choices.next();
        }
        1 => bytes.truncate(usize::from(choices.next()) * bytes.len() / 256),
        2 => bytes.extend(std::iter::repeat_n(choices.next(), usize::from(choices.next()))),
        _ => {}
    }
    bytes
}

/// A connection that brings its bytes in pieces of these lengths, and then all the rest.
struct Pieces<'a> {
    lengths: Choices<'a>,
    bytes: &'a [u8],
}

impl Read for Pieces<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length =
            if self.lengths.remaining.is_empty() { usize::MAX } else { self.lengths.next().into() };
        if length == 0 {
            return Err(ErrorKind::Interrupted.into());
        }

        let length = length.min(buffer.len());
        self.bytes.read(&mut buffer[..length])
    }
}

/// Reads frames from the last three quarters of the input, in pieces whose lengths are the first.
fn check_framing(input: &[u8]) {
    let (lengths, mut bytes) = input.split_at(input.len() / 4);
    let mut connection = Pieces { lengths: Choices { remaining: lengths }, bytes };
    let mut frame = Vec::new();

    loop {
        // A node that waits for an answer reads its first byte separately.
        let mut first = [0];
        let is_answer = connection.lengths.next() % 2 == 1;
        let is_read = is_answer && connection.read_exact(&mut first).is_ok();
        let message = read_message(&mut connection, is_read.then_some(first[0]), &mut frame);

        let Some((expected, rest)) = split_frame(bytes) else {
            assert!(message.is_err());
            return;
        };
        assert_eq!(message.expect("the frame is complete"), expected);
        bytes = rest;
    }
}

/// The message of the first frame and the bytes after it, if that frame is valid and complete.
fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(message_length(*length)?)
}

/// Checks the handshake, and the conversation after it if the responder accepts.
fn check_session(input: &[u8]) {
    let mut choices = Choices { remaining: input };
    let mut buffer = vec![0; MAX_MESSAGE_BYTES];
    let keys = [key(1), key(2)];

    // Nothing that was not made with a key opens a session. The fuzzer can copy a genuine message
    // from the comparisons below, so this responder has a key that no initiator here uses.
    assert!(Session::respond(&[key(3)], "blue", input, &mut buffer).is_err());

    // The responder does not have key 0.
    let key_number = choices.next() % 3;
    let cluster = if choices.next() % 8 == 7 { "green" } else { "blue" };
    let session = Session::initiate(&key(key_number), cluster).expect("a session");
    let mut initiator = Side { session, is_over: false };
    let payload = input.get(..MAX_PAYLOAD_BYTES).unwrap_or(input);
    let first = initiator.encrypt(payload).expect("it is short enough");

    let arrived = on_its_way(&first, &mut choices);
    let decrypted = Session::respond(&keys, "blue", &arrived, &mut buffer);
    let is_genuine = key_number > 0 && cluster == "blue" && arrived == first;
    assert_eq!(decrypted.is_ok(), is_genuine);
    let Ok((session, length)) = decrypted else { return };
    assert_eq!(&buffer[..length], payload);

    let mut responder = Side { session, is_over: false };
    let second = responder.encrypt(b"").expect("it is short enough");
    let arrived = on_its_way(&second, &mut choices);
    initiator.decrypt(&arrived, (arrived == second).then_some(b""));

    check_conversation(initiator, responder, vec![first, second], &mut choices);
}

/// Sends messages in both directions. `earlier` holds the messages that an attacker can replay.
fn check_conversation(
    mut initiator: Side,
    mut responder: Side,
    mut earlier: Vec<Vec<u8>>,
    choices: &mut Choices<'_>,
) {
    for _ in 0..choices.next() % 16 {
        if initiator.is_over || responder.is_over {
            break;
        }

        let initiator_sends = choices.next() & 1 == 0;
        let (sender, receiver) = if initiator_sends {
            (&mut initiator, &mut responder)
        } else {
            (&mut responder, &mut initiator)
        };
        let payload = vec![choices.next(); usize::from(choices.next())];
        let message = sender.encrypt(&payload).expect("it is short enough");

        let arrived = match choices.next() % 8 {
            // An earlier message is replayed.
            0 => earlier[usize::from(choices.next()) % earlier.len()].clone(),
            // The message is lost, and the next one arrives in its place.
            1 => sender.encrypt(&payload).expect("it is short enough"),
            _ => on_its_way(&message, choices),
        };
        receiver.decrypt(&arrived, (arrived == message).then_some(&payload[..]));
        earlier.push(message);
    }
}
