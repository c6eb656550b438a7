//! A session with a peer that alters, repeats, leaves out and adds messages: what arrives is what was
//! sealed, in its order, from the beginning on; and nothing after the first thing that is wrong. And the
//! frames of a connection: the same messages are read from them, in whatever pieces they come.
#![no_main]

use gossip_sidecar::sealing::{
    Key, LENGTH_BYTES, MAX_FRAME_BYTES, MAX_MESSAGE_BYTES, MAX_PAYLOAD_BYTES, Session,
    message_length, read_message,
};
use libfuzzer_sys::fuzz_target;
use std::io::{self, ErrorKind, Read};

/// What is done to the messages on their way.
struct Fate<'a>(&'a [u8]);

impl Fate<'_> {
    fn next(&mut self) -> u8 {
        let (&first, rest) = self.0.split_first().unwrap_or((&0, &[]));
        self.0 = rest;
        first
    }
}

/// One side that has a key, and what the other side has sealed for it.
struct Side {
    session: Session,
    is_over: bool,
}

impl Side {
    fn seal(&mut self, payload: &[u8]) -> Option<Vec<u8>> {
        let mut frame = vec![0; MAX_FRAME_BYTES];
        let length = self.session.seal(payload, &mut frame).ok()?;
        let announced = message_length([frame[0], frame[1]]).expect("a length that is allowed");
        assert_eq!(LENGTH_BYTES + announced, length);
        Some(frame[LENGTH_BYTES..length].to_vec())
    }

    /// Takes a message that is, or is not, the next one that was sealed with this payload.
    fn open(&mut self, message: &[u8], sealed: Option<&[u8]>) {
        let mut buffer = vec![0; MAX_MESSAGE_BYTES];
        let opened = self.session.open(message, &mut buffer).map(|length| &buffer[..length]);
        match sealed {
            Some(payload) if !self.is_over => assert_eq!(opened, Ok(payload)),
            _ => {
                assert!(opened.is_err(), "an altered or reordered message was accepted");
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
fn on_its_way(message: &[u8], fate: &mut Fate<'_>) -> Vec<u8> {
    let mut bytes = message.to_vec();
    match fate.next() % 8 {
        0 => {
            let position = usize::from(fate.next()) * bytes.len() / 256;
            bytes[position] ^= fate.next();
        }
        1 => bytes.truncate(usize::from(fate.next()) * bytes.len() / 256),
        2 => bytes.extend(std::iter::repeat_n(fate.next(), usize::from(fate.next()))),
        _ => {}
    }
    bytes
}

/// A connection that brings its bytes in pieces of these lengths, and then all the rest.
struct Pieces<'a> {
    lengths: Fate<'a>,
    bytes: &'a [u8],
}

impl Read for Pieces<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length =
            if self.lengths.0.is_empty() { usize::MAX } else { self.lengths.next().into() };
        if length == 0 {
            return Err(ErrorKind::Interrupted.into());
        }
        let length = length.min(buffer.len());
        self.bytes.read(&mut buffer[..length])
    }
}

fn read_frames(input: &[u8]) {
    let (lengths, mut bytes) = input.split_at(input.len() / 4);
    let mut connection = Pieces { lengths: Fate(lengths), bytes };
    let mut frame = Vec::new();
    loop {
        // Of an answer the first byte is read alone.
        let mut first = [0];
        let is_answer = connection.lengths.next() % 2 == 1;
        let is_read = is_answer && connection.read_exact(&mut first).is_ok();
        let message = read_message(&mut connection, is_read.then_some(first[0]), &mut frame);
        let whole = bytes.split_first_chunk().and_then(|(length, rest)| {
            let length = message_length(*length)?;
            rest.split_at_checked(length)
        });
        let Some((expected, rest)) = whole else { return assert!(message.is_err()) };
        assert_eq!(message.expect("it is there as a whole"), expected);
        bytes = rest;
    }
}

fuzz_target!(|input: &[u8]| {
    read_frames(input);
    let mut fate = Fate(input);
    let mut junk = vec![0; MAX_MESSAGE_BYTES];
    let keys = vec![key(1), key(2)];
    // Nothing that was not made with a key opens a session.
    assert!(Session::respond(&keys, "blue", input, &mut junk).is_err());

    let calling = fate.next() % 3;
    let cluster = ["blue", "green"][usize::from(fate.next() % 8 == 7)];
    let session = Session::initiate(&key(calling), cluster).expect("a session");
    let mut initiator = Side { session, is_over: false };
    let payload = input.get(..MAX_PAYLOAD_BYTES).unwrap_or(input);
    let first = initiator.seal(payload).expect("it is short enough");
    let arrived = on_its_way(&first, &mut fate);
    let opened = Session::respond(&keys, "blue", &arrived, &mut junk);
    let is_right = calling > 0 && cluster == "blue" && arrived == first;
    assert_eq!(opened.is_ok(), is_right);
    let Ok((session, length)) = opened else { return };
    assert_eq!(&junk[..length], payload);
    let mut responder = Side { session, is_over: false };
    let second = responder.seal(b"").expect("it is short enough");
    let arrived = on_its_way(&second, &mut fate);
    initiator.open(&arrived, (arrived == second).then_some(b""));
    let mut earlier = vec![first, second];
    for _ in 0..fate.next() % 16 {
        if initiator.is_over || responder.is_over {
            break;
        }
        let is_initiator = fate.next() % 2 == 0;
        let (from, to) = if is_initiator {
            (&mut initiator, &mut responder)
        } else {
            (&mut responder, &mut initiator)
        };
        let payload = vec![fate.next(); usize::from(fate.next())];
        let message = from.seal(&payload).expect("it is short enough");
        let arrived = match fate.next() % 8 {
            0 => earlier[usize::from(fate.next()) % earlier.len()].clone(),
            // Left out, and the one after it comes.
            1 => from.seal(&payload).expect("it is short enough"),
            _ => on_its_way(&message, &mut fate),
        };
        to.open(&arrived, (arrived == message).then_some(&payload[..]));
        earlier.push(message);
    }
});
