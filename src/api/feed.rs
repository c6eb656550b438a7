//! The change feed. It sends all keys with a prefix, and then their changes, as Server-Sent Events
//! (WHATWG HTML, section 9.2).
//!
//! A new client gets a `reset` event, then the state (a `put` for every key), then a `synced`
//! event. After that the client gets a `put`, `delete` or `expire` for each change. Unsent changes
//! of one key are coalesced. A client that applies the events has an exact copy of the prefix
//! whenever the feed has caught up.
//!
//! An event's id is the [`Position`] from which the client can resume. If the store no longer has
//! the changes since that position, the client gets a `reset` and the whole state again. So a feed
//! may repeat itself, but never skips anything.
//!
//! The feed reports an expiry when the store purges the expired value, which counts as a change. If
//! the feed went by the clock instead, it would miss a value that reappears because the clock was
//! set back.

use crate::api::pod_names::PodNames;
use crate::api::position::{Position, latest_change_per_key};
use crate::api::representation::{KeyState, Representation};
use crate::core::store::{Change, Scope, Store, Timestamp, WallTime};
use crate::text::body::NeedsMemory;
use crate::text::encoding::Sink;

/// An empty comment, which keeps the connection alive. No blank line follows it, because some
/// clients would then report an empty event.
pub const KEEP_ALIVE_COMMENT: &str = ":\n";

/// An upper bound on the name, id and framing of an event.
const EVENT_OVERHEAD_BYTES: usize = 64;

/// One client's progress through the changes of a store.
pub struct Feed {
    scope: Scope,
    stage: FeedStage,
    /// How many of the store's changes the feed has dealt with, by sending or skipping them.
    seen: u64,
    /// The value of `seen` in the last id that was sent.
    seen_in_last_id: u64,
    /// Whether the client still holds an id that another process issued. A `reset` clears that id.
    has_foreign_id: bool,
}

enum FeedStage {
    /// The client has to be told to discard its copy.
    Reset,
    /// The state is being sent, in the order of the keys and in several steps.
    SendingState { last_key_sent: Option<String>, first: SendFirst },
    /// Only changes are left to send.
    Synced,
}

/// What the next step begins with while the state is being sent.
///
/// Changes of the keys already sent cannot wait until the state is complete, because the store
/// might forget them by then. Nor can they always go first: a large value may need a whole step,
/// and the state has to end even if the changes never do. So the two alternate.
#[derive(Clone, Copy)]
enum SendFirst {
    State,
    Changes,
}

/// What the caller does after sending the events of a step.
#[must_use]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FeedStep {
    /// Take another step.
    GoOn,
    /// Take another step. This one began with a `reset`.
    Reset,
    /// Wait until the store has more than `seen` changes.
    UpToDate { seen: u64 },
}

impl Feed {
    /// A feed that resumes at `last_id` if possible, and otherwise starts with a `reset`.
    pub fn new(scope: Scope, last_id: Option<Position>, store: &Store) -> Self {
        let (stage, seen) = match last_id {
            Some(position) if position.is_resumable(store, &scope) => {
                (FeedStage::Synced, position.count)
            }
            _ => (FeedStage::Reset, 0),
        };
        let has_foreign_id = last_id.is_some_and(|position| position.node != store.node());
        Self { scope, stage, seen, seen_in_last_id: seen, has_foreign_id }
    }

    /// Takes one step: appends up to about `room` bytes of events to `out`. The caller must have
    /// made the store log its changes, with `store.changes.watch()`.
    pub fn write_next(
        &mut self,
        store: &mut Store,
        names: &PodNames,
        out: &mut String,
        room: usize,
        wall: WallTime,
    ) -> Result<FeedStep, NeedsMemory> {
        let events = &mut EventWriter { out, room, names, now: store.cluster_time(wall) };

        let has_lost_changes = store.changes.since(self.seen, &self.scope).is_none();
        if self.is_reset() || has_lost_changes {
            self.write_reset(store, events.out);
            self.write_state(store, events)?;
            return Ok(FeedStep::Reset);
        }

        if !self.sends_state_first() {
            let fit = self.write_changes(store, events)?;
            self.let_state_go_first();

            if fit == Fit::OutOfRoom {
                return Ok(FeedStep::GoOn);
            }
            if self.is_synced() {
                return Ok(FeedStep::UpToDate { seen: self.seen });
            }
        }

        self.write_state(store, events)?;
        Ok(FeedStep::GoOn)
    }

    /// Appends a keep-alive: the position if it has advanced, otherwise a comment.
    pub fn write_heartbeat(&mut self, store: &Store, out: &mut String) {
        if self.is_synced() && self.seen != self.seen_in_last_id {
            self.write_id(store, out);
            out.push('\n');
        } else {
            out.push_str(KEEP_ALIVE_COMMENT);
        }
    }

    /// Advances up to the first change that has to be sent. While a slow client is still reading
    /// the state, this keeps changes of later keys from pushing the feed's position out of the log.
    ///
    /// Returns false if the log has already dropped changes that the feed has not seen.
    pub fn try_skip_irrelevant_changes(&mut self, store: &Store) -> bool {
        let Some(changes) = store.changes.since(self.seen, &self.scope) else { return false };

        let last_irrelevant = changes.take_while(|change| !self.has_to_send(change)).last();
        self.seen = last_irrelevant.map_or(self.seen, |change| change.number);
        true
    }

    /// Whether the next step begins with a `reset`, because the feed could not resume.
    pub fn is_reset(&self) -> bool {
        matches!(self.stage, FeedStage::Reset)
    }

    fn is_synced(&self) -> bool {
        matches!(self.stage, FeedStage::Synced)
    }

    fn sends_state_first(&self) -> bool {
        matches!(self.stage, FeedStage::SendingState { first: SendFirst::State, .. })
    }

    fn let_state_go_first(&mut self) {
        if let FeedStage::SendingState { first, .. } = &mut self.stage {
            *first = SendFirst::State;
        }
    }

    fn write_reset(&mut self, store: &Store, out: &mut String) {
        out.push_str("event: reset\n");
        if self.has_foreign_id {
            // An empty id clears the client's. Otherwise the client could reconnect to the process
            // that issued its id, and resume there with half a copy.
            out.push_str("id: \n");
            self.has_foreign_id = false;
        }
        out.push_str("data: {}\n\n");

        self.seen = store.changes.count();
        self.stage = FeedStage::SendingState { last_key_sent: None, first: SendFirst::State };
    }

    /// Writes as many keys of the state as fit, and `synced` after the last.
    fn write_state(
        &mut self,
        store: &mut Store,
        events: &mut EventWriter<'_>,
    ) -> Result<(), NeedsMemory> {
        let FeedStage::SendingState { last_key_sent, first } = &mut self.stage else {
            return Ok(());
        };

        // The store sorts its keys on demand, a part with each call.
        let is_sorted = store.extend_index();
        if !is_sorted {
            *first = SendFirst::Changes;
            return Ok(());
        }

        let resume_after = last_key_sent.clone();
        let mut last_written = None;
        for entry in
            store.indexed().values_including_expired(&self.scope.prefix, resume_after.as_deref())
        {
            let fit = events.write(&KeyState::present(entry.key(), entry), None)?;
            if fit == Fit::OutOfRoom {
                // If not even one key has fitted, the state goes first in the next step.
                if let Some(key) = last_written {
                    *last_key_sent = Some(String::from(key));
                    *first = SendFirst::Changes;
                }
                return Ok(());
            }
            last_written = Some(entry.key());
        }

        self.write_synced(store, events.out);
        Ok(())
    }

    fn write_synced(&mut self, store: &Store, out: &mut String) {
        out.push_str("event: synced\n");
        self.write_id(store, out);
        out.push_str("data: {}\n\n");
        self.stage = FeedStage::Synced;
    }

    /// Writes as many of the pending changes as fit.
    fn write_changes(
        &mut self,
        store: &Store,
        events: &mut EventWriter<'_>,
    ) -> Result<Fit, NeedsMemory> {
        // `write_next` has checked that the log still has all changes after `seen`.
        let pending = latest_change_per_key(store, self.seen, &self.scope).unwrap_or_default();
        for change in pending {
            if !self.has_to_send(change) {
                continue;
            }

            // A client with only a part of the state cannot resume, so it gets no id.
            let position = Position { node: store.node(), count: change.number };
            let id = self.is_synced().then_some(position);
            if events.write(&KeyState::of_changed(change, store), id)? == Fit::OutOfRoom {
                return Ok(Fit::OutOfRoom);
            }
            self.seen = change.number;
            self.seen_in_last_id = change.number;
        }

        self.seen = store.changes.count();
        Ok(Fit::Written)
    }

    /// A change of a key that the state has not reached is left out: the state will include it.
    fn has_to_send(&self, change: &Change) -> bool {
        match &self.stage {
            FeedStage::Reset => false,
            FeedStage::SendingState { last_key_sent, .. } => {
                last_key_sent.as_deref().is_some_and(|last_key| &*change.key <= last_key)
            }
            FeedStage::Synced => true,
        }
    }

    fn write_id(&mut self, store: &Store, out: &mut String) {
        self.seen_in_last_id = self.seen;
        writeln!(out, "id: {}", Position { node: store.node(), count: self.seen });
    }
}

/// Formats the states of keys as events, within the room that one step has.
struct EventWriter<'a> {
    out: &'a mut String,
    /// The length that `out` may reach.
    room: usize,
    names: &'a PodNames,
    /// The time from which a key's remaining time to live is counted.
    now: Timestamp,
}

#[must_use]
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fit {
    Written,
    /// An event did not fit behind the earlier ones, and is left for the next step.
    OutOfRoom,
}

impl EventWriter<'_> {
    /// Writes a `put`, `delete` or `expire` event. Fails if the event would not even fit alone.
    fn write(&mut self, item: &KeyState<'_>, id: Option<Position>) -> Result<Fit, NeedsMemory> {
        let out = &mut *self.out;
        let bytes = EVENT_OVERHEAD_BYTES + Representation::Lines.max_item_bytes(item, self.names);
        if out.len() + bytes > self.room {
            return if out.is_empty() { Err(NeedsMemory { bytes }) } else { Ok(Fit::OutOfRoom) };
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
        item.write_json_line(out, self.names, self.now);
        out.push('\n');
        Ok(Fit::Written)
    }
}
