//! Groups received messages into *steps*, each of which is handled under one lock of the store.
//!
//! A node that locked the store once for each message would fall behind on a busy processor. But
//! requests wait while the lock is held, so a step is short, and scans at most one shard.

use crate::core::store::shard_of;
use crate::core::wire::Message;

const MAX_STEP_MESSAGES: usize = 32;

/// The step that is being collected.
#[derive(Default)]
pub struct Step {
    messages: usize,
    /// The shard that the latest message makes us scan, if any.
    shard: Option<usize>,
    /// Whether the latest message ends the peer's turn.
    ends_turn: bool,
}

/// Where [`Step::add`] has put a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Placement {
    SameStep,
    /// The message is the first of its step.
    NewStep,
}

impl Step {
    /// Adds `message` to this step if it fits, and otherwise starts the next step with it.
    pub fn add(&mut self, message: &Message) -> Placement {
        let is_first = self.messages == 0 || !self.can_take(message);

        *self = Self {
            messages: if is_first { 1 } else { self.messages + 1 },
            shard: shard_to_scan(message),
            ends_turn: matches!(message, Message::End | Message::Done { .. } | Message::Refuse(_)),
        };
        if is_first { Placement::NewStep } else { Placement::SameStep }
    }

    fn can_take(&self, message: &Message) -> bool {
        let has_room = self.messages < MAX_STEP_MESSAGES;
        // A hello begins a turn too: it may follow news, which has no line to end it.
        let begins_turn = self.ends_turn || matches!(message, Message::Hello(_));
        let shard = shard_to_scan(message);
        let scans_other_shard = shard.is_some() && shard != self.shard;

        has_room && !begins_turn && !scans_other_shard
    }
}

fn shard_to_scan(message: &Message) -> Option<usize> {
    match message {
        Message::Row(bucket, _) | Message::List(bucket, _) => Some(shard_of(bucket.first())),
        _ => None,
    }
}
