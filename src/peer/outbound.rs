//! A connection that we have opened, with what its earlier exchanges have agreed on.

use crate::core::exchange::NewsSupport;
use crate::core::news::LinkStatus;
use crate::core::wire::{Message, WIRE_VERSIONS};
use crate::node::Key;
use crate::peer::connection::Connection;
use crate::peer::socket::Polled;
use std::io::{self, ErrorKind};

pub struct Outbound {
    pub connection: Box<Connection>,
    /// The wire version in which the next exchange begins.
    pub version: u64,
    pub news: NewsSupport,
    /// Whether the segment size is limited, because the path seems to drop large packets.
    pub has_small_packets: bool,
    /// Since when the socket has had no room for the news that is waiting.
    pub blocked_since_ms: Option<u64>,
}

impl Outbound {
    pub fn new(connection: Box<Connection>, has_small_packets: bool) -> Self {
        Self {
            connection,
            version: *WIRE_VERSIONS.start(),
            news: NewsSupport::Offered,
            has_small_packets,
            blocked_since_ms: None,
        }
    }

    /// Whether the connection may carry news, given the gossip keys that are valid now.
    pub fn is_link(&self, keys: &[Key]) -> bool {
        self.news == NewsSupport::Agreed && self.connection.is_reusable(keys)
    }

    /// Reads the answers to `ack` that have arrived, without waiting. Fails if the peer has closed
    /// the connection, or has sent anything else.
    pub fn poll(&mut self) -> io::Result<LinkStatus> {
        let Polled { arrived, has_room } = self.connection.receive_without_waiting()?;

        let mut unread = &arrived[..];
        let mut answer = None;
        while !unread.is_empty() {
            let Ok(Message::Ack(position)) = Message::read(&mut unread) else {
                return Err(ErrorKind::InvalidData.into());
            };
            answer = Some(position);
        }
        Ok(LinkStatus { answer, has_room })
    }
}
