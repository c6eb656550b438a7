//! Writing to a client that may be slow.
//!
//! A write is *urgent* while other requests wait for the memory or the thread that it holds. The
//! client then has to keep up a minimum rate. Otherwise it only has to make some progress.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::Socket;
use std::io::{ErrorKind, IoSlice, Write};
use std::time::{Duration, Instant};

/// A client that reads nothing for this long is disconnected.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a blocked write checks whether it has become urgent.
pub const WRITE_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A client that reads or sends more slowly loses its memory when other requests wait for it.
const MIN_BYTES_PER_SECOND: u64 = 256 * 1024;

/// No transfer counts as slow before this time: a client in a burst has much else to do.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// How much the kernel still queues for a client while memory is short.
const SHORT_QUEUE_BYTES: u32 = 4096;

pub const ALWAYS_URGENT: &dyn Fn() -> bool = &|| true;
pub const NEVER_URGENT: &dyn Fn() -> bool = &|| false;

/// Why a response was cut short. Nothing more may be written to the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CutShort {
    ClientLeft,
    TooSlow,
}

/// The kernel's queue of data that the client has yet to read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SendQueue {
    Normal,
    /// See [`shorten_send_queue`].
    Shortened,
}

/// Sends both parts, usually in one system call.
pub fn send(
    mut socket: &Socket,
    parts: [&[u8]; 2],
    is_urgent: &dyn Fn() -> bool,
) -> Result<(), CutShort> {
    let mut unsent = &mut parts.map(IoSlice::new)[..];
    // Set only after an incomplete write, so that the usual response reads no clock here.
    let mut progress = None;
    loop {
        let count = match socket.write_vectored(unsent).map_err(|error| error.kind()) {
            Ok(0) => return Err(CutShort::ClientLeft),
            Ok(count) => count,
            Err(ErrorKind::Interrupted | ErrorKind::WouldBlock) => 0,
            Err(_) => return Err(CutShort::ClientLeft),
        };
        IoSlice::advance_slices(&mut unsent, count);
        if unsent.is_empty() {
            return Ok(());
        }

        let now = Instant::now();
        let progress = progress.get_or_insert(Progress { began: now, advanced_at: now, bytes: 0 });
        if count > 0 {
            progress.bytes += count as u64;
            progress.advanced_at = now;
        }

        let is_slow = rate_if_too_slow(progress.bytes, now - progress.began).is_some();
        let is_stalled = now - progress.advanced_at >= WRITE_TIMEOUT;
        if (is_slow && is_urgent()) || is_stalled {
            return Err(CutShort::TooSlow);
        }
    }
}

/// The progress of a response that takes several writes.
struct Progress {
    began: Instant,
    advanced_at: Instant,
    bytes: u64,
}

/// The bytes per second of a transfer, if it is past its grace period and below the minimum rate.
pub fn rate_if_too_slow(bytes: u64, elapsed: Duration) -> Option<u64> {
    if elapsed < GRACE_PERIOD {
        return None;
    }

    let rate = bytes * 1000 / elapsed.as_millis() as u64;
    (rate < MIN_BYTES_PER_SECOND).then_some(rate)
}

/// Waits until a write would not block, because the socket's queue has room or the connection has
/// broken. Returns false if `timeout` passes first.
pub fn wait_for_room(socket: &Socket, timeout: Duration) -> bool {
    let timeout = Timespec::try_from(timeout).ok();
    let ready_count = poll(&mut [PollFd::new(socket, PollFlags::OUT)], timeout.as_ref());
    ready_count.is_ok_and(|count| count > 0)
}

/// Makes writes wait for the client. Otherwise the kernel queues up to megabytes for each client
/// that does not read, and charges them to the container.
pub fn shorten_send_queue(socket: &Socket) {
    // For TCP only the unsent data is limited. Its send buffer also holds what is sent but not
    // acknowledged, so with a small buffer writes would wait for each delayed acknowledgement.
    let limited = socket.set_tcp_notsent_lowat(SHORT_QUEUE_BYTES);
    if limited.is_err() {
        // A Unix socket lacks that option, and has no acknowledgements.
        let _ = socket.set_send_buffer_size(SHORT_QUEUE_BYTES as usize);
    }
}
