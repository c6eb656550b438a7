//! Reads a peer's messages from a connection, and bounds the memory that they take.
//!
//! A *turn* is all that the peer sends before it waits for our reply. A *step* is a batch of
//! messages that is handled without releasing the store's lock.

use crate::core::exchange::{FULL_TURN_BYTES, Fresh, LARGE_VALUE_BYTES};
use crate::core::wire::{
    MAX_KEY_BYTES, MAX_LINE_BYTES, MAX_VALUE_BYTES, Message, Placement, ReadError, Refusal, Step,
};
use crate::node::Node;
use crate::node::memory::{LargeRecordPermit, LargeRecordPermits};
use crate::peer::connection::{Connection, SMALL_BUFFER_BYTES};
use crate::peer::encryption::MAX_MESSAGE_BYTES;
use crate::peer::error::ExchangeError;
use std::io::{self, BufRead, ErrorKind, Read};
use std::ops::Range;
use std::time::Duration;

/// The longest turn that a peer may send: twice a full turn, plus the largest possible record,
/// since a turn ends only after the record that fills it.
const MAX_TURN_BYTES: usize =
    2 * FULL_TURN_BYTES + MAX_KEY_BYTES + MAX_VALUE_BYTES + MAX_LINE_BYTES;

/// The input buffer grows by this factor whenever a read fills it. It starts small, because mapping
/// a large buffer would cost as much as a short exchange.
const INPUT_GROWTH: usize = 4;

pub struct TurnReader<'a> {
    pub node: &'a Node,
    pub connection: &'a mut Connection,
    /// Outlives the reader, so that the next exchange on the connection need not allocate it.
    input: &'a mut Vec<u8>,
    /// The part of `input` that has been received but not consumed.
    unread: Range<usize>,
    /// The messages of the current step.
    messages: Vec<Message>,
    /// How much has been received since the current turn began.
    turn_bytes: usize,
    /// How much has been received while waiting for the current message.
    message_bytes: usize,
    /// Held while a large record is being received.
    large_record: Option<LargeRecordPermit>,
}

impl<'a> TurnReader<'a> {
    pub fn new(node: &'a Node, connection: &'a mut Connection, input: &'a mut Vec<u8>) -> Self {
        reset_input(input);
        Self {
            node,
            connection,
            input,
            unread: 0..0,
            messages: Vec::new(),
            turn_bytes: 0,
            message_bytes: 0,
            large_record: None,
        }
    }

    /// Waits for the next message, and returns it with those of the same step that have already
    /// been received. The caller drains them.
    pub fn read_step(&mut self) -> Result<(&mut Vec<Message>, Fresh), ExchangeError> {
        let first = self.read_message()?;
        let fresh = self.connection.socket.check_input()?;

        let mut step = Step::default();
        step.add(&first);
        self.messages.push(first);

        while !self.buffer().is_empty() {
            // A message that is incomplete or malformed is left to the next call.
            let mut rest = self.buffer();
            let Ok(message) = Message::read(&mut rest) else { break };
            if step.add(&message) == Placement::NewStep {
                break;
            }

            let length = self.buffer().len() - rest.len();
            self.consume(length);
            self.messages.push(message);
        }
        Ok((&mut self.messages, fresh))
    }

    /// Reads one message, and refuses a peer that does not speak the protocol.
    fn read_message(&mut self) -> Result<Message, ExchangeError> {
        let message = Message::read(self);
        self.message_bytes = 0;
        self.large_record = None;

        match message {
            Ok(message) => Ok(message),
            Err(ReadError::Closed) if !self.connection.has_heard() => Err(ExchangeError::Closed),
            Err(ReadError::Closed) => Err(ExchangeError::Io(ErrorKind::UnexpectedEof.into())),
            Err(ReadError::Io(error)) => Err(error.into()),
            Err(ReadError::Protocol) => {
                self.connection.refuse(Refusal::Protocol)?;
                Err(ExchangeError::Refused(Refusal::Protocol))
            }
            Err(ReadError::Grammar(expected)) => {
                self.connection.refuse(Refusal::Grammar)?;
                Err(ExchangeError::Grammar(expected))
            }
        }
    }

    /// What has been received but not consumed.
    pub fn buffer(&self) -> &[u8] {
        &self.input[self.unread.clone()]
    }

    /// Frees large buffers, and waits on the idle connection. Returns whether the peer sends more.
    pub fn wait_for_more(&mut self, timeout_ms: u64) -> bool {
        reset_input(self.input);
        self.unread = 0..0;
        self.connection.free_large_buffer();

        let has_more = matches!(self.connection.socket.peek(timeout_ms), Ok(Some(_)));
        self.restart_limits();
        has_more
    }

    /// Restarts the limits on time and length, for the next exchange or the next read of pushes.
    pub fn restart_limits(&mut self) {
        self.connection.begin_exchange();
        self.begin_turn();
    }

    /// Restarts the limit on the length of the peer's turn.
    pub fn begin_turn(&mut self) {
        self.turn_bytes = 0;
    }

    /// Waits for a permit for one large record.
    pub fn acquire_permit(
        &self,
        permits: &LargeRecordPermits,
        timeout: Duration,
    ) -> Option<LargeRecordPermit> {
        let is_member = self.node.is_member(self.connection.peer.ip().to_canonical());
        permits.acquire(is_member, timeout)
    }

    /// A slow transfer does not wait. Its sender would go on filling the socket's buffer, at the
    /// expense of the transfers that hold the permits.
    fn acquire_permit_to_receive(&mut self) -> io::Result<LargeRecordPermit> {
        let socket = &self.connection.socket;
        let now_ms = self.node.uptime_ms();
        let left_ms = socket.deadline_ms(now_ms).saturating_sub(now_ms);
        let timeout =
            Duration::from_millis(if socket.progress.timeouts.is_slow() { 0 } else { left_ms });

        let permit = self.acquire_permit(&self.node.memory.peers.received_records, timeout);
        self.connection.socket.progress.timeouts.record_own_delay(self.node.uptime_ms() - now_ms);
        permit.ok_or_else(|| io::Error::other("too many large records at a time"))
    }

    /// Replaces the input, all of which has been consumed, with the peer's next bytes.
    fn receive(&mut self) -> io::Result<()> {
        let was_full = self.unread.end == self.input.len();
        if was_full {
            self.input.resize(MAX_MESSAGE_BYTES.min(INPUT_GROWTH * self.input.len()), 0);
        }
        self.unread = 0..0;

        if self.message_bytes >= LARGE_VALUE_BYTES && self.large_record.is_none() {
            self.large_record = Some(self.acquire_permit_to_receive()?);
        }

        let allowed_bytes = MAX_TURN_BYTES.saturating_sub(self.turn_bytes);
        self.input.truncate(allowed_bytes);
        if allowed_bytes == 0 {
            return Err(turn_too_long());
        }

        let received = self.connection.receive(self.input)?;
        self.message_bytes += received;
        self.turn_bytes += received;
        // An encrypted message arrives as a whole, however short the buffer is.
        if received > allowed_bytes {
            return Err(turn_too_long());
        }

        self.unread = 0..received;
        Ok(())
    }
}

/// Gives an input buffer the size that an idle connection keeps.
pub fn reset_input(input: &mut Vec<u8>) {
    if input.capacity() != SMALL_BUFFER_BYTES {
        *input = Vec::with_capacity(SMALL_BUFFER_BYTES);
    }
    input.resize(SMALL_BUFFER_BYTES, 0);
}

fn turn_too_long() -> io::Error {
    let reason = format!("the peer's turn is longer than {MAX_TURN_BYTES} bytes");
    io::Error::new(ErrorKind::InvalidData, reason)
}

impl Read for TurnReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(buffer)?;
        self.consume(length);
        Ok(length)
    }
}

impl BufRead for TurnReader<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.unread.is_empty() {
            self.receive()?;
        }
        Ok(self.buffer())
    }

    fn consume(&mut self, bytes: usize) {
        self.unread.start += bytes;
    }
}
