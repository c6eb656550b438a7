//! Encrypted and authenticated exchanges: what a stranger can see, and do.
//!
//! A *call* is a connection that an initiator opens, and each message on it travels in a *frame*.
//! The first frame and its answer open a *session*. Since a first frame could be a replayed copy,
//! the node acts on it only after the caller's second frame, the *proof*.

mod capture;
mod hostile;
mod push;
mod on_path;
mod settings;
mod strangers;
mod switching;

use crate::peer_port::{FAILURE_COUNTERS, clock_ms, connect};
use crate::support::{Node, ScratchFile, fresh_address, read_until_closed};
use gossip_sidecar::internals::node::Key;
use gossip_sidecar::internals::peer::encryption::{MAX_FRAME_BYTES, MAX_MESSAGE_BYTES, Session};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

/// The bytes at the start of a frame that state its length.
const LENGTH_BYTES: usize = 2;

/// The text of a key file.
fn key_lines(keys: &[&Key]) -> String {
    keys.iter().map(|key| key.to_base64() + "\n").collect()
}

fn file_with(keys: &[&Key]) -> ScratchFile {
    ScratchFile::new(&key_lines(keys))
}

fn fresh_key() -> Key {
    Key::generate().expect("there is randomness")
}

/// The hello of a node with an empty store.
fn hello(cluster: &str) -> String {
    format!("hello 2 {cluster} 00000007 {:012x} 0 0000000000000000\n", clock_ms())
}

/// The first turn of a node that brings nothing.
fn empty_turn() -> String {
    hello("default") + "\n"
}

/// The first turn of a node that brings one entry.
fn first_turn(key: &str, value: &str) -> String {
    let version = format!("{:012x}0000-00000007", clock_ms());
    let record = format!("put {version} {} {}\n{key}{value}\n", key.len(), value.len());
    hello("default") + &record + "\n"
}

/// A node that has no peers but the test, and takes encrypted calls only.
fn node(key: &Key) -> (Node, ScratchFile) {
    let file = file_with(&[key]);
    (Node::alone(&[("GOSSIP_KEY_FILE", file.path()), ("LOG_LEVEL", "info")]), file)
}

/// A node that encrypts its calls, and the listener of its only peer, which the test plays.
fn initiator(file: &ScratchFile) -> (Node, TcpListener) {
    let listener = TcpListener::bind(fresh_address()).expect("the port is free");
    let list = listener.local_addr().expect("it is bound").to_string();

    let settings = [
        ("SERVICE_DNS_NAME", list.as_str()),
        ("SYNC_INTERVAL", "50ms"),
        ("GOSSIP_KEY_FILE", file.path()),
        ("GOSSIP_KEY_MODE", "send"),
        ("READY_TIMEOUT", "1h"),
    ];
    (Node::alone(&settings), listener)
}

/// The test in the role of an initiator that encrypts its call, driven message by message.
struct Caller {
    stream: TcpStream,
    session: Session,
}

impl Caller {
    fn new(node: &Node, key: &Key, cluster: &str) -> Self {
        let session = Session::initiate(key, cluster).expect("a session");
        Self { stream: connect(node), session }
    }

    /// Makes the session's next frame, without sending it.
    fn encrypt(&mut self, text: &str) -> Vec<u8> {
        let mut frame = vec![0; MAX_FRAME_BYTES];
        let length =
            self.session.encrypt(text.as_bytes(), &mut frame).expect("it can be encrypted");
        frame.truncate(length);
        frame
    }

    fn send(&mut self, text: &str) {
        let frame = self.encrypt(text);
        self.stream.write_all(&frame).expect("the node reads");
    }

    /// The text of the node's next message, or `None` if the node closes instead.
    fn receive(&mut self) -> Option<String> {
        let frame = read_frame(&mut self.stream).ok()?;
        let mut payload = vec![0; MAX_MESSAGE_BYTES];
        let length =
            self.session.decrypt(&frame[LENGTH_BYTES..], &mut payload).expect("it is for us");
        Some(String::from_utf8_lossy(&payload[..length]).into_owned())
    }

    /// Opens a session, and runs an exchange in it.
    fn exchange(&mut self, turn: &str) -> String {
        self.send(turn);
        let answer = self.receive().expect("the node answers");

        // The proof. An empty answer means that the node has held the real one back until now.
        self.send("");
        let answer = if answer.is_empty() { self.receive() } else { Some(answer) };
        self.finish(answer)
    }

    /// Runs another exchange in a session that is open.
    fn exchange_again(&mut self, turn: &str) -> String {
        self.send(turn);
        let answer = self.receive();
        self.finish(answer)
    }

    /// Sends empty turns until the node says `done`. Returns the node's last message.
    fn finish(&mut self, mut answer: Option<String>) -> String {
        loop {
            let text = answer.expect("the node answers");
            if text.contains("done ") {
                return text;
            }
            self.send("\n");
            answer = self.receive();
        }
    }

    fn close(&self) {
        // The node may have closed it already.
        let _ = self.stream.shutdown(Shutdown::Write);
    }
}

/// A frame as it is on the wire.
fn read_frame(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; LENGTH_BYTES];
    stream.read_exact(&mut frame)?;

    let length = usize::from(u16::from_be_bytes([frame[0], frame[1]]));
    frame.resize(LENGTH_BYTES + length, 0);
    stream.read_exact(&mut frame[LENGTH_BYTES..])?;
    Ok(frame)
}

/// Sends bytes and closes that direction. Returns everything that the node replies until it closes.
fn send_and_read(node: &Node, bytes: &[u8]) -> Vec<u8> {
    let mut stream = connect(node);
    // A node that has seen enough may close before it has read all.
    let _ = stream.write_all(bytes).and_then(|()| stream.shutdown(Shutdown::Write));
    read_until_closed(&stream)
}

/// How many calls have failed at a node, for whatever reason.
fn failures(node: &Node) -> u64 {
    let stats = node.stats();
    FAILURE_COUNTERS.iter().map(|name| stats[*name].parse::<u64>().expect("it is a number")).sum()
}
