//! Sizes the kernel's socket buffers for a connection with a peer, if these buffers count towards
//! the container's memory limit.
//!
//! By default, the kernel grows each buffer to megabytes. So each connection gets the fixed size
//! that the memory budget allows. The size is set before the TCP handshake announces the receive
//! window, because TCP cannot shrink a window, and drops the data that no longer fits.
//!
//! Two kinds of buffer may be larger, since they may have to carry a whole map over a link with
//! high latency. A node that has much to send uses a large (*wide*) send buffer, if one is free.
//! And for its initial sync (the *first fetch*), a new node lets the kernel auto-tune the receive
//! buffer, since many systems cap an explicitly set size at about 400 KiB.

use crate::node::memory::{INCOMING_BUFFER_BYTES, OUTGOING_BUFFER_BYTES, UNBOUNDED_BUFFER_BYTES};
use crate::node::{Memory, Node};
use crate::sys::socket_buffers::{fix_receive_buffer, fix_send_buffer};
use crate::sys::sync::Permit;
use socket2::Socket;
use std::net::{TcpListener, TcpStream};

/// For a connection whose receive buffer may shrink. A sender stalls if its segments are larger
/// than our window, as they would be on loopback.
const MAX_SEGMENT_BYTES: u32 = 4 * 1024;

pub struct KernelBuffers {
    /// The size of each buffer, and the part of that which memory beyond the budget pays for.
    bytes: usize,
    extra_bytes: usize,
    receive: Receive,
    /// Whether the send buffer's size has been set, so that the kernel no longer grows it.
    is_send_fixed: bool,
    wide_send: Option<Permit>,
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
    if let Some(buffers) = KernelBuffers::new(memory, INCOMING_BUFFER_BYTES) {
        fix_receive_buffer(listener, buffers.bytes);
    }
}

impl KernelBuffers {
    /// `None` if buffers cost the container nothing.
    fn new(memory: &Memory, least_bytes: usize) -> Option<Self> {
        let extra_bytes = memory.peers.extra_buffer_bytes();
        memory.is_charged_for_tcp().then_some(Self {
            bytes: least_bytes + extra_bytes,
            extra_bytes,
            receive: Receive::Fixed,
            is_send_fixed: false,
            wide_send: None,
        })
    }

    /// The send buffer stays as it is until a long turn, since this side sends no pushes.
    pub fn of_accepted(memory: &Memory, tcp: &TcpStream) -> Option<Self> {
        let buffers = Self::new(memory, INCOMING_BUFFER_BYTES)?;

        // The limit may have changed since the listener was prepared.
        fix_receive_buffer(tcp, buffers.bytes);
        Some(buffers)
    }

    pub fn before_connecting(node: &Node, socket: &Socket) -> Option<Self> {
        let mut buffers = Self::new(&node.memory, OUTGOING_BUFFER_BYTES)?;
        buffers.is_send_fixed = true;
        fix_send_buffer(socket, buffers.bytes);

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

    /// Call this before each write, with the bytes that will then be on their way.
    pub fn make_room_to_send(&mut self, memory: &Memory, tcp: &TcpStream, bytes: u64) {
        if bytes <= self.bytes as u64 || self.wide_send.is_some() {
            return;
        }

        self.wide_send = memory.peers.take_wide_buffer();
        let wide_bytes = self.wide_send.as_ref().map_or(0, Permit::count);

        let must_be_set =
            if self.is_send_fixed { wide_bytes > 0 } else { wide_bytes < UNBOUNDED_BUFFER_BYTES };
        if must_be_set {
            self.is_send_fixed = true;
            fix_send_buffer(tcp, self.bytes + wide_bytes);
        }
    }

    pub fn end_exchange(&mut self, tcp: &TcpStream) {
        if self.wide_send.take().is_some() && self.is_send_fixed {
            fix_send_buffer(tcp, self.bytes);
        }
    }

    /// Whether the buffers are still paid for. The limit may have been lowered, or the map may have
    /// taken the memory that paid for a first fetch.
    pub fn are_in_budget(&self, node: &Node) -> bool {
        self.extra_bytes <= node.memory.peers.extra_buffer_bytes()
            && (matches!(self.receive, Receive::Fixed) || node.may_lack_keys())
    }
}
