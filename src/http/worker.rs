//! A worker: one thread that serves many connections, and waits only in its poller.
//!
//! It runs an [`HttpSession`] until that pauses. Three things make it run the session again: an event
//! on the socket, the session's timer, and a wake-up from whoever has changed the map or freed memory.

use crate::http::acceptor::{ClientAcceptor, FIRST_LISTENER_TOKEN, report_near_limit};
use crate::http::connection::Buffers;
use crate::http::handler::Server;
use crate::http::pause::Pause;
use crate::http::session::HttpSession;
use crate::node::memory::SHORT_SILENCE;
use crate::node::{Counter, wall_ms};
use crate::sys::poller::Poller;
use rustix::event::epoll::EventFlags;
use socket2::Socket;
use std::collections::BTreeSet;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Edge-triggered, so that a connection which is not being read needs no change to the poller.
const USUAL_EVENTS: EventFlags = EventFlags::IN.union(EventFlags::RDHUP).union(EventFlags::ET);

/// The most connections that are accepted before the open ones are served again.
const MAX_ACCEPTED_AT_ONCE: usize = 64;

/// How often to look for room while clients wait for a place.
const ROOM_INTERVAL: Duration = Duration::from_millis(20);

/// How often to check for events that wake nobody: the clock may jump past an expiry, or the members
/// that a write waits for may change.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

pub struct Worker {
    index: usize,
    server: Arc<Server>,
    poller: Arc<Poller>,
    acceptor: ClientAcceptor,
    buffers: Buffers,
    has_small_buffers: bool,

    /// The sessions, by their tokens in the poller.
    slots: Vec<Option<Box<Slot>>>,
    free_tokens: Vec<usize>,
    runnable: Vec<usize>,
    /// The sessions that have a watch or are queued, and so may be concerned by a wake-up.
    waiting: BTreeSet<usize>,
    /// At most one for each session. It may be early, since it is not moved when the session goes on.
    timers: BTreeSet<(Instant, usize)>,

    check_watches_at: Option<Instant>,
    make_room_at: Option<Instant>,
}

struct Slot {
    session: HttpSession,
    /// `None` while the session is among the runnable ones.
    pause: Option<Pause>,
    timer: Option<Instant>,
    events: EventFlags,
}

impl Worker {
    pub fn new(
        index: usize,
        server: Arc<Server>,
        poller: Arc<Poller>,
        listeners: &[Arc<Socket>],
    ) -> io::Result<Self> {
        let mut worker = Self {
            index,
            server,
            acceptor: ClientAcceptor::new(poller.clone(), listeners)?,
            poller,
            buffers: Buffers::default(),
            has_small_buffers: false,
            slots: Vec::new(),
            free_tokens: Vec::new(),
            runnable: Vec::new(),
            waiting: BTreeSet::new(),
            timers: BTreeSet::new(),
            check_watches_at: None,
            make_room_at: None,
        };
        worker.follow_memory_limit();
        Ok(worker)
    }

    /// Waits until something happens, and deals with it.
    pub fn run_once(&mut self) {
        self.wait_for_events();
        let now = Instant::now();
        let is_due = |time: Option<Instant>| time.is_some_and(|time| time <= now);

        self.fire_timers(now);
        self.run_sessions();

        if is_due(self.make_room_at) {
            self.make_room();
        }
        self.accept_clients();

        if self.poller.take_wake_up() || is_due(self.check_watches_at) {
            self.follow_memory_limit();
            self.check_waiting(now);
        }
        self.run_sessions();

        if self.acceptor.is_postponed() || self.server.node.memory.connections.is_over_limit() {
            self.make_room_at.get_or_insert(now + ROOM_INTERVAL);
        }
    }

    fn wait_for_events(&mut self) {
        let timeout = if self.runnable.is_empty() {
            let first_timer = self.timers.first().map(|&(time, _)| time);
            let due =
                [first_timer, self.check_watches_at, self.make_room_at].into_iter().flatten().min();
            due.map(|due| due.saturating_duration_since(Instant::now()))
        } else {
            Some(Duration::ZERO)
        };

        self.poller.wait(timeout, |token, flags| {
            if token >= FIRST_LISTENER_TOKEN {
                self.acceptor.note_reported(token);
            } else if let Some(slot) = &mut self.slots[token as usize] {
                slot.session.connection.note_event(flags.contains(EventFlags::RDHUP));
                slot.schedule(token as usize, &mut self.runnable);
            }
        });
    }

    fn fire_timers(&mut self, now: Instant) {
        while let Some(&(_, token)) = self.timers.first().filter(|(time, _)| *time <= now) {
            self.timers.pop_first();
            if let Some(slot) = &mut self.slots[token] {
                slot.timer = None;
                slot.schedule(token, &mut self.runnable);
            }
        }
    }

    /// Runs each session that is runnable now, once.
    fn run_sessions(&mut self) {
        let count = self.runnable.len();
        for index in 0..count {
            let token = self.runnable[index];
            let Some(slot) = &mut self.slots[token] else { continue };

            // A panic costs only its connection, and the panic hook has logged it.
            let run = AssertUnwindSafe(|| slot.session.run(&self.server, &mut self.buffers));
            match catch_unwind(run) {
                Ok(Some(pause)) => self.suspend(token, pause),
                Ok(None) | Err(_) => self.close(token),
            }
        }
        self.runnable.drain(..count);
    }

    /// Sees to it that a session runs again when its pause is over.
    fn suspend(&mut self, token: usize, pause: Pause) {
        let Some(slot) = &mut self.slots[token] else { return };
        slot.pause = Some(pause);
        match pause {
            Pause::Others => return slot.schedule(token, &mut self.runnable),
            Pause::Input | Pause::Output => {}
            Pause::Queue => _ = self.waiting.insert(token),
            Pause::Watch => {
                self.waiting.insert(token);
                // Until the next check, changes may not wake this worker.
                self.poller.wake();
            }
        }

        let events =
            if pause == Pause::Output { USUAL_EVENTS | EventFlags::OUT } else { USUAL_EVENTS };
        if events != slot.events {
            slot.events = events;
            self.poller.modify(slot.session.connection.socket(), token as u64, events);
        }

        let due = slot.session.due_at(pause);
        if slot.timer.is_none_or(|timer| due < timer) {
            if let Some(timer) = slot.timer.replace(due) {
                self.timers.remove(&(timer, token));
            }
            self.timers.insert((due, token));
        }
    }

    fn close(&mut self, token: usize) {
        let Some(slot) = self.slots[token].take() else { return };
        if let Some(timer) = slot.timer {
            self.timers.remove(&(timer, token));
        }
        self.free_tokens.push(token);
    }
}

/// Requests that wait.
impl Worker {
    /// Makes the sessions runnable whose turn has come, or whose event may have happened.
    fn check_waiting(&mut self, now: Instant) {
        let mut has_watchers = false;
        self.waiting.retain(|&token| {
            let Some(slot) = &mut self.slots[token] else { return false };
            if slot.pause == Some(Pause::Queue) && slot.session.has_turn() {
                slot.schedule(token, &mut self.runnable);
            }

            has_watchers |= slot.pause == Some(Pause::Watch);
            matches!(slot.pause, Some(Pause::Queue | Pause::Watch))
        });

        self.server.node.workers().set_has_watchers(self.index, has_watchers);
        let next_check_in = if has_watchers { self.check_watches() } else { None };
        self.check_watches_at = next_check_in.map(|time| now + time);
    }

    /// Returns when to check again even without a wake-up.
    fn check_watches(&mut self) -> Option<Duration> {
        let node = &self.server.node;
        let is_starting = node.may_lack_keys();
        let mut store = node.store();
        let wall_ms = wall_ms();

        // Watchers hear of an expiry when the value becomes a tombstone.
        store.purge_expired(wall_ms);
        let _ = store.changes.watch();

        for &token in &self.waiting {
            let Some(slot) = &mut self.slots[token] else { continue };
            let watch = slot.session.watch_mut().filter(|_| slot.pause == Some(Pause::Watch));
            if watch.is_some_and(|watch| watch.check(node, &store, is_starting)) {
                slot.schedule(token, &mut self.runnable);
            }
        }

        match store.next_expiry_in_ms(wall_ms) {
            Some(expiry_in_ms) => Some(WATCH_INTERVAL.min(Duration::from_millis(expiry_in_ms))),
            None => (node.blocked_writes.load(Relaxed) > 0).then_some(WATCH_INTERVAL),
        }
    }
}

/// New connections, and the room for them.
impl Worker {
    fn accept_clients(&mut self) {
        for _ in 0..MAX_ACCEPTED_AT_ONCE {
            let Some((socket, transport)) = self.acceptor.accept(&self.server.node) else { return };
            self.insert(HttpSession::new(&self.server.node, socket, transport));
            self.close_abandoned();

            let node = &self.server.node;
            if node.memory.connections.is_near_limit() {
                let own_count = self.slots.len() - self.free_tokens.len();
                let are_most_silent = || self.silent_for(SHORT_SILENCE).len() > own_count / 2;
                report_near_limit(node, are_most_silent);
            }
        }
    }

    /// Drops the session if the kernel has no memory for watching its socket.
    fn insert(&mut self, mut session: HttpSession) {
        let token = self.free_tokens.last().copied().unwrap_or(self.slots.len());
        if self.poller.add(session.connection.socket(), token as u64, USUAL_EVENTS).is_err() {
            return;
        }
        if self.free_tokens.pop().is_none() {
            self.slots.push(None);
        }

        if self.has_small_buffers {
            session.connection.shrink_kernel_buffers();
        }
        self.slots[token] =
            Some(Box::new(Slot { session, pause: None, timer: None, events: USUAL_EVENTS }));
        self.runnable.push(token);
    }

    /// Closes the connections whose clients have left and, if need be, those silent for longest.
    fn make_room(&mut self) {
        self.make_room_at = None;
        self.close_abandoned();

        let server = self.server.clone();
        let connections = &server.node.memory.connections;
        if !connections.is_over_limit() {
            return;
        }

        let Some(silence) = connections.tolerated_silence() else { return };
        for (_, token) in self.silent_for(silence) {
            if connections.is_over_limit() {
                server.node.metrics.count(Counter::SilentClosed);
                connections.note_idle_closed();
                self.close(token);
            }
        }
    }

    /// A waiting client that has closed its side may still expect its response, so it is given up
    /// only once connections are short.
    fn close_abandoned(&mut self) {
        if !self.server.node.memory.connections.is_near_limit() {
            return;
        }

        let is_abandoned =
            |&token: &usize| self.slots[token].as_deref().is_some_and(Slot::is_abandoned);
        let abandoned: Vec<usize> = self.waiting.iter().copied().filter(is_abandoned).collect();
        for token in abandoned {
            self.close(token);
        }
    }

    /// The sessions that have waited this long for their clients to send, the longest first.
    fn silent_for(&self, silence: Duration) -> BTreeSet<(Instant, usize)> {
        let now = Instant::now();
        let mut silent = BTreeSet::new();
        for (token, slot) in self.slots.iter().enumerate() {
            let Some(slot) = slot else { continue };
            let since = slot.session.connection.silent_since();
            if slot.pause == Some(Pause::Input) && since + silence <= now {
                silent.insert((since, token));
            }
        }
        silent
    }

    /// A container may also get its limit while it runs.
    fn follow_memory_limit(&mut self) {
        let memory = &self.server.node.memory;
        if self.has_small_buffers || !memory.is_charged_for_tcp() {
            return;
        }

        self.has_small_buffers = true;
        self.acceptor.shrink_receive_buffers();
        for slot in self.slots.iter_mut().flatten() {
            slot.session.connection.shrink_kernel_buffers();
        }
    }
}

impl Slot {
    fn schedule(&mut self, token: usize, runnable: &mut Vec<usize>) {
        if self.pause.take().is_some() {
            runnable.push(token);
        }
    }

    fn is_abandoned(&self) -> bool {
        self.pause == Some(Pause::Watch) && self.session.connection.has_client_closed()
    }
}
