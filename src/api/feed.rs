//! A feed: the state of a prefix, then its changes, as Server-Sent Events (WHATWG HTML, section
//! 9.2).
//!
//! A client that applies the events has a copy of the prefix whenever the feed is up to date.
//! Pending changes of one key are coalesced. An event's id is the [`Position`] from which the
//! client can resume. If the store has forgotten the changes since then, the client gets a `reset`
//! and the whole state: a feed may repeat itself, but never skips anything.
//!
//! An expired value stays in the feed until it is purged, which counts as a change. Going by the
//! clock instead would miss a value that reappears because the clock was set back.

use crate::api::encoding::Sink;
use crate::api::preconditions::Position;
use crate::api::representation::{KeyState, Representation::Lines};
use crate::api::response::NeedsMemory;
use crate::core::sort::sort_by;
use crate::core::store::{Change, Scope, Store};

/// An upper bound on the name, id and framing of an event.
const EVENT_OVERHEAD_BYTES: usize = 64;

/// No blank line follows it, or some clients would see an empty event.
pub const COMMENT: &str = ":\n";

/// One client's progress through the changes of a store.
pub struct Feed {
    scope: Scope,
    stage: FeedStage,
    /// The keys sent so far are current as of this number of changes.
    seen: u64,
    /// The count in the last id that was sent.
    last_id: u64,
    /// Whether the client came with the id of another process.
    has_foreign_id: bool,
}

enum FeedStage {
    /// The client must discard its copy.
    Reset,
    /// The state is sent in the order of the keys. Changes of those that were sent go between the
    /// pieces, so that the transfer may outlast the store's memory of them.
    State {
        /// The last key sent.
        after: Option<String>,
        /// Whether the next step skips the changes, since a piece may need the whole buffer.
        is_next: bool,
    },
    /// Only changes are left to send.
    Synced,
}

/// What the caller does after sending the events of a step.
#[must_use]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FeedStep {
    /// Take another step.
    GoOn,
    /// Take another step. This one began with a `reset`.
    Reset,
    /// Wait for a change.
    UpToDate { seen: u64 },
}

impl Feed {
    /// A feed that resumes at `last` if possible, and otherwise starts with a `reset`.
    pub fn new(scope: Scope, last: Option<Position>, store: &Store) -> Self {
        let seen = last.and_then(|last| last.resume(store));
        let stage = if seen.is_some() { FeedStage::Synced } else { FeedStage::Reset };
        let seen = seen.unwrap_or(0);
        let has_foreign_id = last.is_some_and(|last| last.node != store.node());
        Self { scope, stage, seen, last_id: seen, has_foreign_id }
    }

    pub fn is_reset(&self) -> bool {
        matches!(self.stage, FeedStage::Reset)
    }

    /// Appends up to about `room` bytes of events. The store's changes must be watched.
    pub fn write_next(
        &mut self,
        store: &mut Store,
        out: &mut String,
        room: usize,
        wall_ms: u64,
    ) -> Result<FeedStep, NeedsMemory> {
        let piece = &mut EventWriter { out, room, now_ms: store.cluster_time_ms(wall_ms) };
        if self.is_reset() || store.changes.since(self.seen).is_none() {
            // An empty id clears the client's. Otherwise it could resume elsewhere with half a copy.
            let id = if std::mem::take(&mut self.has_foreign_id) { "id: \n" } else { "" };
            writeln!(piece.out, "event: reset\n{id}data: {{}}\n");
            self.seen = store.changes.count();
            self.stage = FeedStage::State { after: None, is_next: true };
            return self.write_state(store, piece).map(|()| FeedStep::Reset);
        }
        if !matches!(self.stage, FeedStage::State { is_next: true, .. }) {
            for (count, change) in latest_of_each(store, self.seen, &self.scope).unwrap_or_default()
            {
                if !self.has_to_send(change) {
                    continue;
                }
                let id = self.is_synced().then_some(Position { node: store.node(), count });
                if !piece.write(&KeyState::of(change, store), id)? {
                    self.give_state_its_turn();
                    return Ok(FeedStep::GoOn);
                }
                self.seen = count;
                self.last_id = count;
            }
            self.seen = store.changes.count();
            if self.is_synced() {
                return Ok(FeedStep::UpToDate { seen: self.seen });
            }
            self.give_state_its_turn();
        }
        self.write_state(store, piece).map(|()| FeedStep::GoOn)
    }

    /// State and changes take turns, so that the state ends even if the changes never do.
    fn give_state_its_turn(&mut self) {
        if let FeedStage::State { is_next, .. } = &mut self.stage {
            *is_next = true;
        }
    }

    fn is_synced(&self) -> bool {
        matches!(self.stage, FeedStage::Synced)
    }

    /// A key that the state has yet to reach will be sent as it is then.
    fn has_to_send(&self, change: &Change) -> bool {
        let is_ahead = match &self.stage {
            FeedStage::Reset => true,
            FeedStage::State { after, .. } => Some(&*change.key) > after.as_deref(),
            FeedStage::Synced => false,
        };
        !is_ahead && self.scope.has(change)
    }

    /// Moves past the changes up to the first that has to be sent, while the client is still reading.
    /// Returns false if the store has forgotten some.
    pub fn keep_position(&mut self, store: &Store) -> bool {
        let Some(changes) = store.changes.since(self.seen) else { return false };
        self.seen += changes.take_while(|change| !self.has_to_send(change)).count() as u64;
        true
    }

    /// Skips changes that are known to be outside the feed's scope.
    pub fn skip_to(&mut self, unchanged: u64) {
        self.seen = self.seen.max(unchanged);
    }

    /// Appends a keep-alive: the position if it has advanced, otherwise a comment.
    pub fn write_heartbeat(&mut self, store: &Store, out: &mut String) {
        if self.is_synced() && self.seen != self.last_id {
            self.write_id(out, store);
            out.push('\n');
        } else {
            out.push_str(COMMENT);
        }
    }

    fn write_state(
        &mut self,
        store: &mut Store,
        piece: &mut EventWriter<'_>,
    ) -> Result<(), NeedsMemory> {
        let FeedStage::State { after, is_next } = &mut self.stage else { return Ok(()) };
        if !store.extend_order() {
            *is_next = false;
            return Ok(());
        }

        let mut last_sent = None;
        for entry in store.in_order().kept_values(&self.scope.prefix, after.clone().as_deref()) {
            if piece.write(&KeyState::present(entry.key(), entry), None)? {
                last_sent = Some(entry);
                continue;
            }

            if let Some(entry) = last_sent {
                *after = Some(entry.key().to_owned());
                *is_next = false;
            }
            return Ok(());
        }

        let out = &mut *piece.out;
        out.push_str("event: synced\n");
        self.write_id(out, store);
        out.push_str("data: {}\n\n");
        self.stage = FeedStage::Synced;
        Ok(())
    }

    fn write_id(&mut self, out: &mut String, store: &Store) {
        self.last_id = self.seen;
        writeln!(out, "id: {}", Position { node: store.node(), count: self.seen });
    }
}

/// The last change of each key in `scope` after the first `seen` changes, oldest first and with its
/// sequence number. `None` if the store has forgotten some.
pub fn latest_of_each<'a>(
    store: &'a Store,
    seen: u64,
    scope: &Scope,
) -> Option<Vec<(u64, &'a Change)>> {
    let changes = store.changes.since(seen)?;
    let mut latest: Vec<_> = (seen + 1..).zip(changes).collect();
    latest.retain(|(_, change)| scope.has(change));
    sort_by(&mut latest, |(a, one), (b, other)| (&one.key, b) < (&other.key, a));
    latest.dedup_by(|(_, one), (_, other)| one.key == other.key);
    sort_by(&mut latest, |(one, _), (other, _)| one < other);
    Some(latest)
}

/// The output of one step, limited to about `room` bytes.
struct EventWriter<'a> {
    out: &'a mut String,
    room: usize,
    now_ms: u64,
}

impl EventWriter<'_> {
    /// Returns whether the event fitted. One that would not even fit alone is an error.
    fn write(&mut self, item: &KeyState<'_>, id: Option<Position>) -> Result<bool, NeedsMemory> {
        let out = &mut *self.out;
        let bytes = EVENT_OVERHEAD_BYTES + Lines.measure(item);
        if out.len() + bytes > self.room {
            return if out.is_empty() { Err(NeedsMemory { bytes }) } else { Ok(false) };
        }
        out.push_str(match item.value() {
            Some(_) => "event: put\n",
            None if item.has_expired => "event: expire\n",
            None => "event: delete\n",
        });
        if let Some(id) = id {
            writeln!(out, "id: {id}");
        }
        out.push_str("data: ");
        item.write_line(out, self.now_ms);
        out.push('\n');
        Ok(true)
    }
}
