//! Streams a feed until the client leaves, reads too slowly, or the node drains.
//!
//! A *feed* is a response of server-sent events: first the keys under a prefix, then their changes.
//! `api::feed` formats the events, a *piece* at a time while the store is locked. This file sends
//! the pieces and waits in between.

mod pacer;

use crate::api::feed::{Feed, FeedStep, KEEP_ALIVE_COMMENT};
use crate::api::{NeedsMemory, Position, Response};
use crate::core::store::Scope;
use crate::http::context::{NoMemory, RequestContext};
use crate::http::head::Version;
use crate::http::output::{self, CutShort, NEVER_URGENT, SendQueue, WRITE_TIMEOUT};
use crate::http::response::feed_head;
use crate::node::{Counter, LockedStore, Node, Observed, WaitPermits, Watched, wall_ms};
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use pacer::Pacer;
use std::time::{Duration, Instant};

/// While memory is plentiful, a feed that has much to send uses pieces of this size.
const LARGE_PIECE_BYTES: usize = 64 * 1024;

/// The send buffer that a feed asks for. The kernel doubles it, and reports room once a third of
/// that is free, which is enough for a large piece.
const SEND_QUEUE_BYTES: usize = 2 * LARGE_PIECE_BYTES;

/// How often a feed that waits for its client checks that the store still has its unsent changes.
const POSITION_CHECK_INTERVAL: Duration = Duration::from_millis(250);

static CUT_OFF_LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

/// Streams a feed to its end, or returns the response that refuses it.
#[inline(never)]
pub fn serve(
    context: &mut RequestContext<'_>,
    scope: &Scope,
    resume_from: Option<Position>,
    heartbeat: Duration,
) -> Result<(), Response> {
    let node = context.node();
    let permits = admit(context)?;
    node.metrics.count(Counter::GoodHttp);

    let began = Instant::now();
    let mut stream = Stream {
        context,
        node,
        permits,
        scope,
        resume_from,
        heartbeat,
        feed: None,
        send_queue: SendQueue::Normal,
        sent_at: began,
        pacer: Pacer::new(began),
    };
    let end = stream.run();

    // The store keeps its recent changes for a while, so that the client can reconnect and resume.
    node.keep_changes(&mut node.store());

    if end == Err(CutShort::TooSlow) {
        node.metrics.count(Counter::FeedsCutOff);
        CUT_OFF_LOG.warn(format_args!(
            "a feed was cut off: its client reads too slowly for the changes, \
             or for the size of the values"
        ));
    }
    Ok(())
}

fn admit(context: &mut RequestContext<'_>) -> Result<WaitPermits, Response> {
    let node = context.node();
    context.forbid_body("a feed")?;
    if node.store().is_draining() {
        return Err(Response::problem(503, "draining: try again once the next process is ready"));
    }

    let permits = context.admit_to_wait(Some(&node.memory.feeds));
    permits.ok_or_else(|| Response::problem(503, "too many feeds: try again later"))
}

/// A feed on its connection.
struct Stream<'a, 'request> {
    context: &'a mut RequestContext<'request>,
    node: &'a Node,
    permits: WaitPermits,
    scope: &'a Scope,
    /// How far the client had got in the store's sequence of changes, on an earlier connection.
    resume_from: Option<Position>,
    heartbeat: Duration,
    /// `None` while the node is catching up with its peers. Only heartbeats are sent meanwhile.
    feed: Option<Feed>,
    /// Once shortened, the kernel's queue stays too short for a large piece.
    send_queue: SendQueue,
    sent_at: Instant,
    pacer: Pacer,
}

/// The events of one step, which may be none, and what the feed has to do after sending them.
struct Piece {
    events: String,
    next: Result<FeedStep, NeedsMemory>,
}

impl Stream<'_, '_> {
    fn run(&mut self) -> Result<(), CutShort> {
        self.send_head()?;

        let mut has_more = false;
        loop {
            self.start_when_caught_up();

            // A feed with many pieces to send lets other threads lock the store in between.
            let store = if has_more { self.node.store_after_others() } else { self.node.store() };
            let is_draining = store.is_draining();
            let Piece { events, next } = self.format_piece(store);
            self.send_piece(events)?;

            has_more = matches!(next, Ok(FeedStep::GoOn | FeedStep::Reset));
            match next {
                Err(NeedsMemory { bytes }) => {
                    // Without memory the feed ends. The client can reconnect and resume.
                    self.context.reserve(bytes).map_err(|NoMemory| CutShort::TooSlow)?;
                }
                Ok(FeedStep::GoOn | FeedStep::Reset) => self.prepare_large_piece(),
                Ok(FeedStep::UpToDate { .. }) if is_draining => return self.send_end(),
                Ok(FeedStep::UpToDate { .. }) if self.sent_at.elapsed() >= self.heartbeat => {
                    self.send_heartbeat()?;
                }
                Ok(FeedStep::UpToDate { seen }) => self.wait_for_change(seen)?,
            }
        }
    }

    fn start_when_caught_up(&mut self) {
        if self.feed.is_none() && !self.node.may_lack_keys() {
            self.feed = Some(Feed::new(self.scope.clone(), self.resume_from, &self.node.store()));
        }
    }

    /// Formats as many events as the reserved memory allows, and unlocks the store.
    fn format_piece(&mut self, mut store: LockedStore<'_>) -> Piece {
        let mut events = String::new();
        let seen = store.changes.watch();
        let next = match &mut self.feed {
            Some(feed) => {
                feed.write_next(&mut store, &mut events, self.context.response_room(), wall_ms())
            }
            None => Ok(FeedStep::UpToDate { seen }),
        };
        drop(store);

        if next == Ok(FeedStep::Reset) {
            self.node.metrics.count(Counter::FeedResets);
        }
        Piece { events, next }
    }

    fn prepare_large_piece(&mut self) {
        if self.send_queue == SendQueue::Normal {
            self.context.reserve_if_plentiful(LARGE_PIECE_BYTES);
        }
    }

    fn send_head(&self) -> Result<(), CutShort> {
        let connection = &self.context.connection;
        let head = feed_head(connection.transfer.version);
        output::send(&connection.socket, [head.as_bytes(), b""], NEVER_URGENT)?;

        let _ = connection.socket.set_send_buffer_size(SEND_QUEUE_BYTES);
        Ok(())
    }

    /// Sends the events, if there are any, and releases the memory that was reserved for them.
    fn send_piece(&mut self, events: String) -> Result<(), CutShort> {
        if events.is_empty() {
            self.context.reserved = None;
            return Ok(());
        }

        self.send_chunk(events)?;
        self.wait_for_client()
    }

    fn send_heartbeat(&mut self) -> Result<(), CutShort> {
        let mut text = String::new();
        match &mut self.feed {
            Some(feed) => feed.write_heartbeat(&self.node.store(), &mut text),
            None => text.push_str(KEEP_ALIVE_COMMENT),
        }
        self.send_chunk(text)
    }

    /// An empty chunk ends the response.
    fn send_end(&mut self) -> Result<(), CutShort> {
        self.send_chunk(String::new())
    }

    /// Sends text as a chunk, or as it is to an HTTP/1.0 client, and releases its memory.
    fn send_chunk(&mut self, mut text: String) -> Result<(), CutShort> {
        let mut chunk_header = String::new();
        if self.context.connection.transfer.version == Version::Http11 {
            chunk_header = format!("{:x}\r\n", text.len());
            text.push_str("\r\n");
        }

        if self.context.prepare_send_queue(text.len()) == SendQueue::Shortened {
            self.send_queue = SendQueue::Shortened;
        }

        // Held until the chunk is sent, and released when this function returns.
        let reserved = self.context.reserved.take();
        let is_urgent = || reserved.is_some() && self.node.memory.responses.is_awaited();
        let socket = &self.context.connection.socket;
        output::send(socket, [chunk_header.as_bytes(), text.as_bytes()], &is_urgent)?;

        self.sent_at = Instant::now();
        Ok(())
    }

    /// Waits until the kernel has room for another piece.
    ///
    /// The feed holds no memory meanwhile, so it may wait for as long as the store still has its
    /// unsent changes. A fixed time limit would cut off healthy clients: the buffers on the way can
    /// hide for minutes that a client is reading.
    fn wait_for_client(&mut self) -> Result<(), CutShort> {
        while !output::wait_for_room(&self.context.connection.socket, POSITION_CHECK_INTERVAL) {
            let Some(feed) = &mut self.feed else { continue };

            // Skipping fails if the store has dropped changes that the feed has yet to send.
            let has_skipped = feed.try_skip_irrelevant_changes(&self.node.store());
            let has_lost_changes = !has_skipped;
            if has_lost_changes && self.sent_at.elapsed() >= WRITE_TIMEOUT {
                return Err(CutShort::TooSlow);
            }
        }
        Ok(())
    }

    /// Waits until there may be something to send, or a heartbeat is due.
    fn wait_for_change(&mut self, seen_changes: u64) -> Result<(), CutShort> {
        let watchers = &self.context.server.watchers;
        let socket = &self.context.connection.socket;
        let watched = Watched::Feed(self.scope.clone());
        let seen = Observed { changes: seen_changes, was_starting: self.feed.is_none() };
        let heartbeat_due = self.sent_at + self.heartbeat;

        let unchanged_up_to = watchers
            .wait(self.permits.clone(), socket, &watched, seen, heartbeat_due)
            .ok_or(CutShort::ClientLeft)?;
        if let Some(feed) = &mut self.feed {
            feed.skip_to(unchanged_up_to);
        }

        self.pacer.wait_for_turn(self.node, unchanged_up_to);
        Ok(())
    }
}
