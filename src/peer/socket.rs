//! The TCP socket under a connection to a peer. It puts a deadline on every wait, and counts the
//! traffic.
//!
//! Three limits apply: the peer's first line must come soon, each later read or write must make
//! progress, and a whole exchange has a time that grows with its traffic.

use crate::core::exchange::SMALL_SEGMENT_BYTES;
use crate::node::{Counter, Node};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{RecvFlags, SendFlags, recv, send};
use socket2::SockRef;
use std::io::{self, ErrorKind, Read};
use std::mem::MaybeUninit;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The peer's first line must arrive within this time.
pub const FIRST_LINE_TIMEOUT: Duration = Duration::from_secs(1);

/// After the first line, each read and write must make progress within this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// An exchange gets the minimum, plus a second for every `MIN_BYTES_PER_S` of its traffic, up to
/// the maximum.
const MIN_EXCHANGE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_EXCHANGE_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_BYTES_PER_S: u64 = 64 * 1024;

/// How long [`PeerSocket::is_still_stalled`] waits for a peer that may only be slow.
const STALL_GRACE: Timespec = Timespec { tv_sec: 0, tv_nsec: 200_000_000 };

/// Reads and writes wait in slices of this length. It equals the timeout with which an exchange
/// begins, so the socket's timeout rarely has to be changed.
const WAIT_SLICE: Duration = FIRST_LINE_TIMEOUT;

/// Socket timeouts are rounded up to this, so that the value that is already set usually fits.
const TIMEOUT_STEP_MS: u64 = 50;

/// Enough for the whole first turn of an exchange without news, or with a small write.
const PEEK_BYTES: usize = 512;

/// Enough for the answers to fifty batches of news. If more are waiting, the last one read is
/// usually cut off, and the connection is then replaced.
const MAX_ANSWERS_BYTES: usize = 2048;

pub struct PeerSocket {
    pub node: Arc<Node>,
    tcp: Arc<TcpStream>,
    /// When the latest halt of this process had ended, as of opening the connection. A further halt
    /// makes the socket [stale](Self::is_stale).
    pub resumed_at_ms: u64,
    pub stall_timeout: Duration,
    /// The timeouts that are set on the socket; 0 for none.
    read_timeout_ms: u64,
    write_timeout_ms: u64,
    /// How many bytes a peek has found waiting. Reading them cannot block, so needs no timeout.
    peeked_bytes: usize,
    /// The segment size, if either side has asked for small segments.
    small_segment_bytes: Option<usize>,
    /// What the last wait that timed out was waiting for.
    stalled_direction: Direction,
    pub progress: Progress,
}

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    In,
    Out,
}

/// How far the current exchange has come.
pub struct Progress {
    began: Instant,
    first_line_deadline: Instant,
    /// The traffic in both directions.
    pub bytes: u64,
    /// Whether the peer has sent a byte.
    pub has_heard: bool,
    /// Whether the peer has sent a whole line that cannot be a replay.
    pub has_first_line: bool,
}

impl Progress {
    pub fn new() -> Self {
        let began = Instant::now();
        let first_line_deadline = began + FIRST_LINE_TIMEOUT;
        Self { began, first_line_deadline, bytes: 0, has_heard: false, has_first_line: false }
    }

    pub fn restart_first_line_timeout(&mut self) {
        self.first_line_deadline = Instant::now() + FIRST_LINE_TIMEOUT;
    }
}

/// What a look at the socket has found.
pub struct Polled {
    pub arrived: Vec<u8>,
    /// Whether there is room to send without waiting.
    pub has_room: bool,
}

impl PeerSocket {
    /// The deadlines of the first exchange run from now.
    pub fn new(node: &Arc<Node>, tcp: Arc<TcpStream>) -> io::Result<Self> {
        tcp.set_nodelay(true)?;
        // Without this timeout the kernel goes on sending for minutes, even after a close, and may
        // deliver a key that was deleted long ago. Not every system supports it.
        let _ = SockRef::from(&*tcp).set_tcp_user_timeout(Some(STALL_TIMEOUT));

        let segment_bytes = SockRef::from(&*tcp).tcp_mss().ok().map(|bytes| bytes as usize);
        let is_small = |bytes: &usize| (1..=SMALL_SEGMENT_BYTES).contains(bytes);
        Ok(Self {
            progress: Progress::new(),
            node: node.clone(),
            tcp,
            resumed_at_ms: node.observe_halt(),
            stall_timeout: STALL_TIMEOUT,
            read_timeout_ms: 0,
            write_timeout_ms: 0,
            peeked_bytes: 0,
            small_segment_bytes: segment_bytes.filter(is_small),
            stalled_direction: Direction::In,
        })
    }

    /// Waits for the peer's next byte without consuming it; `None` if the peer has closed.
    pub fn peek(&mut self, timeout: Duration) -> io::Result<Option<u8>> {
        let deadline = Instant::now() + timeout;
        let mut bytes = [0; PEEK_BYTES];
        self.peeked_bytes =
            self.retry(Direction::In, deadline, timeout, &mut |tcp| tcp.peek(&mut bytes))?;
        Ok(bytes[..self.peeked_bytes].first().copied())
    }

    pub fn send(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let small_segment_bytes = self.small_segment_bytes;
        while !bytes.is_empty() {
            let write = &mut |tcp: &TcpStream| {
                send_some(tcp, bytes, small_segment_bytes, SendFlags::empty())
            };
            let sent = self.retry(Direction::Out, self.deadline(), WAIT_SLICE, write)?;

            self.progress.bytes += sent as u64;
            self.node.metrics.add(Counter::BytesSent, sent as u64);
            bytes = &bytes[sent..];
        }
        Ok(())
    }

    pub fn send_without_waiting(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let sent = send_some(&self.tcp, bytes, self.small_segment_bytes, SendFlags::DONTWAIT)?;
            self.node.metrics.add(Counter::BytesSent, sent as u64);
            bytes = &bytes[sent..];
        }
        Ok(())
    }

    pub fn receive_without_waiting(&mut self) -> io::Result<Polled> {
        let mut sockets = [PollFd::new(&*self.tcp, PollFlags::IN | PollFlags::OUT)];
        poll(&mut sockets, Some(&Timespec::default()))?;

        let events = sockets[0].revents();
        let has_room = events.contains(PollFlags::OUT);
        let has_input_or_error = !events.difference(PollFlags::OUT).is_empty();
        if !has_input_or_error {
            return Ok(Polled { arrived: Vec::new(), has_room });
        }

        let mut buffer = [MaybeUninit::uninit(); MAX_ANSWERS_BYTES];
        let ((arrived, _unused), _length) = recv(&*self.tcp, &mut buffer, RecvFlags::DONTWAIT)?;
        if arrived.is_empty() {
            return Err(ErrorKind::UnexpectedEof.into());
        }

        self.node.metrics.add(Counter::BytesReceived, arrived.len() as u64);
        Ok(Polled { arrived: arrived.to_vec(), has_room })
    }

    /// Whether the read or write that timed out would still block, even after a short wait.
    pub fn is_still_stalled(&self) -> bool {
        let flags = match self.stalled_direction {
            Direction::In => PollFlags::IN,
            Direction::Out => PollFlags::OUT,
        };
        let ready_sockets = poll(&mut [PollFd::new(&*self.tcp, flags)], Some(&STALL_GRACE));
        ready_sockets == Ok(0)
    }

    /// Whether this process was halted, as by a VM pause, since the connection was opened. The
    /// socket's input may then be arbitrarily old.
    pub fn is_stale(&self) -> bool {
        self.node.observe_halt() != self.resumed_at_ms
    }

    /// The deadline of a wait that begins now.
    pub fn deadline(&self) -> Instant {
        let progress = &self.progress;
        if !progress.has_first_line {
            return progress.first_line_deadline;
        }

        let earned = Duration::from_millis(progress.bytes * 1000 / MIN_BYTES_PER_S);
        let exchange_timeout = MAX_EXCHANGE_TIMEOUT.min(MIN_EXCHANGE_TIMEOUT + earned);
        let stall_deadline = Instant::now() + self.stall_timeout;
        stall_deadline.min(progress.began + exchange_timeout)
    }

    /// Repeats a blocking `operation` until it succeeds, fails or reaches `deadline`. It waits in
    /// equal slices, so that the socket's timeout changes only just before a deadline.
    fn retry(
        &mut self,
        direction: Direction,
        deadline: Instant,
        slice: Duration,
        operation: &mut dyn FnMut(&TcpStream) -> io::Result<usize>,
    ) -> io::Result<usize> {
        use ErrorKind::{Interrupted, WouldBlock};

        let may_block = direction == Direction::Out || self.peeked_bytes == 0;
        while let Some(time_left) = deadline.checked_duration_since(Instant::now()) {
            if may_block {
                self.set_timeout(direction, time_left.min(slice))?;
            }
            match operation(&self.tcp) {
                Err(error) if matches!(error.kind(), WouldBlock | Interrupted) => {}
                result => return result,
            }
        }

        self.stalled_direction = direction;
        Err(self.deadline_error())
    }

    /// Saves the system call if the rounded timeout is set already.
    fn set_timeout(&mut self, direction: Direction, timeout: Duration) -> io::Result<()> {
        let timeout_ms = (timeout.as_millis() as u64).max(1).next_multiple_of(TIMEOUT_STEP_MS);
        let rounded = Some(Duration::from_millis(timeout_ms));

        match direction {
            Direction::In if self.read_timeout_ms != timeout_ms => {
                self.read_timeout_ms = timeout_ms;
                self.tcp.set_read_timeout(rounded)
            }
            Direction::Out if self.write_timeout_ms != timeout_ms => {
                self.write_timeout_ms = timeout_ms;
                self.tcp.set_write_timeout(rounded)
            }
            _ => Ok(()),
        }
    }

    /// Says which of the three limits was reached. Only silence counts as [`ErrorKind::TimedOut`].
    fn deadline_error(&self) -> io::Error {
        let Progress { began, bytes, has_first_line, .. } = self.progress;
        if !has_first_line {
            let reason = format!("no answer within {} s", FIRST_LINE_TIMEOUT.as_secs());
            return io::Error::new(ErrorKind::TimedOut, reason);
        }

        let has_exchange_time_left = Instant::now() < self.deadline();
        if has_exchange_time_left {
            let reason = format!("stalled for {} s", self.stall_timeout.as_secs());
            return io::Error::new(ErrorKind::TimedOut, reason);
        }

        let seconds = began.elapsed().as_secs();
        io::Error::other(format!("too slow: {bytes} bytes in {seconds} s"))
    }
}

impl Read for PeerSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = &mut |mut tcp: &TcpStream| tcp.read(buffer);
        let received = self.retry(Direction::In, self.deadline(), WAIT_SLICE, read)?;
        if self.is_stale() {
            return Err(io::Error::other("this process was halted meanwhile"));
        }

        self.peeked_bytes = self.peeked_bytes.saturating_sub(received);
        self.progress.has_heard |= received > 0;
        self.progress.bytes += received as u64;
        self.node.metrics.add(Counter::BytesReceived, received as u64);
        Ok(received)
    }
}

/// One write to the socket; returns how many bytes it took.
fn send_some(
    tcp: &TcpStream,
    bytes: &[u8],
    small_segment_bytes: Option<usize>,
    flags: SendFlags,
) -> io::Result<usize> {
    let flags = flags | SendFlags::NOSIGNAL;
    let Some(segment_bytes) = small_segment_bytes else { return Ok(send(tcp, bytes, flags)?) };

    // Without `EOR`, segmentation offload merges writes into large packets, which a filter on this
    // host may drop.
    let segment = &bytes[..segment_bytes.min(bytes.len())];
    Ok(send(tcp, segment, flags | SendFlags::EOR)?)
}
