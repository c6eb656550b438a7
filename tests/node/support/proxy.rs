//! A proxy in front of one of a node's ports, which records the bytes that pass.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

/// The bytes that each side of one connection has sent.
#[derive(Clone, Default, Debug)]
pub struct Tape {
    pub initiator: Vec<u8>,
    pub responder: Vec<u8>,
}

/// Forwards connections to a node, and records their bytes.
pub struct Proxy {
    pub address: SocketAddr,
    tapes: Tapes,
}

type Tapes = Arc<Mutex<Vec<Arc<Mutex<Tape>>>>>;

impl Proxy {
    /// Listens on a free port of `ip`.
    pub fn to(node: SocketAddr, ip: Ipv4Addr) -> Self {
        Self::new(node, ip, None)
    }

    /// Like [`Self::to`], but flips a bit at this byte of what the node sends on each connection.
    pub fn flipping(node: SocketAddr, ip: Ipv4Addr, position: usize) -> Self {
        Self::new(node, ip, Some(position))
    }

    fn new(node: SocketAddr, ip: Ipv4Addr, flip_at: Option<usize>) -> Self {
        let listener = TcpListener::bind((ip, 0)).expect("a port is free");
        let address = listener.local_addr().expect("the listener is bound");
        let tapes = Tapes::default();

        let shared_tapes = tapes.clone();
        std::thread::spawn(move || {
            for initiator in listener.incoming().flatten() {
                let responder = TcpStream::connect(node).expect("the node listens");
                let tape = Arc::<Mutex<Tape>>::default();
                lock(&shared_tapes).push(tape.clone());

                let calls =
                    Relay { tape: tape.clone(), side: |tape| &mut tape.initiator, flip_at: None };
                let replies = Relay { tape, side: |tape| &mut tape.responder, flip_at };
                calls.spawn(&initiator, &responder);
                replies.spawn(&responder, &initiator);
            }
        });
        Self { address, tapes }
    }

    /// One for each connection so far.
    pub fn tapes(&self) -> Vec<Tape> {
        lock(&self.tapes).iter().map(|tape| lock(tape).clone()).collect()
    }
}

/// One direction of one connection.
struct Relay {
    tape: Arc<Mutex<Tape>>,
    /// The side of the tape on which this direction is recorded.
    side: fn(&mut Tape) -> &mut Vec<u8>,
    /// The position of a byte that is forwarded with a bit flipped, but recorded as it came.
    flip_at: Option<usize>,
}

impl Relay {
    fn spawn(self, from: &TcpStream, to: &TcpStream) {
        let from = from.try_clone().expect("descriptors are left");
        let to = to.try_clone().expect("descriptors are left");
        std::thread::spawn(move || self.run(from, to));
    }

    fn run(&self, mut from: TcpStream, mut to: TcpStream) {
        let mut buffer = [0; 4096];
        let mut position = 0;

        while let Ok(count @ 1..) = from.read(&mut buffer) {
            let bytes = &mut buffer[..count];
            (self.side)(&mut lock(&self.tape)).extend_from_slice(bytes);

            if let Some(flip_at) = self.flip_at
                && (position..position + count).contains(&flip_at)
            {
                bytes[flip_at - position] ^= 1;
            }
            position += count;

            if to.write_all(bytes).is_err() {
                break;
            }
        }

        let _ = to.shutdown(Shutdown::Write);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics under the lock")
}
