//! Streams a feed until the client leaves, reads too slowly, or the node drains.

use crate::api::feed::{COMMENT, Feed, FeedStep};
use crate::api::{NeedsMemory, Position, Response};
use crate::core::store::Scope;
use crate::http::context::{MAX_WAIT_FOR_MEMORY, RequestContext, SMALL_RESPONSE_BYTES};
use crate::http::output::{self, CutShort, WRITE_TIMEOUT};
use crate::http::response::feed_head;
use crate::node::{Counter, LockedStore, Node, Observed, WaitPermits, Watched, wall_ms};
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::sys::sync::Permit;
use std::time::{Duration, Instant};

/// A large state is sent in pieces of this size while memory is plentiful.
const LARGE_PIECE_BYTES: usize = 64 * 1024;

/// What the kernel is asked to queue for a feed. It doubles that, and reports room once a third is free:
/// enough for a large piece.
const SEND_QUEUE_BYTES: usize = 2 * LARGE_PIECE_BYTES;

/// How often a feed that waits for its client checks its position.
const POSITION_CHECK_INTERVAL: Duration = Duration::from_millis(250);

static CUT_OFF: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

/// Under a steady stream of changes a feed pauses between writes, this long for each open feed. That
/// caps all feeds together at 2 000 writes a second.
const INTERVAL_PER_FEED: Duration = Duration::from_micros(500);
const MIN_INTERVAL: Duration = Duration::from_millis(2);

/// After a quiet spell this many writes go without a pause, so occasional changes are never delayed.
const BURST: u32 = 4;

/// How often a paused feed checks that the store is not about to forget its pending changes.
const MAX_PAUSE: Duration = Duration::from_millis(16);

/// Streams a feed to its end, or returns the response that refuses it.
#[inline(never)]
pub fn serve(
    request: &mut RequestContext<'_>,
    scope: &Scope,
    last: Option<Position>,
    heartbeat: Duration,
) -> Result<(), Response> {
    let node = &request.server.node;
    request.forbid_body("a feed")?;
    if node.store().is_draining() {
        return Err(Response::problem(503, "draining: try again once the next process is ready"));
    }
    let busy = || Response::problem(503, "too many feeds: try again later");
    let permits = request.admit_to_wait(Some(&node.memory.feeds)).ok_or_else(busy)?;
    node.metrics.count(Counter::GoodHttp);

    let began = Instant::now();
    let mut stream = Stream {
        request,
        node,
        permits,
        scope,
        last,
        heartbeat,
        feed: None,
        reserved: None,
        has_short_queue: false,
        began,
        sent_at: began,
        paced: Duration::ZERO,
    };
    let end = stream.run();

    // The client may reconnect and resume.
    node.keep_changes(&mut node.store());
    if end == Err(CutShort::TooSlow) {
        node.metrics.count(Counter::FeedsCutOff);
        CUT_OFF.warn(format_args!(
            "a feed was cut off: its client reads too slowly for the changes, or for the size of the values"
        ));
    }
    Ok(())
}

/// A feed on its connection.
struct Stream<'a> {
    request: &'a RequestContext<'a>,
    node: &'a Node,
    permits: WaitPermits,
    scope: &'a Scope,
    last: Option<Position>,
    heartbeat: Duration,
    /// `None` while the node has not caught up, and so has no state to send.
    feed: Option<Feed>,
    /// The memory for the next piece and its size, if that may be more than a small response.
    reserved: Option<(Permit, usize)>,
    /// The kernel's queue was shortened for lack of memory, and no longer takes a large piece.
    has_short_queue: bool,
    began: Instant,
    sent_at: Instant,
    /// When the next write is due, counted from `began`.
    paced: Duration,
}

impl Stream<'_> {
    fn run(&mut self) -> Result<(), CutShort> {
        let connection = &self.request.connection;
        let head = feed_head(connection.transfer.is_http_1_1);
        output::send(&connection.socket, [head.as_bytes(), b""], &|| false)?;
        drop(head);
        let _ = connection.socket.set_send_buffer_size(SEND_QUEUE_BYTES);

        let mut goes_on = false;
        loop {
            self.start_when_caught_up();
            let store = if goes_on { self.node.store_after_others() } else { self.node.store() };
            let is_draining = store.is_draining();

            let step = self.take_step(store)?;
            match step {
                Err(NeedsMemory { bytes }) => self.reserve(bytes)?,
                Ok(FeedStep::GoOn | FeedStep::Reset) => self.reserve_large_piece(),
                Ok(FeedStep::UpToDate { .. }) if is_draining => return self.send(String::new()),
                Ok(FeedStep::UpToDate { .. }) if self.sent_at.elapsed() >= self.heartbeat => {
                    self.send_heartbeat()?;
                }
                Ok(FeedStep::UpToDate { seen }) => self.wait_for_change(seen)?,
            }
            goes_on = matches!(step, Ok(FeedStep::GoOn | FeedStep::Reset));
        }
    }

    fn start_when_caught_up(&mut self) {
        if self.feed.is_none() && !self.node.may_lack_keys() {
            self.feed = Some(Feed::new(self.scope.clone(), self.last, &self.node.store()));
        }
    }

    /// Sends the next piece of events, if there is one.
    fn take_step(
        &mut self,
        mut store: LockedStore<'_>,
    ) -> Result<Result<FeedStep, NeedsMemory>, CutShort> {
        let seen = store.changes.watch();
        let Some(feed) = &mut self.feed else { return Ok(Ok(FeedStep::UpToDate { seen })) };

        let room = self.reserved.as_ref().map_or(SMALL_RESPONSE_BYTES, |(_, bytes)| *bytes);
        let mut events = String::new();
        let step = feed.write_next(&mut store, &mut events, room, wall_ms());
        drop(store);
        if step == Ok(FeedStep::Reset) {
            self.node.metrics.count(Counter::FeedResets);
        }

        if events.is_empty() {
            self.reserved = None;
        } else {
            self.send(events)?;
            self.wait_for_client()?;
        }
        Ok(step)
    }

    /// Without memory the feed ends; the client can reconnect and resume.
    fn reserve(&mut self, bytes: usize) -> Result<(), CutShort> {
        let permit = self.node.memory.responses.acquire(bytes, MAX_WAIT_FOR_MEMORY);
        self.reserved = Some((permit.ok_or(CutShort::TooSlow)?, bytes));
        Ok(())
    }

    fn reserve_large_piece(&mut self) {
        if !self.has_short_queue {
            let permit = self.node.memory.responses.acquire_spare(LARGE_PIECE_BYTES);
            self.reserved = permit.zip(Some(LARGE_PIECE_BYTES));
        }
    }

    fn send_heartbeat(&mut self) -> Result<(), CutShort> {
        let mut text = String::new();
        match &mut self.feed {
            Some(feed) => feed.write_heartbeat(&self.node.store(), &mut text),
            None => text.push_str(COMMENT),
        }
        self.send(text)
    }

    /// Sends events, as a chunk unless the client speaks HTTP/1.0, and frees their memory. An empty chunk
    /// ends the response.
    fn send(&mut self, mut events: String) -> Result<(), CutShort> {
        let connection = &self.request.connection;
        let mut size = String::new();
        if connection.transfer.is_http_1_1 {
            size = format!("{:x}\r\n", events.len());
            events.push_str("\r\n");
        }
        self.has_short_queue |= !self.request.check_kernel_memory(events.len());

        let reserved = self.reserved.take();
        let is_awaited = || reserved.is_some() && self.node.memory.responses.is_awaited();
        output::send(&connection.socket, [size.as_bytes(), events.as_bytes()], &is_awaited)?;
        self.sent_at = Instant::now();
        Ok(())
    }

    /// Waits until the kernel has room for another piece.
    ///
    /// The feed holds no memory meanwhile, so this may take as long as its position is in the log of
    /// changes. No time limit would do: buffers can hide for minutes that a client is reading.
    fn wait_for_client(&mut self) -> Result<(), CutShort> {
        while !output::wait_for_room(&self.request.connection.socket, POSITION_CHECK_INTERVAL) {
            let is_lost =
                self.feed.as_mut().is_some_and(|feed| !feed.keep_position(&self.node.store()));
            if is_lost && self.sent_at.elapsed() >= WRITE_TIMEOUT {
                return Err(CutShort::TooSlow);
            }
        }
        Ok(())
    }

    /// Waits until there may be something to send, or a heartbeat is due.
    fn wait_for_change(&mut self, seen: u64) -> Result<(), CutShort> {
        let socket = &self.request.connection.socket;
        let watched = Watched::Feed(self.scope.clone());
        let seen = Observed { changes: seen, was_starting: self.feed.is_none() };
        let due = self.sent_at + self.heartbeat;
        let unchanged =
            self.request.server.watchers.wait(self.permits.clone(), socket, &watched, seen, due);
        let unchanged = unchanged.ok_or(CutShort::ClientLeft)?;

        if let Some(feed) = &mut self.feed {
            feed.skip_to(unchanged);
        }
        self.paced = pace(self.node, self.began, self.paced, unchanged);
        Ok(())
    }
}

/// Pauses until `due`, unless changes after `seen` could be forgotten meanwhile, and returns when the
/// next write is due. Both times count from `began`.
fn pace(node: &Node, began: Instant, due: Duration, seen: u64) -> Duration {
    while let Some(pause) = due.checked_sub(began.elapsed()) {
        if !node.store().changes.has_headroom(seen) {
            break;
        }
        std::thread::sleep(pause.min(MAX_PAUSE));
    }
    let now = began.elapsed();
    let interval = MIN_INTERVAL.max(INTERVAL_PER_FEED * node.memory.feeds.taken() as u32);
    due.clamp(now.saturating_sub(interval * BURST), now) + interval
}
