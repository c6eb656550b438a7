//! A worker is an event loop: one thread that serves many connections, and blocks only in epoll.
//!
//! The worker runs an [`HttpSession`] until the session pauses. Three things make the worker run
//! the session again: an event on the socket, the session's timer, or a wake-up from a thread that
//! has changed the map or freed memory.
//!
//! Sessions with long-running work wait in a queue, the *backlog*. Between two time slices, the
//! worker serves all other sessions. So a short request waits for about one long request, however
//! many long ones are queued.
//!
//! Only a busy worker checks whether a request is long, so this fairness costs an idle worker
//! nothing.

use crate::http::acceptor::{ClientAcceptor, FIRST_LISTENER_TOKEN, report_near_limit};
use crate::http::connection::Buffers;
use crate::http::handler::Server;
use crate::http::pause::{Pause, TimeSlice};
use crate::http::session::HttpSession;
use crate::node::memory::SHORT_SILENCE;
use crate::node::{Accepted, Counter, SessionId};
use crate::sys::poller::Poller;
use rustix::event::epoll::EventFlags;
use socket2::Socket;
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Edge-triggered, so that a connection which is not being read needs no change to the poller.
const USUAL_EVENTS: EventFlags = EventFlags::IN.union(EventFlags::RDHUP).union(EventFlags::ET);

/// The most connections that are accepted before the open ones are served again.
const MAX_ACCEPTED_AT_ONCE: usize = 64;

/// How often to check for a free connection slot while clients wait for one.
const ROOM_INTERVAL: Duration = Duration::from_millis(20);

/// For how long a worker begins long work before it looks for short work again.
const LONG_WORK_BUDGET: Duration = Duration::from_millis(1);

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
    backlog: VecDeque<usize>,
    /// At most one for each session. It may be early, since it is not moved when the session goes
    /// on.
    timers: BTreeSet<(Instant, usize)>,

    make_room_at: Option<Instant>,
}

struct Slot {
    session: HttpSession,
    /// `None` while the session is runnable, or in the backlog.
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
            backlog: VecDeque::new(),
            timers: BTreeSet::new(),
            make_room_at: None,
        };
        worker.follow_memory_limit();
        Ok(worker)
    }

    /// Waits until something happens, and deals with it.
    pub fn run_once(&mut self) {
        self.wait_for_events();
        let now = Instant::now();
        let slice_ends = now + LONG_WORK_BUDGET;

        self.fire_timers(now);
        self.run_runnable(slice_ends);

        if self.make_room_at.is_some_and(|time| time <= now) {
            self.make_room();
        }
        self.accept_clients();

        if self.poller.take_wake_up() {
            self.take_pending_work();
        }
        self.run_runnable(slice_ends);
        self.run_backlog();

        if self.acceptor.is_postponed() || self.server.node.memory.connections.is_over_limit() {
            self.make_room_at.get_or_insert(now + ROOM_INTERVAL);
        }
    }

    fn wait_for_events(&mut self) {
        let timeout = if self.runnable.is_empty() && self.backlog.is_empty() {
            let first_timer = self.timers.first().map(|&(time, _)| time);
            let due = match (first_timer, self.make_room_at) {
                (Some(timer), Some(room)) => Some(timer.min(room)),
                (timer, room) => timer.or(room),
            };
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

    /// Takes over new connections, and makes the sessions runnable that have been woken.
    fn take_pending_work(&mut self) {
        let pending = self.server.node.workers().take_pending(self.index);
        self.follow_memory_limit();
        if pending.asks_for_room {
            self.close_abandoned();
        }
        for accepted in pending.connections {
            self.insert(accepted);
        }

        for token in pending.tokens.into_iter().map(|token| token as usize) {
            if let Some(slot) = &mut self.slots[token] {
                slot.schedule(token, &mut self.runnable);
            }
        }
        if pending.wakes_all_watchers {
            for (token, slot) in self.slots.iter_mut().enumerate() {
                if let Some(slot) = slot.as_mut().filter(|slot| slot.pause == Some(Pause::Watch)) {
                    slot.schedule(token, &mut self.runnable);
                }
            }
        }
    }

    /// Runs each session that is runnable. Once the worker is busy, their time slices are short.
    fn run_runnable(&mut self, slice_ends: Instant) {
        for index in 0..self.runnable.len() {
            // Mostly only one session is runnable, and the clock need not be read again.
            let is_slice_over = index > 0 && Instant::now() >= slice_ends;
            let is_busy = is_slice_over || !self.backlog.is_empty();
            let time_slice = if is_busy { TimeSlice::Short } else { TimeSlice::Long };
            self.run_session(self.runnable[index], time_slice);
        }
        self.runnable.clear();
    }

    /// Lets the sessions that have waited longest do long work, for one [`LONG_WORK_BUDGET`] in
    /// all.
    fn run_backlog(&mut self) {
        if self.backlog.is_empty() {
            return;
        }

        let slice_began = Instant::now();
        for _ in 0..self.backlog.len() {
            let Some(token) = self.backlog.pop_front() else { return };
            self.run_session(token, TimeSlice::Long);
            if slice_began.elapsed() >= LONG_WORK_BUDGET {
                return;
            }
        }
    }

    fn run_session(&mut self, token: usize, time_slice: TimeSlice) {
        let Some(slot) = &mut self.slots[token] else { return };

        // A panic costs only its connection, and the panic hook has logged it.
        let run =
            AssertUnwindSafe(|| slot.session.run(&self.server, &mut self.buffers, time_slice));
        match catch_unwind(run) {
            Ok(Some(Pause::Others)) => self.backlog.push_back(token),
            Ok(Some(pause)) => self.suspend(token, pause),
            Ok(None) | Err(_) => self.close(token),
        }
    }

    /// Sees to it that a session runs again when its pause is over.
    fn suspend(&mut self, token: usize, pause: Pause) {
        let Some(slot) = &mut self.slots[token] else { return };
        slot.pause = Some(pause);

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

/// New connections, and the room for them.
impl Worker {
    fn accept_clients(&mut self) {
        for _ in 0..MAX_ACCEPTED_AT_ONCE {
            let node = &self.server.node;
            let Some((socket, transport)) = self.acceptor.accept(node) else { return };
            let open = node.memory.connections.count_open();
            node.workers().assign(self.index, socket, transport, open);

            if node.memory.connections.must_drop_abandoned() {
                node.workers().ask_for_room();
            }
            if node.memory.connections.is_near_limit() {
                let own_count = self.slots.len() - self.free_tokens.len();
                let are_most_silent = || self.silent_for(SHORT_SILENCE).len() > own_count / 2;
                report_near_limit(node, are_most_silent);
            }
        }
    }

    /// Drops the connection if the kernel has no memory for watching its socket.
    fn insert(&mut self, accepted: Accepted) {
        let token = self.free_tokens.last().copied().unwrap_or(self.slots.len());
        if self.poller.add(&accepted.socket, token as u64, USUAL_EVENTS).is_err() {
            return;
        }
        if self.free_tokens.pop().is_none() {
            self.slots.push(None);
        }

        let id = SessionId { worker: self.index as u32, token: token as u32 };
        let mut session = HttpSession::new(&self.server.node, id, accepted);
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

        let server = self.server.clone();
        let connections = &server.node.memory.connections;
        let silence = connections.tolerated_silence().filter(|_| connections.is_over_limit());
        if silence.is_some() || connections.must_drop_abandoned() {
            // The other workers may be asleep.
            server.node.workers().ask_for_room();
        }

        let Some(silence) = silence else { return };
        for (_, token) in self.silent_for(silence) {
            if connections.is_over_limit() {
                server.node.metrics.count(Counter::SilentClosed);
                connections.note_idle_closed();
                self.close(token);
            }
        }
    }

    fn close_abandoned(&mut self) {
        for token in 0..self.slots.len() {
            if self.slots[token].as_deref_mut().is_some_and(Slot::is_abandoned) {
                self.close(token);
            }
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
        if self.has_small_buffers || !self.server.node.memory.is_charged_for_tcp() {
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

    fn is_abandoned(&mut self) -> bool {
        self.pause.is_some() && self.session.is_abandoned()
    }
}
