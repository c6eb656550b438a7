//! The minimal program's connection to a peer: a blocking socket that carries the messages of one
//! exchange after another.
//!
//! It encrypts them as `GOSSIP_KEY_FILE` and `GOSSIP_KEY_MODE` say. It also limits the large
//! transfers of all connections together, in each direction, since every peer may want or offer the
//! same large values at once.

use crate::core::exchange::LARGE_VALUE_BYTES;
use crate::core::wire::{Message, ReadError, Refusal, is_from_ready_member};
use crate::node::Secrets;
use crate::peer::admission::PeerSlot;
use crate::peer::encrypted_stream::{EncryptedStream, Transport};
use crate::peer::encryption::begins_frame;
use crate::peer::error::ExchangeError;
use crate::peer::large_value_limit::{LargeValueLimit, LargeValueSlot};
use socket2::SockRef;
use std::io::{self, BufRead, Read, Write};
use std::net::TcpStream;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// How long a peer may neither send nor take a byte, during a handshake or an exchange.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);

/// Longer than a sidecar keeps an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// How long a large transfer waits for others: well below the silence that a sidecar puts up with.
const TRANSFER_WAIT: Duration = Duration::from_millis(400);

/// What the kernel may queue unsent, since that counts as this process's memory.
const MAX_UNSENT_BYTES: u32 = 8 * 1024;

const PLAIN_READ_BYTES: usize = 8 * 1024;

static SENDING: LargeValueLimit = LargeValueLimit::new();
static RECEIVING: LargeValueLimit = LargeValueLimit::new();

pub struct BlockingConnection<'a> {
    socket: Socket<'a>,
    encrypted: Option<EncryptedStream>,
    /// What the last read has brought, decrypted.
    input: Vec<u8>,
    unread: Range<usize>,
    traffic: ExchangeTraffic,
}

/// What has become of a peer's call.
pub enum Opening<'a> {
    Accepted(BlockingConnection<'a>),
    /// The call was refused because it is not encrypted, but the caller has the map.
    FromKeylessMember,
}

/// What a connection has to know of its node.
#[derive(Clone, Copy)]
pub struct Identity<'a> {
    pub cluster: &'a str,
    pub secrets: &'a Secrets,
    pub is_ready: bool,
}

struct Socket<'a> {
    tcp: Arc<TcpStream>,
    node: Identity<'a>,
}

/// A large transfer lasts to the end of its exchange, so a quick peer gets all values in a row.
#[derive(Default)]
struct ExchangeTraffic {
    received_bytes: usize,
    receiving: Option<LargeValueSlot<'static>>,
    sending: Option<LargeValueSlot<'static>>,
}

/// Opening and reusing a connection.
impl<'a> BlockingConnection<'a> {
    /// For our call. The handshake, if any, begins with the first message.
    pub fn initiate(tcp: TcpStream, node: Identity<'a>) -> io::Result<Self> {
        let mut connection = Self::new(Arc::new(tcp), node)?;
        if let Some(key) = node.secrets.outgoing_key() {
            connection.encrypted = Some(EncryptedStream::initiate(&key, node.cluster)?);
        }
        Ok(connection)
    }

    /// For a peer's call. Waits until the caller has spoken, and has proved that it has a key if it
    /// needs one.
    pub fn accept(
        tcp: Arc<TcpStream>,
        node: Identity<'a>,
        slot: &PeerSlot,
    ) -> Result<Opening<'a>, ExchangeError> {
        let mut connection = Self::new(tcp, node)?;

        let mut first_byte = [0];
        if connection.socket.tcp.peek(&mut first_byte)? == 0 {
            return Err(ExchangeError::Closed);
        }

        if begins_frame(first_byte[0]) {
            connection.accept_session(slot)?;
        } else if node.secrets.requires_encryption() {
            // Closing with unread input would reset the connection, and the refusal might be lost.
            let is_ready_member = is_from_ready_member(connection.fill_buf()?, node.cluster);
            let error = connection.refuse(Refusal::Protocol);
            return if is_ready_member { Ok(Opening::FromKeylessMember) } else { Err(error) };
        }
        Ok(Opening::Accepted(connection))
    }

    fn new(tcp: Arc<TcpStream>, node: Identity<'a>) -> io::Result<Self> {
        tcp.set_nodelay(true)?;
        tcp.set_read_timeout(Some(SILENCE_TIMEOUT))?;
        tcp.set_write_timeout(Some(SILENCE_TIMEOUT))?;
        // Not every system supports this.
        let _ = SockRef::from(&*tcp).set_tcp_notsent_lowat(MAX_UNSENT_BYTES);

        Ok(Self {
            socket: Socket { tcp, node },
            encrypted: None,
            input: Vec::new(),
            unread: 0..0,
            traffic: ExchangeTraffic::default(),
        })
    }

    fn accept_session(&mut self, slot: &PeerSlot) -> Result<(), ExchangeError> {
        let keys = self.socket.node.secrets.key_ring();
        let Some(encrypted) = EncryptedStream::accept(&mut self.socket, &keys)? else {
            return Err(self.refuse(Refusal::Protocol));
        };
        if !slot.take_handshake_token(self.socket.tcp.peer_addr()?.ip().to_canonical()) {
            return Err(self.refuse(Refusal::Busy));
        }

        Ok(self.encrypted.insert(encrypted).demand_proof(&mut self.socket)?)
    }

    /// Ends an exchange, and waits until the caller begins another. Returns false if the caller
    /// hangs up instead, or if its key has been retired meanwhile.
    pub fn wait_for_exchange(&mut self) -> io::Result<bool> {
        self.traffic = ExchangeTraffic::default();

        let Socket { tcp, node } = &self.socket;
        tcp.set_read_timeout(Some(IDLE_TIMEOUT))?;
        let has_input = tcp.peek(&mut [0])? > 0;
        tcp.set_read_timeout(Some(SILENCE_TIMEOUT))?;

        let keys = node.secrets.key_ring();
        Ok(has_input && self.encrypted.as_ref().is_none_or(|session| session.is_reusable(&keys)))
    }
}

/// During an exchange.
impl BlockingConnection<'_> {
    /// Fails with [`Refusal::Busy`] if the peer sends much while other peers do so too.
    pub fn receive(&mut self) -> Result<Message, ExchangeError> {
        Message::read(self).map_err(|error| match error {
            ReadError::Closed => ExchangeError::Io(io::ErrorKind::UnexpectedEof.into()),
            ReadError::Io(error) => error.into(),
            ReadError::Protocol => self.refuse(Refusal::Protocol),
            ReadError::Grammar(_) => self.refuse(Refusal::Grammar),
        })
    }

    /// Whether this exchange may send large values. Waits briefly for others that are doing so.
    pub fn may_send_large_values(&mut self) -> bool {
        begin_once(&mut self.traffic.sending, &SENDING)
    }

    pub fn send(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let Some(encrypted) = &mut self.encrypted else { return self.socket.send(bytes) };

        while !bytes.is_empty() {
            let sent = encrypted.write(&mut self.socket, bytes)?;
            bytes = &bytes[sent..];
        }
        Ok(())
    }

    /// Tells the peer why the exchange ends, and returns that reason as an error.
    pub fn refuse(&mut self, refusal: Refusal) -> ExchangeError {
        // A node that is not ready has no map to protect, so it must not keep others unready.
        if self.socket.node.is_ready || !refusal.is_incompatible() {
            let mut line = Vec::new();
            Message::Refuse(refusal).write(&mut line);
            let _ = self.send(&line);
        }
        ExchangeError::Refused(refusal)
    }

    fn read_more(&mut self) -> io::Result<()> {
        let is_large = self.traffic.received_bytes > LARGE_VALUE_BYTES;
        if is_large && !begin_once(&mut self.traffic.receiving, &RECEIVING) {
            return Err(io::Error::other(Refusal::Busy));
        }

        let length = match &mut self.encrypted {
            Some(encrypted) => encrypted.read(&mut self.socket, &mut self.input)?,
            None => {
                self.input.resize(PLAIN_READ_BYTES, 0);
                self.socket.read(&mut self.input)?
            }
        };
        self.unread = 0..length;
        self.traffic.received_bytes = self.traffic.received_bytes.saturating_add(length);
        Ok(())
    }
}

/// Begins the transfer unless it has begun already. Returns whether it is running now.
fn begin_once(
    transfer: &mut Option<LargeValueSlot<'static>>,
    limit: &'static LargeValueLimit,
) -> bool {
    if transfer.is_none() {
        *transfer = limit.begin(TRANSFER_WAIT);
    }
    transfer.is_some()
}

impl BufRead for BlockingConnection<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.unread.is_empty() {
            self.read_more()?;
        }
        Ok(&self.input[self.unread.clone()])
    }

    fn consume(&mut self, bytes: usize) {
        self.unread.start += bytes;
    }
}

impl Read for BlockingConnection<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(buffer)?;
        self.consume(length);
        Ok(length)
    }
}

impl Read for Socket<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (&*self.tcp).read(buffer)
    }
}

impl Transport for Socket<'_> {
    fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        (&*self.tcp).write_all(bytes)
    }

    /// Each read has a timeout of its own.
    fn restart_first_line_timeout(&mut self) {}

    fn cluster(&self) -> &str {
        self.node.cluster
    }

    fn is_node_ready(&self) -> bool {
        self.node.is_ready
    }
}
