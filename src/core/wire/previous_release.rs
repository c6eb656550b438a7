//! All that a rollout from 0.10.0, or back to it, needs. That release calls with `hello 1`, and
//! judges a responder's age by the lines that it gets.
//!
//! **Remove this file, and what calls it, once 0.10.0 is no longer the previous release.**

use super::extension::{Extension, MapStatus};
use super::message::{Hello, Message};
use crate::core::store::{Entry, EntryState, Timestamp};

/// The version in the first hello on each of its connections. Later hellos have today's.
pub const OPENING_VERSION: u64 = 1;

/// What a responder notes during one exchange, in case that the initiator runs that release.
#[derive(Default)]
pub struct PreviousRelease {
    is_opening: bool,
    is_starting: bool,
    has_sent_expired: bool,
    /// Set if the next record is ephemeral.
    flag: Option<EphemeralFlag>,
}

enum EphemeralFlag {
    Plain,
    /// The record deletes a value that would have expired at this time.
    WithExpiry(Timestamp),
}

impl PreviousRelease {
    pub fn new(hello: &Hello) -> Self {
        Self { is_opening: hello.version == OPENING_VERSION, ..Self::default() }
    }

    /// After its opening hello, the initiator refuses optional lines until it has heard `?marks`.
    pub fn needs_watermarks_first(&self) -> bool {
        self.is_opening
    }

    /// Gives a record the attributes that the initiator has put into other lines. It says an empty
    /// `seen` for `?ephemeral`, and then `keeps` for `?expired`. Its `keeps 0` means nothing to us.
    pub fn translate(&mut self, message: Message) -> Message {
        let flag = self.flag.take();

        match message {
            Message::Starting => self.is_starting = true,
            Message::Seen(ref seen) if seen.is_empty() && self.is_opening => {
                self.flag = Some(EphemeralFlag::Plain);
            }
            Message::Keeps(ms) if flag.is_some() && ms < Timestamp::END_OF_TIME.unix_ms() => {
                self.flag = Some(EphemeralFlag::WithExpiry(Timestamp::from_unix_ms(ms)));
            }
            Message::Record(record) => return Message::Record(self.translate_record(record, flag)),
            _ => {}
        }
        message
    }

    fn translate_record(&mut self, record: Entry, flag: Option<EphemeralFlag>) -> Entry {
        self.has_sent_expired |= matches!(record.state(), EntryState::Expired { .. });

        match flag {
            None => record,
            Some(EphemeralFlag::WithExpiry(expiry)) if record.is_tombstone() => {
                record.to_tombstone_from(expiry).with_ephemeral(true)
            }
            Some(_) => record.with_ephemeral(true),
        }
    }

    /// Adapts the optional lines of our last turn. `is_link` says whether an earlier exchange on
    /// the connection has agreed on push.
    pub fn adapt_last_turn(&self, lines: &mut Vec<Extension>, status: MapStatus, is_link: bool) {
        if self.is_opening {
            // The initiator refuses any other line here.
            lines.retain(|line| match line {
                Extension::Map(_) => self.is_starting,
                other => matches!(other, Extension::Keeps { .. }),
            });
            return;
        }

        // Without this answer, the initiator would purge the tombstones of expired values early.
        if self.has_sent_expired {
            lines.push(Extension::Unknown("?legacy 0".into()));
        }

        // If a connection brings no `?map`, the initiator's `replicas=ready` skips silent pods.
        if !is_link && !lines.contains(&Extension::Map(status)) {
            lines.push(Extension::Map(status));
        }
    }
}
