//! Sizes the kernel's socket buffers for a connection with a peer, if these buffers count towards
//! the container's memory limit.
//!
//! By default, the kernel grows each buffer to megabytes. So each connection gets the fixed size
//! that the memory budget allows. The size is set before the TCP handshake announces the receive
//! window, because TCP cannot shrink a window, and drops the data that no longer fits. In a large
//! group the size is smaller. The send buffer is then smaller only during a transfer, since all
//! other turns are short anyway.
//!
//! Two kinds of buffer may be larger, since they may have to carry a whole map over a link with
//! high latency. A node that has much to send uses a *wide* send buffer, if memory is free for it.
//! And for its initial sync (the *first fetch*), a new node lets the kernel auto-tune the receive
//! buffer, since many systems cap an explicitly set size at about 400 KiB.

use crate::node::memory::{INCOMING_BUFFER_BYTES, OUTGOING_BUFFER_BYTES, UNBOUNDED_BUFFER_BYTES};
use crate::node::{Memory, Node};
use crate::sys::socket_buffers::{fix_receive_buffer, fix_send_buffer};
use crate::sys::sync::Permit;
use socket2::Socket;
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsFd;

/// For a connection whose receive buffer may shrink. A sender stalls if its segments are larger
/// than our window, as they would be on loopback.
const MAX_SEGMENT_BYTES: u32 = 4 * 1024;

pub struct KernelBuffers {
    direction: Direction,
    /// What a turn may fill, in either buffer.
    bytes: usize,
    /// The size of the send buffer between transfers.
    usual_send_bytes: usize,
    receive: Receive,
    /// The size that has been set for the send buffer, after which the kernel no longer grows it.
    send_bytes: Option<usize>,
    wide_send: Option<Permit>,
}

/// Who has opened the connection.
#[derive(Clone, Copy)]
enum Direction {
    Incoming,
    Outgoing,
}

enum Receive {
    Fixed,
    /// A node without a map has opened the connection, and little has arrived so far.
    Undecided,
    FirstFetch {
        _permit: Permit,
    },
}

/// Sets the receive buffer that the next connections inherit.
pub fn prepare_listener(memory: &Memory, listener: &TcpListener) {
    if let Some(buffers) = KernelBuffers::new(memory, Direction::Incoming) {
        fix_receive_buffer(listener, buffers.bytes);
    }
}

impl KernelBuffers {
    /// `None` if buffers cost the container nothing.
    fn new(memory: &Memory, direction: Direction) -> Option<Self> {
        let limits = memory.peers.limits();
        let (bytes, usual_send_bytes) = match direction {
            Direction::Incoming => (limits.incoming_buffer_bytes, INCOMING_BUFFER_BYTES),
            Direction::Outgoing => (limits.outgoing_buffer_bytes, OUTGOING_BUFFER_BYTES),
        };

        memory.is_charged_for_tcp().then_some(Self {
            direction,
            bytes: bytes + limits.extra_buffer_bytes,
            usual_send_bytes: usual_send_bytes + limits.extra_buffer_bytes,
            receive: Receive::Fixed,
            send_bytes: None,
            wide_send: None,
        })
    }

    /// The send buffer stays as it is until a long turn, since this side sends no pushes.
    pub fn of_accepted(memory: &Memory, tcp: &TcpStream) -> Option<Self> {
        let buffers = Self::new(memory, Direction::Incoming)?;

        // The limit may have changed since the listener was prepared.
        fix_receive_buffer(tcp, buffers.bytes);
        Some(buffers)
    }

    pub fn before_connecting(node: &Node, socket: &Socket) -> Option<Self> {
        let mut buffers = Self::new(&node.memory, Direction::Outgoing)?;
        buffers.set_send_buffer(socket, buffers.usual_send_bytes);

        if node.may_lack_keys() && node.store().root().count == 0 {
            buffers.receive = Receive::Undecided;
            let _ = socket.set_tcp_mss(MAX_SEGMENT_BYTES);
        } else {
            fix_receive_buffer(socket, buffers.bytes);
        }
        Some(buffers)
    }

    /// Call this after each read, with the bytes that the exchange has received so far. The first
    /// connection that brings much becomes the first fetch.
    pub fn note_received(&mut self, memory: &Memory, tcp: &TcpStream, bytes: u64) {
        if !matches!(self.receive, Receive::Undecided) || bytes <= OUTGOING_BUFFER_BYTES as u64 {
            return;
        }

        self.receive = match memory.peers.admit_first_fetch() {
            Some(_permit) => Receive::FirstFetch { _permit },
            None => {
                fix_receive_buffer(tcp, self.bytes);
                Receive::Fixed
            }
        };
    }

    /// Call this before each write of a transfer, with the bytes that will then be on their way.
    pub fn make_room_to_send(&mut self, memory: &Memory, tcp: &TcpStream, bytes: u64) {
        let bytes = bytes.min(UNBOUNDED_BUFFER_BYTES as u64) as usize;
        if bytes <= self.bytes {
            return;
        }

        // A buffer that only doubles leaves memory for sending the same value to many peers. One
        // that is left to the kernel may grow to a whole turn at any time.
        let is_memory_ample = memory.peers.limits().wide_bytes >= 2 * UNBOUNDED_BUFFER_BYTES;
        let wanted_bytes = match self.send_bytes {
            None if is_memory_ample => UNBOUNDED_BUFFER_BYTES,
            _ => bytes.next_power_of_two() - self.bytes,
        };
        memory.peers.widen_buffer(&mut self.wide_send, wanted_bytes);

        let wide_bytes = self.wide_send.as_ref().map_or(0, Permit::count);
        if self.send_bytes.is_some() || wide_bytes < UNBOUNDED_BUFFER_BYTES {
            self.set_send_buffer(tcp, self.bytes + wide_bytes);
        }
    }

    pub fn end_exchange(&mut self, tcp: &TcpStream) {
        self.wide_send = None;
        if self.send_bytes.is_some() {
            self.set_send_buffer(tcp, self.usual_send_bytes);
        }
    }

    fn set_send_buffer(&mut self, socket: &impl AsFd, bytes: usize) {
        if self.send_bytes.replace(bytes) != Some(bytes) {
            fix_send_buffer(socket, bytes);
        }
    }

    /// Whether the buffers are still paid for. The limit may have been lowered, the group may have
    /// grown, or the map may have taken the memory that paid for a first fetch.
    pub fn are_in_budget(&self, node: &Node) -> bool {
        let allowed = Self::new(&node.memory, self.direction);
        allowed.is_none_or(|allowed| self.bytes <= allowed.bytes)
            && (matches!(self.receive, Receive::Fixed) || node.may_lack_keys())
    }
}
