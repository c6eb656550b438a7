//! Backward compatibility and version negotiation: how an exchange works with protocol version 1
//! and with older releases.
//!
//! Every connection starts in version 1, in which a node refuses any line that it does not know. So
//! some information that was added later is encoded in line sequences that older releases accept,
//! but never send:
//!
//! | lines | meaning |
//! |---|---|
//! | `keeps` with a TTL that the initiator already assumes | the responder speaks version 2 |
//! | an empty `seen` | the next record is ephemeral |
//! | an empty `seen`, then `keeps` | the next record deletes an ephemeral value with this expiry |
//! | an empty `seen`, then `seen` | the items of that line come with expiry watermarks |
//! | two `at` lines | the first is a receipt; older releases heed only the last |
//! | two `cut` lines | the isolated sender asks how far we have seen all processes, not only one |
//! | two `starting` lines | the initiator skips optional lines, which need not wait for version 2 |
//! | `keeps 0` from the initiator | the initiator reads `?marks` at once, and sends no expiry as a bare `del` |
//!
//! A [`Dialect`] translates between these forms and what they mean, in both directions.

use super::extension::Extension;
use super::message::{Hello, Message};
use super::write::{write_record, write_without_attributes};
use crate::core::store::{Entry, EntryState, Timestamp, VectorItem};

/// The tombstone TTL of a peer that sends no `keeps` line.
pub const USUAL_TOMBSTONE_TTL_MS: u64 = 24 * 3_600_000;

/// The first protocol version that has [extensions](Extension).
const VERSION_WITH_EXTENSIONS: u64 = 2;

/// Version 1 sends the same `del` for a deletion and for an expiry. A `del` whose version is at
/// most this old counts as a deletion, since a value can hardly have been written and expired in
/// that time.
const FRESH_DELETION_MS: u64 = 1_000;

/// The number in the `keeps` line by which an initiator says that it keeps expiry watermarks. No
/// tombstone TTL is so short.
const SIGN_OF_WATERMARKS: u64 = 0;

/// How one side of one exchange reads and writes its lines.
#[derive(Default)]
pub struct Dialect {
    /// The latest protocol version that this node speaks.
    own_version: u64,
    /// The protocol version of the hello.
    version: u64,
    /// The protocol version of the next exchange on this connection.
    next_version: u64,
    /// The initiator's clock at the hello.
    began_at: Timestamp,
    /// Whether this side, as the responder, has announced version 2 ahead of its records.
    has_announced_early: bool,
    /// Whether the peer has shown that it keeps expiry watermarks. Such a peer reads `?marks` and
    /// the attributes of records even in version 1, and sends those attributes.
    peer_keeps_watermarks: bool,

    /// What the lines directly before have said about the next record. An empty `seen` line may
    /// also precede a `seen` line, and then says that its items come with watermarks.
    ephemeral_flag: Option<EphemeralFlag>,
    /// Whether the peer has sent a record with `?expired`. A responder answers that with `?legacy`.
    has_heard_expired: bool,
    cuts_heard: u8,
    /// How often the initiator has said `starting`.
    initiator_startings: u8,

    // The lines that precede the responder's `done`.
    tombstone_ttl_ms: Option<u64>,
    legacy_until: Option<Timestamp>,
    last_at: Option<u64>,
    earlier_at: Option<u64>,
}

/// What a message of the peer's means.
pub enum Heard {
    /// A record with all its attributes.
    Record(Entry),
    /// A line of the peer's version vector.
    Seen(Vec<VectorItem>),
    /// The initiator keeps expiry watermarks.
    SignOfWatermarks,
    /// An isolated peer asks how far we have seen all processes.
    RequestForWholeVector,
    /// The responder has ended the exchange.
    Done(Closing),
    /// A message that means what it says.
    Plain(Message),
    /// Nothing yet, or nothing that this node knows.
    Nothing,
    /// A line that the protocol version of this exchange does not have.
    Invalid,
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
    /// Until when the responder purges tombstones as release 0.1.0 does; `None` if that cannot be
    /// told yet. It is meaningful only if the initiator has sent the tombstone of an expired value.
    pub legacy_until: Option<Timestamp>,
}

#[derive(Clone, Copy)]
enum EphemeralFlag {
    Plain,
    /// The record deletes a value that would have expired at this time.
    WithExpiry(Timestamp),
}

impl Dialect {
    /// The dialect of the exchange that `hello` opens, for a node that speaks up to `own_version`.
    pub fn new(hello: &Hello, own_version: u64) -> Self {
        Self {
            own_version,
            version: hello.version,
            next_version: hello.version,
            began_at: hello.clock.uncorrected(),
            ..Self::default()
        }
    }

    /// The protocol version for the next hello on this connection.
    pub fn next_version(&self) -> u64 {
        self.next_version
    }

    /// Whether the responder has only just announced a later version, so that optional lines have
    /// to wait for the next exchange.
    pub fn is_upgrading(&self) -> bool {
        self.next_version > self.version
    }

    /// Whether this exchange can carry optional lines. The first on a connection cannot.
    pub fn has_extensions(&self) -> bool {
        self.version >= VERSION_WITH_EXTENSIONS
    }

    /// Whether this exchange can carry `?map`. A new pod needs that line in its very first
    /// exchange, and a connection may never get a second one.
    fn carries_map_status(&self) -> bool {
        self.has_extensions() || self.initiator_startings > 1
    }

    /// Whether [`Dialect::write_record`] would leave out the time of an expiry. Without that time,
    /// the peer could not raise its watermarks when it purges the tombstone.
    pub fn would_hide_expiry(&self, entry: &Entry) -> bool {
        let is_expiry = entry.tombstone_start().is_some() && !entry.is_early_tombstone();
        is_expiry && !self.carries_attributes()
    }

    fn carries_attributes(&self) -> bool {
        self.has_extensions() || self.has_announced_early || self.peer_keeps_watermarks
    }

    /// Appends the initiator's `starting`, in a form that lets the responder answer with `?map`.
    pub fn write_initiator_starting(&mut self, out: &mut Vec<u8>) {
        self.initiator_startings = if self.has_extensions() { 1 } else { 2 };
        for _ in 0..self.initiator_startings {
            Message::Starting.write(out);
        }
    }

    /// Answers a `starting` line that the responder has heard. After the second one, the responder
    /// announces version 2 at once, and its records have their attributes. So a new pod can tell
    /// deletions from expiries in the map that it copies.
    pub fn answer_initiator_starting(&mut self, out: &mut Vec<u8>, tombstone_ttl_ms: u64) {
        self.initiator_startings = self.initiator_startings.saturating_add(1);

        if self.initiator_startings > 1 && self.has_version_to_announce() {
            self.write_ttl_and_version(out, tombstone_ttl_ms);
            self.has_announced_early = true;
        }
    }

    /// Appends the initiator's sign that it keeps expiry watermarks. The evidence of a connection's
    /// first exchange needs the watermarks too, and a connection may never get a second exchange.
    pub fn write_sign_of_watermarks(&self, out: &mut Vec<u8>) {
        if !self.has_extensions() {
            Message::Keeps(SIGN_OF_WATERMARKS).write(out);
        }
    }

    /// Accepts [`Heard::SignOfWatermarks`], as the responder. The answer is a `?marks` line, which
    /// also announces version 2.
    pub fn accept_sign_of_watermarks(&mut self) {
        self.peer_keeps_watermarks = self.own_version >= VERSION_WITH_EXTENSIONS;
        self.has_announced_early |= self.peer_keeps_watermarks;
    }

    fn has_version_to_announce(&self) -> bool {
        self.next_version < self.own_version && !self.has_announced_early
    }

    /// Takes the peer's next message after the hello.
    pub fn hear(&mut self, message: Message) -> Heard {
        let flag = self.ephemeral_flag.take();

        match message {
            Message::Record(record) => return Heard::Record(self.hear_record(record, flag)),
            Message::Done { node, ahead_ms, taken } => {
                return Heard::Done(self.closing(node, ahead_ms, taken));
            }
            Message::Isolated(node) => return self.hear_cut(node),

            Message::Seen(seen) if seen.is_empty() => {
                self.ephemeral_flag = Some(EphemeralFlag::Plain);
            }
            Message::Seen(seen) => {
                let items = seen.into_iter().map(|item| VectorItem::new(item, flag.is_some()));
                return Heard::Seen(items.collect());
            }
            Message::Keeps(SIGN_OF_WATERMARKS) if flag.is_none() => return Heard::SignOfWatermarks,
            Message::Keeps(ms) => self.hear_keeps(ms, flag),
            Message::At(revision) => self.earlier_at = self.last_at.replace(revision),

            map_status @ Message::Extension(Extension::Map(_)) if self.carries_map_status() => {
                return Heard::Plain(map_status);
            }
            watermarks @ Message::Extension(Extension::Watermarks(_)) => {
                self.peer_keeps_watermarks = true;
                self.next_version = VERSION_WITH_EXTENSIONS;
                return Heard::Plain(watermarks);
            }
            Message::Extension(line)
                if self.peer_keeps_watermarks && line.may_follow_watermarks() =>
            {
                return Heard::Plain(Message::Extension(line));
            }
            // A later release may say more as soon as it has announced its version.
            Message::Extension(Extension::Unknown(_)) if self.is_upgrading() => {}
            Message::Extension(_) if !self.has_extensions() => return Heard::Invalid,
            Message::Extension(Extension::Unknown(_)) => {}
            Message::Extension(Extension::Legacy(until)) => self.legacy_until = Some(until),

            other => return Heard::Plain(other),
        }
        Heard::Nothing
    }

    fn hear_record(&mut self, record: Entry, flag: Option<EphemeralFlag>) -> Entry {
        let record = match flag {
            None if self.may_be_expiry(&record) => {
                record.to_tombstone_from(record.version.timestamp())
            }
            None => record,
            Some(EphemeralFlag::WithExpiry(expiry)) if record.is_tombstone() => {
                record.to_tombstone_from(expiry).with_ephemeral(true)
            }
            Some(_) => record.with_ephemeral(true),
        };

        if matches!(record.state(), EntryState::Expired { .. }) {
            self.has_heard_expired = true;
        }
        record
    }

    /// Whether the record is a bare `del` that may stand for an expiry. It is then kept for as long
    /// as a deletion, but not reported as one.
    fn may_be_expiry(&self, record: &Entry) -> bool {
        let peer_sends_attributes =
            self.has_extensions() || self.is_upgrading() || self.peer_keeps_watermarks;
        let is_fresh = record.version.timestamp().ms_apart_from(self.began_at) <= FRESH_DELETION_MS;
        record.state() == EntryState::Deleted && !peer_sends_attributes && !is_fresh
    }

    fn hear_cut(&mut self, node: u32) -> Heard {
        self.cuts_heard = self.cuts_heard.saturating_add(1);

        match self.cuts_heard {
            1 => Heard::Plain(Message::Isolated(node)),
            2 => Heard::RequestForWholeVector,
            _ => Heard::Nothing,
        }
    }

    fn hear_keeps(&mut self, ms: u64, flag: Option<EphemeralFlag>) {
        let expiry = Timestamp::from_unix_ms(ms);
        if flag.is_some() && expiry < Timestamp::END_OF_TIME {
            self.ephemeral_flag = Some(EphemeralFlag::WithExpiry(expiry));
        } else if ms == self.assumed_tombstone_ttl_ms() {
            self.next_version = VERSION_WITH_EXTENSIONS;
        } else {
            self.tombstone_ttl_ms = Some(ms);
        }
    }

    fn assumed_tombstone_ttl_ms(&self) -> u64 {
        self.tombstone_ttl_ms.unwrap_or(USUAL_TOMBSTONE_TTL_MS)
    }

    fn closing(&self, node: u32, ahead_ms: i64, taken: u64) -> Closing {
        // A responder that has not said `?legacy` runs release 0.1.0, unless it could not say so.
        let legacy_until = self.legacy_until.unwrap_or(Timestamp::INFINITY);

        Closing {
            node,
            ahead_ms,
            taken,
            revision_at_hello: self.last_at,
            final_revision: self.earlier_at,
            tombstone_ttl_ms: self.assumed_tombstone_ttl_ms(),
            legacy_until: (!self.is_upgrading()).then_some(legacy_until),
        }
    }

    /// Appends a record, with those of its attributes that this exchange can carry.
    pub fn write_record(&self, out: &mut Vec<u8>, entry: &Entry) {
        if self.carries_attributes() {
            write_record(out, entry);
            return;
        }

        if entry.is_ephemeral() {
            Message::Seen(Vec::new()).write(out);

            // Older releases take this number for a TTL until the next `keeps` line, and keep an
            // ordinary tombstone.
            if let EntryState::EarlyTombstone { value_expiry: Some(expiry) } = entry.state() {
                Message::Keeps(expiry.unix_ms()).write(out);
            }
        }
        write_without_attributes(out, entry);
    }

    /// Appends the request for how far the peer has seen all processes. It goes before the sender's
    /// own `cut` line. Release 0.1.0 answers only for `most_needed`.
    pub fn write_request_for_whole_vector(out: &mut Vec<u8>, most_needed: u32) {
        Message::Isolated(most_needed).write(out);
    }

    /// Whether this exchange can carry the optional line by now.
    pub fn carries(&self, extension: &Extension) -> bool {
        match extension {
            Extension::Map(_) => self.carries_map_status(),
            _ => {
                self.has_extensions()
                    || (self.peer_keeps_watermarks && extension.may_follow_watermarks())
            }
        }
    }

    /// Appends those of the optional lines that this exchange can carry.
    pub fn write_extensions(&self, out: &mut Vec<u8>, extensions: Vec<Extension>) {
        for extension in extensions {
            if self.carries(&extension) {
                Message::Extension(extension).write(out);
            }
        }
    }

    /// Appends the responder's last lines, with these optional lines among them.
    pub fn write_closing(&self, out: &mut Vec<u8>, closing: &Closing, extensions: Vec<Extension>) {
        let Closing { node, ahead_ms, taken, tombstone_ttl_ms, .. } = *closing;

        self.write_ttl_and_version(out, tombstone_ttl_ms);

        if let Some(until) = closing.legacy_until.filter(|_| self.has_heard_expired) {
            self.write_extensions(out, vec![Extension::Legacy(until)]);
        }
        self.write_extensions(out, extensions);

        if let Some(revision_at_hello) = closing.revision_at_hello {
            if let Some(final_revision) = closing.final_revision {
                Message::At(final_revision).write(out);
            }
            Message::At(revision_at_hello).write(out);
        }
        Message::Done { node, ahead_ms, taken }.write(out);
    }

    fn write_ttl_and_version(&self, out: &mut Vec<u8>, tombstone_ttl_ms: u64) {
        if tombstone_ttl_ms != USUAL_TOMBSTONE_TTL_MS {
            Message::Keeps(tombstone_ttl_ms).write(out);
        }
        if self.has_version_to_announce() {
            Message::Keeps(tombstone_ttl_ms).write(out);
        }
    }
}
