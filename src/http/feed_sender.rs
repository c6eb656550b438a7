//! Sends a feed until the client leaves, reads too slowly, or the node drains.
//!
//! `api::feed` formats the events, as many at a time as fit into the reserved memory. This file
//! sends them, and pauses in between.

use crate::api::feed::{Feed, FeedStep, KEEP_ALIVE_COMMENT};
use crate::api::{NeedsMemory, Position, Response};
use crate::core::store::Scope;
use crate::http::connection::{HttpConnection, Unsent};
use crate::http::pause::Pause;
use crate::http::watch::{LastRead, Watch, Watched};
use crate::node::memory::NoMemory;
use crate::node::{Counter, Node, wall_ms};
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use std::time::{Duration, Instant};

/// Under a steady stream of changes, the interval between a feed's writes is this for each open
/// feed. So each write carries many events, and all feeds together make 2 000 writes a second.
const INTERVAL_PER_FEED: Duration = Duration::from_micros(500);

/// After a quiet spell this many writes need no interval, so occasional changes are never delayed.
const BURST_WRITES: u32 = 4;

static CUT_OFF_LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

/// A feed on its connection.
pub struct FeedSender {
    scope: Scope,
    /// How far the client had got in the store's sequence of changes, on an earlier connection.
    resume_from: Option<Position>,
    heartbeat: Duration,
    /// `None` while the node is catching up with its peers. Only heartbeats are sent meanwhile.
    feed: Option<Feed>,
    state: SenderState,
    watch: Box<Watch>,
    sent_at: Instant,
    /// When the writes so far will have had their intervals.
    paced_until: Instant,
}

/// What the sender does once the events so far are sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SenderState {
    /// It has more to send.
    Behind,
    /// It needs memory for one large event.
    NeedsMemory {
        bytes: usize,
    },
    /// It waits for a change, or for the time of a heartbeat.
    Watching,
    Ended,
}

/// Why the sender does not go on.
enum Stop {
    Paused(Pause),
    Ended,
    TooSlow,
}

impl FeedSender {
    /// Begins a feed, or returns the response that refuses it.
    pub fn begin(
        node: &Node,
        connection: &mut HttpConnection,
        scope: &Scope,
        resume_from: Option<Position>,
        heartbeat_ms: u64,
        operation_bytes: usize,
    ) -> Result<Box<Self>, Response> {
        connection.forbid_body("a feed")?;
        if node.store().is_draining() {
            let reason = "draining: try again once the next process is ready";
            return Err(Response::problem(503, reason));
        }

        let watched = Watched::Feed(scope.clone());
        let Some(watch) = Watch::begin(node, watched, operation_bytes, heartbeat_ms) else {
            return Err(Response::problem(503, "too many feeds: try again later"));
        };
        node.metrics.count(Counter::GoodHttp);
        connection.begin_feed();

        let now = Instant::now();
        Ok(Box::new(Self {
            scope: scope.clone(),
            resume_from,
            heartbeat: Duration::from_millis(heartbeat_ms),
            feed: None,
            state: SenderState::Behind,
            watch,
            sent_at: now,
            paced_until: now,
        }))
    }

    pub fn watch_mut(&mut self) -> &mut Watch {
        &mut self.watch
    }

    /// Sends what fits into one write. Returns `None` once the feed has ended.
    pub fn run(&mut self, node: &Node, connection: &mut HttpConnection) -> Option<Pause> {
        match self.send_next(node, connection) {
            Ok(()) if self.state == SenderState::Watching => return Some(Pause::Watch),
            Ok(()) => return Some(Pause::Others),
            Err(Stop::Paused(pause)) => return Some(pause),
            Err(Stop::Ended) => {}
            Err(Stop::TooSlow) => {
                node.metrics.count(Counter::FeedsCutOff);
                CUT_OFF_LOG.warn(format_args!(
                    "a feed was cut off: its client reads too slowly for the changes, \
                     or for the size of the values"
                ));
            }
        }

        // The store keeps its recent changes for a while, so that the client can reconnect and resume.
        node.keep_changes(&mut node.store());
        connection.release_memory();
        None
    }

    fn send_next(&mut self, node: &Node, connection: &mut HttpConnection) -> Result<(), Stop> {
        if connection.has_unsent() {
            self.send(node, connection)?;
        }

        let memory = connection.response_memory();
        match self.state {
            SenderState::Behind => memory.reserve_if_plentiful(),
            // Without memory the feed ends. The client can reconnect and resume.
            SenderState::NeedsMemory { bytes } => memory.reserve_spare_first(bytes)?,
            SenderState::Watching => self.keep_pace(node)?,
            SenderState::Ended => return Err(Stop::Ended),
        }

        let mut events = String::new();
        let formatted = self.format_events(node, &mut events, memory.room());
        self.state = self.decide_state(node, formatted);

        connection.set_events(node, events, self.state == SenderState::Ended);
        self.send(node, connection)
    }

    /// Pauses until the next write is due, unless the store's log might drop changes by then.
    fn keep_pace(&mut self, node: &Node) -> Result<(), Stop> {
        let seen = self.watch.seen();
        if let Some(feed) = &mut self.feed {
            feed.skip_to(seen);
        }

        let now = Instant::now();
        let interval = INTERVAL_PER_FEED * node.memory.feed_count().max(1) as u32;
        let burst_end = now + interval * BURST_WRITES;
        if self.paced_until > burst_end && node.store().changes.has_headroom(seen) {
            self.watch.note_read(LastRead::Collecting, seen);
            self.watch.set_until(now + (self.paced_until - burst_end));
            return Err(Stop::Paused(Pause::Watch));
        }

        self.paced_until = self.paced_until.clamp(now, burst_end) + interval;
        Ok(())
    }

    /// Formats as many events as fit into `room`.
    fn format_events(
        &mut self,
        node: &Node,
        events: &mut String,
        room: usize,
    ) -> Result<FeedStep, NeedsMemory> {
        let may_start = self.feed.is_none() && !node.may_lack_keys();
        let mut store = node.store_after_others();
        if may_start {
            self.feed = Some(Feed::new(self.scope.clone(), self.resume_from, &store));
        }

        node.keep_changes(&mut store);
        let step = match &mut self.feed {
            Some(feed) => {
                feed.write_next(&mut store, &node.pod_names(), events, room, wall_ms())?
            }
            None => FeedStep::UpToDate { seen: store.changes.count() },
        };

        let now = Instant::now();
        if events.is_empty() && now >= self.sent_at + self.heartbeat {
            match &mut self.feed {
                Some(feed) => feed.write_heartbeat(&store, events),
                None => events.push_str(KEEP_ALIVE_COMMENT),
            }
        }
        if !events.is_empty() {
            self.sent_at = now;
        }
        Ok(step)
    }

    fn decide_state(
        &mut self,
        node: &Node,
        formatted: Result<FeedStep, NeedsMemory>,
    ) -> SenderState {
        match formatted {
            Err(NeedsMemory { bytes }) => SenderState::NeedsMemory { bytes },
            Ok(FeedStep::GoOn) => SenderState::Behind,
            Ok(FeedStep::Reset) => {
                node.metrics.count(Counter::FeedResets);
                SenderState::Behind
            }
            Ok(FeedStep::UpToDate { .. }) if node.lifecycle().is_draining() => SenderState::Ended,
            Ok(FeedStep::UpToDate { seen }) => {
                let found =
                    if self.feed.is_some() { LastRead::Current } else { LastRead::Starting };
                self.watch.note_read(found, seen);
                self.watch.set_until(self.sent_at + self.heartbeat);
                SenderState::Watching
            }
        }
    }

    fn send(&mut self, node: &Node, connection: &mut HttpConnection) -> Result<(), Stop> {
        let unsent = match connection.send_events() {
            Ok(()) => return Ok(()),
            Err(Unsent::ClientLeft) => return Err(Stop::Ended),
            Err(unsent) => unsent,
        };

        // A feed that holds no memory which others need may wait for as long as the store still has
        // its unsent changes. A fixed time limit would cut off healthy clients: the buffers on the
        // way can hide for minutes that a client is reading.
        let keep_position = |feed: &mut Feed| feed.try_skip_irrelevant_changes(&node.store());
        let has_position = self.feed.as_mut().is_none_or(keep_position);
        let may_be_slow = has_position && !connection.response_memory().is_scarce();

        if unsent == Unsent::TooSlow && !may_be_slow {
            return Err(Stop::TooSlow);
        }
        Err(Stop::Paused(Pause::Output))
    }
}

impl From<NoMemory> for Stop {
    fn from(no_memory: NoMemory) -> Self {
        match no_memory {
            NoMemory::InQueue => Self::Paused(Pause::Queue),
            NoMemory::TimedOut => Self::TooSlow,
        }
    }
}
