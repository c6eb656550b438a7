//! The bodies that are being read: how many there are, how much memory they take together, and which
//! of them gives way.
//!
//! A body is admitted when there is room for all of it. While others wait for room, the slowest of
//! those that are slower than a least rate goes: what it has sent is freed at once, although its
//! thread cannot be woken before the client sends more.

use crate::http::least_rate::slow_rate;
use crate::sys::sync::lock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long one waits at most.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// No body gives way before it has had this time.
const GRACE: Duration = Duration::from_millis(500);

/// How often to look whether one has become slow enough to give way.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Why a body is not read on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoRoom {
    /// Too many others are being read.
    Busy,
    /// It was the slowest of them.
    TooSlow,
}

pub struct Uploads {
    /// The most bodies that are read at a time; each takes a thread. As many others wait. The newest of
    /// those goes first, so that whoever has just come is served however many slow ones came before;
    /// beyond this number the oldest is refused.
    max_uploads: usize,
    max_bytes: usize,
    state: Mutex<State>,
    changed: Condvar,
    /// The same as [`State::bytes`], for people.
    bytes: Arc<AtomicUsize>,
}

#[derive(Default)]
struct State {
    running: Vec<Running>,
    /// What they have room for together.
    bytes: usize,
    /// Those that wait; the newest comes last.
    waiting: Vec<u64>,
    next_id: u64,
}

struct Running {
    id: u64,
    began: Instant,
    /// What it has room for.
    room: usize,
    received: usize,
    /// What has been received, unless it is discarded.
    body: Vec<u8>,
    /// Whether nothing more is to come.
    is_whole: bool,
}

/// A body being read. Its room is free again when this is dropped.
pub struct Upload {
    uploads: Arc<Uploads>,
    id: u64,
}

impl Uploads {
    /// So many uploads at most, which take at most so many bytes together; `bytes` shows how many they
    /// take.
    pub fn new(max_uploads: usize, max_bytes: usize, bytes: Arc<AtomicUsize>) -> Self {
        Self { max_uploads, max_bytes, state: Mutex::default(), changed: Condvar::new(), bytes }
    }

    /// Admits a body, with room for that many bytes; blocks until there is.
    pub fn begin(self: &Arc<Self>, room: usize) -> Result<Upload, NoRoom> {
        let (room, until) = (room.min(self.max_bytes), Instant::now() + MAX_WAIT);
        let mut state = lock(&self.state);
        state.next_id += 1;
        let id = state.next_id;
        state.waiting.push(id);
        if state.waiting.len() > self.max_uploads {
            state.waiting.remove(0);
            self.changed.notify_all();
        }
        loop {
            let now = Instant::now();
            if !state.waiting.contains(&id) {
                return Err(NoRoom::Busy);
            }
            let is_newest = state.waiting.last() == Some(&id);
            if is_newest && !self.has_room(&state, room) && state.drop_slowest(now) {
                self.changed(&state);
                continue;
            }
            if is_newest && self.has_room(&state, room) {
                state.waiting.pop();
                state.bytes += room;
                let body = Vec::new();
                let running = Running { id, began: now, room, received: 0, body, is_whole: false };
                state.running.push(running);
                self.changed(&state);
                return Ok(Upload { uploads: self.clone(), id });
            }
            if now >= until {
                state.waiting.retain(|&other| other != id);
                self.changed.notify_all();
                return Err(NoRoom::Busy);
            }
            let waited = self.changed.wait_timeout(state, LOOK_EVERY.min(until - now));
            (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn has_room(&self, state: &State, room: usize) -> bool {
        state.running.len() < self.max_uploads && state.bytes + room <= self.max_bytes
    }

    fn changed(&self, state: &State) {
        self.bytes.store(state.bytes, Relaxed);
        // A system call even if nobody waits.
        if !state.waiting.is_empty() {
            self.changed.notify_all();
        }
    }
}

impl State {
    /// Makes the slowest body give way, if it is slow enough.
    fn drop_slowest(&mut self, now: Instant) -> bool {
        let rate = |running: &Running| {
            let age = now.saturating_duration_since(running.began);
            slow_rate(running.received as u64, age, GRACE).filter(|_| !running.is_whole)
        };
        let rates = self.running.iter().filter_map(|running| Some((rate(running)?, running.id)));
        let Some((_, slowest)) = rates.min() else { return false };
        self.end(slowest);
        true
    }

    fn end(&mut self, id: u64) {
        if let Some(index) = self.running.iter().position(|running| running.id == id) {
            self.bytes -= self.running.swap_remove(index).room;
        }
    }
}

impl Upload {
    /// Has the body kept in this buffer, which is empty and about as long as what there is room for.
    pub fn use_buffer(&self, buffer: Vec<u8>) {
        let mut state = lock(&self.uploads.state);
        if let Some(running) = state.running.iter_mut().find(|running| running.id == self.id) {
            running.body = buffer;
        }
    }

    /// Takes note of received bytes, and keeps them unless they are `discarded`.
    pub fn receive(&self, piece: &[u8], discarded: bool) -> Result<(), NoRoom> {
        let mut state = lock(&self.uploads.state);
        let running = state.running.iter_mut().find(|running| running.id == self.id);
        let running = running.ok_or(NoRoom::TooSlow)?;
        running.received += piece.len();
        if !discarded {
            if running.body.capacity() == 0 {
                // The pages of a large allocation take no memory before they are written to.
                running.body.reserve_exact(running.room.max(piece.len()));
            }
            running.body.extend_from_slice(piece);
        }
        Ok(())
    }

    /// Nothing more is to come: returns what was kept. Its room is taken for as long as this lives.
    pub fn whole(&self) -> Result<Vec<u8>, NoRoom> {
        let mut state = lock(&self.uploads.state);
        let running = state.running.iter_mut().find(|running| running.id == self.id);
        let running = running.ok_or(NoRoom::TooSlow)?;
        running.is_whole = true;
        Ok(std::mem::take(&mut running.body))
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let mut state = lock(&self.uploads.state);
        state.end(self.id);
        self.uploads.changed(&state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uploads(max_bytes: usize) -> Arc<Uploads> {
        Arc::new(Uploads::new(64, max_bytes, Arc::default()))
    }

    #[test]
    fn bodies_wait_for_room_and_take_turns() {
        let uploads = uploads(100);
        let first = uploads.begin(60).unwrap();
        let (mut threads, tries) = (Vec::new(), 8);
        for _ in 0..tries {
            let uploads = uploads.clone();
            threads.push(std::thread::spawn(move || {
                let upload = uploads.begin(60).unwrap();
                upload.receive(b"value", false).unwrap();
                assert!(lock(&uploads.state).bytes <= 100);
                upload.whole().unwrap()
            }));
        }
        first.receive(&[0; 60], false).unwrap();
        assert_eq!(first.whole().unwrap().len(), 60);
        drop(first);
        assert!(threads.into_iter().all(|thread| thread.join().unwrap() == b"value"));
        assert_eq!(uploads.bytes.load(Relaxed), 0);
    }

    #[test]
    fn the_slowest_gives_way_and_loses_what_it_has_sent() {
        let uploads = uploads(100);
        let (slow, slower) = (uploads.begin(50).unwrap(), uploads.begin(50).unwrap());
        slow.receive(b"two", false).unwrap();
        slower.receive(b"1", false).unwrap();
        let newcomer = uploads.begin(50).unwrap();
        assert_eq!(slower.receive(b"more", false), Err(NoRoom::TooSlow));
        assert_eq!(slower.whole(), Err(NoRoom::TooSlow));
        assert_eq!(slow.receive(b"more", false), Ok(()));
        newcomer.receive(b"fast", false).unwrap();
        assert_eq!(newcomer.whole().unwrap(), b"fast");
        drop((slower, newcomer));
        assert_eq!(lock(&uploads.state).bytes, 50);
    }

    #[test]
    fn what_is_whole_gives_way_to_none_and_too_many_are_refused() {
        let uploads = uploads(100);
        let whole = uploads.begin(100).unwrap();
        whole.whole().unwrap();
        let began = Instant::now();
        assert_eq!(uploads.begin(1).err(), Some(NoRoom::Busy));
        assert!(began.elapsed() >= MAX_WAIT);
        drop(whole);
        // More than there is room for is still read, alone.
        assert!(uploads.begin(101).is_ok());
    }
}
