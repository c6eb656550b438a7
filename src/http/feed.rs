//! Streams a feed until the client leaves, reads too slowly, or the node drains.
//!
//! A *feed* is a response of server-sent events: first the keys under a prefix, then their changes.
//! `api::feed` formats the events, a *piece* at a time while the store is locked. This file sends
//! the pieces and pauses in between.

use crate::api::feed::{Feed, FeedStep, KEEP_ALIVE_COMMENT};
use crate::api::{NeedsMemory, Position, Response};
use crate::core::store::Scope;
use crate::http::context::RequestContext;
use crate::http::head::Version;
use crate::http::output::Unsent;
use crate::http::response::feed_head;
use crate::http::response_memory::NoMemory;
use crate::http::waiting::Pause;
use crate::http::watch::{Finding, Observed, Watched};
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
pub struct Stream {
    scope: Scope,
    /// How far the client had got in the store's sequence of changes, on an earlier connection.
    resume_from: Option<Position>,
    heartbeat: Duration,
    /// `None` while the node is catching up with its peers. Only heartbeats are sent meanwhile.
    feed: Option<Feed>,
    phase: Phase,
    sent_at: Instant,
    /// When the writes so far will have had their intervals.
    paced_until: Instant,
}

/// What a stream does once its last piece is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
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

/// Why a stream does not go on.
enum Stop {
    Paused(Pause),
    Ended,
    TooSlow,
}

impl Stream {
    /// Begins a feed, or returns the response that refuses it.
    pub fn begin(
        context: &mut RequestContext<'_>,
        scope: &Scope,
        resume_from: Option<Position>,
        heartbeat_ms: u64,
    ) -> Result<Box<Self>, Response> {
        let node = context.node();
        context.forbid_body("a feed")?;
        if node.store().is_draining() {
            return Err(Response::problem(
                503,
                "draining: try again once the next process is ready",
            ));
        }
        if context.keep_watching(&|| Watched::Feed(scope.clone()), heartbeat_ms).is_none() {
            return Err(Response::problem(503, "too many feeds: try again later"));
        }
        node.metrics.count(Counter::GoodHttp);

        // Changes that wait in the store's log cost nothing, unlike events in the kernel's queue.
        let connection = &mut context.connection;
        connection.output.shorten_queue();
        connection.output.head = feed_head(connection.transfer.version);

        let now = Instant::now();
        Ok(Box::new(Self {
            scope: scope.clone(),
            resume_from,
            heartbeat: Duration::from_millis(heartbeat_ms),
            feed: None,
            phase: Phase::Behind,
            sent_at: now,
            paced_until: now,
        }))
    }

    /// Sends at most one piece. Returns `None` once the feed has ended.
    pub fn run(&mut self, context: &mut RequestContext<'_>) -> Option<Pause> {
        let node = context.node();
        match self.step(context) {
            Ok(()) if self.phase == Phase::Watching => return Some(Pause::Watch),
            Ok(()) => return Some(Pause::Step),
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
        context.response_memory.release();
        *context.watch = None;
        None
    }

    fn step(&mut self, context: &mut RequestContext<'_>) -> Result<(), Stop> {
        let memory = &context.node().memory;
        if !context.connection.output.is_empty() {
            self.send(context)?;
        }

        match self.phase {
            Phase::Behind => context.response_memory.reserve_if_plentiful(memory),
            // Without memory the feed ends. The client can reconnect and resume.
            Phase::NeedsMemory { bytes } => {
                context.response_memory.reserve_spare_first(memory, bytes)?
            }
            Phase::Watching => self.keep_pace(context)?,
            Phase::Ended => return Err(Stop::Ended),
        }

        self.write_piece(context);
        self.send(context)
    }

    /// Pauses until the next write is due, unless the store's log might drop changes by then.
    fn keep_pace(&mut self, context: &mut RequestContext<'_>) -> Result<(), Stop> {
        let node = context.node();
        let Some(watch) = context.watch else { return Err(Stop::Ended) };
        if let Some(feed) = &mut self.feed {
            feed.skip_to(watch.seen.changes);
        }

        let now = Instant::now();
        let interval = INTERVAL_PER_FEED * node.memory.feed_count().max(1) as u32;
        let burst_end = now + interval * BURST_WRITES;
        if self.paced_until > burst_end && node.store().changes.has_headroom(watch.seen.changes) {
            watch.seen.finding = Finding::Collecting;
            watch.until = now + (self.paced_until - burst_end);
            return Err(Stop::Paused(Pause::Watch));
        }

        self.paced_until = self.paced_until.clamp(now, burst_end) + interval;
        Ok(())
    }

    /// Formats as many events as the reserved memory allows, and decides what follows them.
    fn write_piece(&mut self, context: &mut RequestContext<'_>) {
        let node = context.node();
        let mut events = String::new();
        self.phase = match self.format_events(node, &mut events, context.response_memory.room()) {
            Err(NeedsMemory { bytes }) => Phase::NeedsMemory { bytes },
            Ok(FeedStep::GoOn) => Phase::Behind,
            Ok(FeedStep::Reset) => {
                node.metrics.count(Counter::FeedResets);
                Phase::Behind
            }
            Ok(FeedStep::UpToDate { .. }) if node.lifecycle().is_draining() => Phase::Ended,
            Ok(FeedStep::UpToDate { seen }) => {
                if let Some(watch) = context.watch {
                    let finding =
                        if self.feed.is_some() { Finding::Current } else { Finding::Starting };
                    watch.seen = Observed { changes: seen, finding };
                    watch.until = self.sent_at + self.heartbeat;
                }
                Phase::Watching
            }
        };

        let connection = &mut context.connection;
        if connection.transfer.version == Version::Http11 {
            if !events.is_empty() {
                connection.output.head += &format!("{:x}\r\n", events.len());
                events.push_str("\r\n");
            }
            if self.phase == Phase::Ended {
                events.push_str("0\r\n\r\n");
            }
        }
        connection.guard_unix_queue(&node.memory, events.len());
        connection.output.body = events.into_bytes();
    }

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

    /// Sends the current piece, and releases its memory.
    fn send(&mut self, context: &mut RequestContext<'_>) -> Result<(), Stop> {
        match context.connection.output.send() {
            Ok(_) => context.response_memory.release(),
            Err(Unsent::ClientLeft) => return Err(Stop::Ended),
            Err(Unsent::Blocked) if self.may_wait_for_client(context) => {
                return Err(Stop::Paused(Pause::Output));
            }
            Err(Unsent::Blocked) => return Err(Stop::TooSlow),
        }
        Ok(())
    }

    /// A feed that holds no memory which others need may wait for as long as the store still has its
    /// unsent changes. A fixed time limit would cut off healthy clients: the buffers on the way can
    /// hide for minutes that a client is reading.
    fn may_wait_for_client(&mut self, context: &RequestContext<'_>) -> bool {
        let keep_position =
            |feed: &mut Feed| feed.try_skip_irrelevant_changes(&context.node().store());
        let has_position = self.feed.as_mut().is_none_or(keep_position);
        if has_position && !context.response_memory.is_scarce() {
            return true;
        }

        let must_give_way = || context.response_memory.must_give_way(&context.node().memory);
        !context.connection.output.is_too_slow(must_give_way)
    }
}

impl From<NoMemory> for Stop {
    fn from(no_memory: NoMemory) -> Self {
        match no_memory {
            NoMemory::Paused(pause) => Self::Paused(pause),
            NoMemory::TimedOut => Self::TooSlow,
        }
    }
}
