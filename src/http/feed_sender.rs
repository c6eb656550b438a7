//! Sends a change feed to one client. The feed ends when the client disconnects, reads too slowly
//! or has its token revoked, or when the node shuts down.
//!
//! `api::feed` formats the events in batches that fit into the reserved memory. This file sends
//! each batch, and pauses between batches.

use crate::api::access::Credential;
use crate::api::feed::{Feed, FeedStep, KEEP_ALIVE_COMMENT};
use crate::api::{Position, Response};
use crate::core::store::{Scope, Topic, WakeAt};
use crate::http::connection::{HttpConnection, Unsent};
use crate::http::pause::Pause;
use crate::http::watch::{Watch, Watched};
use crate::node::memory::NoMemory;
use crate::node::{Counter, Node, wall_time};
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::text::body::NeedsMemory;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Under a steady stream of changes, the interval between a feed's writes is this for each open
/// feed. So each write carries many events, and all feeds together make 2 000 writes a second.
const INTERVAL_PER_FEED: Duration = Duration::from_micros(500);

/// After a quiet spell this many writes need no interval, so occasional changes are never delayed.
const BURST_WRITES: u32 = 4;

static CUT_OFF_LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

/// What the client has asked for.
pub struct FeedRequest {
    pub scope: Scope,
    /// How far the client had got in the store's sequence of changes, on an earlier connection.
    pub resume_from: Option<Position>,
    pub heartbeat: Duration,
    pub credential: Option<Credential>,
}

/// A feed on its connection.
pub struct FeedSender {
    request: FeedRequest,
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
    /// It waits for a change after the first `seen`, or for the time of a heartbeat.
    Watching {
        seen: u64,
    },
    Ended,
}

/// Why the sender does not go on.
enum Stop {
    Paused(Pause),
    Ended,
    TooSlow,
}

impl FeedSender {
    /// Begins a feed, or returns the whole response if there is to be none.
    pub fn begin(
        node: &Arc<Node>,
        connection: &mut HttpConnection,
        request: FeedRequest,
        operation_bytes: usize,
    ) -> Result<Box<Self>, Response> {
        connection.forbid_body("a feed")?;

        // `EventSource` reconnects after a feed has ended, but gives up for good after an error.
        if node.store().is_draining() {
            return Err(Response::empty_feed());
        }

        let Some(permit) = node.memory.admit_feed(operation_bytes) else {
            return Err(Response::problem(503, "too many feeds: try again later"));
        };
        let watched = Watched::Changes(Topic::Prefix(request.scope.clone()));
        let watch = Watch::begin(node, connection.session(), watched, permit, 0);

        node.metrics.count(Counter::GoodHttp);
        connection.begin_feed();

        let now = Instant::now();
        Ok(Box::new(Self {
            request,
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
            Ok(()) => return Some(self.pause_after_write()),
            Err(Stop::Paused(pause)) => return Some(pause),
            Err(Stop::Ended) => {}
            Err(Stop::TooSlow) => {
                node.metrics.count(Counter::FeedsCutOff);
                CUT_OFF_LOG.warn(format_args!(
                    "a feed was cut off: its client reads too slowly for the rate of changes or \
                     the size of the values"
                ));
            }
        }

        // The store keeps its recent changes for a while, so that the client can reconnect and
        // resume.
        node.keep_changes(&mut node.store());
        connection.release_memory();
        None
    }

    fn pause_after_write(&mut self) -> Pause {
        let SenderState::Watching { seen } = self.state else { return Pause::Others };

        self.watch.set_until(self.sent_at + self.request.heartbeat);
        self.watch.sleep(seen, WakeAt::NextChange);
        Pause::Watch
    }

    fn send_next(&mut self, node: &Node, connection: &mut HttpConnection) -> Result<(), Stop> {
        let is_withdrawn = |credential| node.secrets.rights_of(credential).is_err();
        if self.request.credential.as_ref().is_some_and(is_withdrawn) {
            self.end_at_once(node, connection);
            return Err(Stop::Ended);
        }
        if connection.has_unsent() {
            self.send(node, connection)?;
        }

        let memory = connection.response_memory();
        match self.state {
            SenderState::Behind => memory.reserve_if_plentiful(),
            // Without memory the feed ends. The client can reconnect and resume.
            SenderState::NeedsMemory { bytes } => memory.reserve_spare_first(bytes)?,
            SenderState::Watching { seen } => self.keep_pace(node, seen)?,
            SenderState::Ended => return Err(Stop::Ended),
        }

        let mut events = String::new();
        let formatted = self.format_events(node, &mut events, memory.room());
        self.state = Self::decide_state(node, formatted);

        connection.set_events(node, events, self.state == SenderState::Ended);
        self.send(node, connection)
    }

    /// Ends the response in the orderly way, if that is possible without waiting for the client.
    fn end_at_once(&self, node: &Node, connection: &mut HttpConnection) {
        if self.state != SenderState::Ended && !connection.has_unsent() {
            connection.set_events(node, String::new(), true);
            let _ = connection.send_events();
        }
    }

    /// Pauses until the next write is due, unless the store's log might drop changes by then.
    fn keep_pace(&mut self, node: &Node, seen: u64) -> Result<(), Stop> {
        let now = Instant::now();
        let interval = INTERVAL_PER_FEED * node.memory.feed_count().max(1) as u32;
        let burst_end = now + interval * BURST_WRITES;
        if self.paced_until > burst_end && node.store().changes.has_headroom(seen) {
            self.watch.set_until(now + (self.paced_until - burst_end));
            self.watch.sleep(seen, WakeAt::LogHalfFull);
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
        let mut store = node.lock_store_fairly();
        if may_start {
            let FeedRequest { scope, resume_from, .. } = &self.request;
            self.feed = Some(Feed::new(scope.clone(), *resume_from, &store));
        }

        node.keep_changes(&mut store);
        let step = match &mut self.feed {
            Some(feed) => {
                feed.write_next(&mut store, &node.pod_names(), events, room, wall_time())?
            }
            None => FeedStep::UpToDate { seen: store.changes.count() },
        };

        let now = Instant::now();
        if events.is_empty() && now >= self.sent_at + self.request.heartbeat {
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

    fn decide_state(node: &Node, formatted: Result<FeedStep, NeedsMemory>) -> SenderState {
        match formatted {
            Err(NeedsMemory { bytes }) => SenderState::NeedsMemory { bytes },
            Ok(FeedStep::GoOn) => SenderState::Behind,
            Ok(FeedStep::Reset) => {
                node.metrics.count(Counter::FeedResets);
                SenderState::Behind
            }
            Ok(FeedStep::UpToDate { .. }) if node.state().lifecycle.is_draining() => {
                SenderState::Ended
            }
            Ok(FeedStep::UpToDate { seen }) => SenderState::Watching { seen },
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
