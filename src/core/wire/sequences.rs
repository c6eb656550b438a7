//! Lines whose meaning depends on the lines around them:
//!
//! | lines | meaning |
//! |---|---|
//! | an empty `seen`, then `seen` | the items of that line come with expiry watermarks |
//! | two `cut` lines | the isolated sender asks how far we have seen all processes, not only one |
//! | two `at` lines | the first is a receipt |
//! | `keeps` and `at` lines, then `done` | the responder's [`Closing`] |

use super::extension::Extension;
use super::message::Message;
use crate::core::store::VectorItem;

/// The tombstone TTL of a peer that sends no `keeps` line.
pub const USUAL_TOMBSTONE_TTL_MS: u64 = 24 * 3_600_000;

/// Puts the peer's lines in one exchange together.
#[derive(Default)]
pub struct SequenceReader {
    follows_empty_seen: bool,
    cuts_heard: u8,

    // The lines that precede the responder's `done`.
    tombstone_ttl_ms: Option<u64>,
    last_at: Option<u64>,
    earlier_at: Option<u64>,
}

/// What a message of the peer's means.
pub enum Heard {
    /// A line of the peer's version vector.
    Seen(Vec<VectorItem>),
    /// An isolated peer asks how far we have seen all processes.
    RequestForWholeVector,
    /// The responder has ended the exchange.
    Done(Closing),
    /// A message that means what it says.
    Plain(Message),
    /// Nothing yet, or nothing that this node knows.
    Nothing,
}

/// What a responder says when it ends an exchange: `done`, and the lines that lead up to it.
pub struct Closing {
    pub node: u32,
    /// The responder's wall clock minus the clock in the hello.
    pub ahead_ms: i64,
    /// How many of the initiator's records were new to the responder.
    pub taken: u64,
    /// The revision of the responder's store at the hello.
    pub revision_at_hello: Option<u64>,
    /// Its revision at the end, which the initiator keeps as a receipt for its own entries. It
    /// comes only together with `revision_at_hello`.
    pub final_revision: Option<u64>,
    pub tombstone_ttl_ms: u64,
}

impl SequenceReader {
    /// Takes the peer's next message after the hello.
    pub fn hear(&mut self, message: Message) -> Heard {
        let has_watermarks = std::mem::take(&mut self.follows_empty_seen);

        match message {
            Message::Seen(seen) if seen.is_empty() => self.follows_empty_seen = true,
            Message::Seen(seen) => {
                let items = seen.into_iter().map(|item| VectorItem::new(item, has_watermarks));
                return Heard::Seen(items.collect());
            }
            Message::Isolated(node) => return self.hear_cut(node),

            Message::Keeps(ms) => self.tombstone_ttl_ms = Some(ms),
            Message::At(revision) => self.earlier_at = self.last_at.replace(revision),
            Message::Done { node, ahead_ms, taken } => {
                return Heard::Done(self.closing(node, ahead_ms, taken));
            }

            Message::Extension(Extension::Unknown(_)) => {}
            other => return Heard::Plain(other),
        }
        Heard::Nothing
    }

    fn hear_cut(&mut self, node: u32) -> Heard {
        self.cuts_heard = self.cuts_heard.saturating_add(1);

        match self.cuts_heard {
            1 => Heard::Plain(Message::Isolated(node)),
            2 => Heard::RequestForWholeVector,
            _ => Heard::Nothing,
        }
    }

    fn closing(&self, node: u32, ahead_ms: i64, taken: u64) -> Closing {
        Closing {
            node,
            ahead_ms,
            taken,
            revision_at_hello: self.last_at,
            final_revision: self.earlier_at,
            tombstone_ttl_ms: self.tombstone_ttl_ms.unwrap_or(USUAL_TOMBSTONE_TTL_MS),
        }
    }
}

impl Closing {
    /// Appends the responder's last lines.
    pub fn write(&self, out: &mut Vec<u8>) {
        let Self { node, ahead_ms, taken, tombstone_ttl_ms, .. } = *self;

        if tombstone_ttl_ms != USUAL_TOMBSTONE_TTL_MS {
            Message::Keeps(tombstone_ttl_ms).write(out);
        }
        if let Some(revision_at_hello) = self.revision_at_hello {
            if let Some(final_revision) = self.final_revision {
                Message::At(final_revision).write(out);
            }
            Message::At(revision_at_hello).write(out);
        }
        Message::Done { node, ahead_ms, taken }.write(out);
    }
}
