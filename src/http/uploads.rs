//! Admission control for request bodies, by number and by total size.
//!
//! A body is admitted once there is memory for all of it. Waiting bodies are admitted newest first, so
//! that a backlog of slow clients cannot starve a new one, and may evict the slowest running upload.

use crate::api::Response;
use crate::http::connection::slow_rate;
use crate::sys::listeners::peek;
use crate::sys::sync::lock;
use socket2::Socket;
use std::net::Shutdown;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

const MAX_WAIT: Duration = Duration::from_secs(5);

/// An upload younger than this is never evicted.
const GRACE: Duration = Duration::from_millis(500);

/// How often a waiting body checks for an upload to evict.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

pub struct Uploads {
    /// How many uploads may run, and how many may wait. Beyond that the oldest waiter is refused.
    max_uploads: usize,
    max_bytes: usize,
    /// The memory reserved by running uploads. Changed under the lock; shared with the metrics.
    bytes: Arc<AtomicUsize>,
    queue: Mutex<UploadQueue>,
    changed: Condvar,
}

#[derive(Default)]
struct UploadQueue {
    running: Vec<UploadProgress>,
    /// Ids, oldest first.
    waiting: Vec<u64>,
    last_id: u64,
}

struct UploadProgress {
    id: u64,
    socket: Arc<Socket>,
    began: Instant,
    /// The bytes so far; `None` once the body is complete.
    received: Option<usize>,
    is_evicted: bool,
}

/// An admitted body. Dropping this releases its memory.
pub struct Upload<'a> {
    uploads: &'a Uploads,
    id: u64,
    bytes: usize,
}

impl Uploads {
    pub fn new(max_uploads: usize, max_bytes: usize, bytes: Arc<AtomicUsize>) -> Self {
        Self { max_uploads, max_bytes, bytes, queue: Mutex::default(), changed: Condvar::new() }
    }

    /// Blocks until `bytes` are reserved for a body that is to be read from `socket`.
    pub fn admit(&self, socket: &Arc<Socket>, bytes: usize) -> Result<Upload<'_>, Response> {
        let (bytes, mut now) = (bytes.min(self.max_bytes), Instant::now());
        let until = now + MAX_WAIT;
        let mut queue = lock(&self.queue);
        queue.last_id += 1;
        let id = queue.last_id;
        queue.waiting.push(id);
        if queue.waiting.len() > self.max_uploads {
            queue.waiting.remove(0);
            self.notify(&queue);
        }
        while now < until && queue.waiting.contains(&id) {
            if queue.waiting.last() == Some(&id) {
                let has_memory = self.bytes.load(Relaxed) + bytes <= self.max_bytes;
                if has_memory && queue.running.len() < self.max_uploads {
                    let (socket, received) = (socket.clone(), Some(0));
                    let upload =
                        UploadProgress { id, socket, began: now, received, is_evicted: false };
                    queue.running.push(upload);
                    queue.waiting.pop();
                    self.bytes.fetch_add(bytes, Relaxed);
                    self.notify(&queue);
                    return Ok(Upload { uploads: self, id, bytes });
                }
                queue.evict_slowest(now);
            }
            let waited = self.changed.wait_timeout(queue, CHECK_INTERVAL);
            (queue, now) = (waited.unwrap_or_else(PoisonError::into_inner).0, Instant::now());
        }
        queue.waiting.retain(|&other| other != id);
        self.notify(&queue);
        Err(Response::problem(503, "too many bodies are being read: try again later"))
    }

    fn notify(&self, queue: &UploadQueue) {
        // Notifying costs a system call even without waiters.
        if !queue.waiting.is_empty() {
            self.changed.notify_all();
        }
    }
}

impl UploadQueue {
    /// An evicted upload stays the slowest until its thread drops it, so they go one at a time.
    fn evict_slowest(&mut self, now: Instant) {
        let slow = self.running.iter_mut().filter_map(|upload| {
            Some((slow_rate(upload.received?, now - upload.began, GRACE)?, upload))
        });
        let Some((_, slowest)) = slow.min_by_key(|(rate, _)| *rate) else { return };
        // If input is pending, the delay is ours: the sidecar is short of CPU.
        if !matches!(peek(&slowest.socket), Ok(1)) {
            slowest.is_evicted = true;
            // Wakes its thread from `read`, and leaves the other direction open for the 408.
            let _ = slowest.socket.shutdown(Shutdown::Read);
        }
    }
}

impl Upload<'_> {
    /// Records a read. Fails if the upload has been evicted.
    pub fn advance(&self, bytes: usize, is_complete: bool) -> Result<(), Response> {
        let mut queue = lock(&self.uploads.queue);
        let upload = queue.running.iter_mut().find(|it| it.id == self.id && !it.is_evicted);
        let evicted =
            || Response::problem(408, "the body came too slowly while others were waiting");
        let received = &mut upload.ok_or_else(evicted)?.received;
        *received = received.map(|before| before + bytes).filter(|_| !is_complete);
        Ok(())
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        let mut queue = lock(&self.uploads.queue);
        queue.running.retain(|upload| upload.id != self.id);
        self.uploads.bytes.fetch_sub(self.bytes, Relaxed);
        self.uploads.notify(&queue);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::{Domain, Type};

    fn socket() -> Arc<Socket> {
        Arc::new(Socket::new(Domain::UNIX, Type::STREAM, None).unwrap())
    }

    #[test]
    fn only_the_slowest_incomplete_upload_is_evicted_and_only_after_its_grace() {
        let (uploads, began) = (Uploads::new(64, 100, Arc::default()), Instant::now());
        let running = [(1000, false), (1, false), (0, true)].map(|(bytes, is_complete)| {
            let upload = uploads.admit(&socket(), 30).unwrap();
            upload.advance(bytes, is_complete).unwrap();
            upload
        });
        let evicted_at = |now| {
            lock(&uploads.queue).evict_slowest(now);
            running.each_ref().map(|upload| upload.advance(0, false).is_err())
        };
        assert_eq!(evicted_at(began + GRACE / 2), [false; 3]);
        assert_eq!(evicted_at(Instant::now() + GRACE), [false, true, false]);
        assert_eq!(evicted_at(Instant::now() + GRACE), [false, true, false]);
        drop(running);
        assert_eq!(uploads.bytes.load(Relaxed), 0);
    }

    #[test]
    fn an_upload_is_not_evicted_while_its_input_is_unread() {
        let (client, server) = std::os::unix::net::UnixStream::pair().unwrap();
        std::io::Write::write_all(&mut &client, b"x").unwrap();
        let uploads = Uploads::new(64, 100, Arc::default());
        let upload =
            uploads.admit(&Arc::new(std::os::fd::OwnedFd::from(server).into()), 1).unwrap();
        lock(&uploads.queue).evict_slowest(Instant::now() + GRACE);
        assert!(upload.advance(1, true).is_ok());
    }

    #[test]
    fn a_body_waits_for_memory_and_is_then_refused() {
        let uploads = Uploads::new(64, 100, Arc::default());
        let complete = uploads.admit(&socket(), 100).unwrap();
        complete.advance(100, true).unwrap();
        let began = Instant::now();
        assert_eq!(uploads.admit(&socket(), 1).err().map(|refusal| refusal.status), Some(503));
        assert!(began.elapsed() >= MAX_WAIT);
        drop(complete);
        assert!(uploads.admit(&socket(), 101).is_ok(), "an oversized body runs alone");
    }
}
