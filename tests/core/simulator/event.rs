//! The events of a simulation, in the order in which they happen.

use super::addresses::to_number;
use super::links::Parcel;
use super::session::Side;
use super::turns::Answered;
use std::cmp::Ordering;
use std::hash::Hasher;

/// Everything that can happen.
#[derive(Debug)]
pub(super) enum Event {
    /// A node's gossip thread wakes up, unless it has begun a later wait than this one.
    Wake { node: usize, wait: u64 },
    /// A node looks up its peers.
    LookUp { node: usize, incarnation: u32 },
    /// DNS begins to list an address.
    List { node: usize },
    /// DNS no longer lists an address.
    Unlist { node: usize },
    /// The connection of the session with this id is established.
    Connected { id: u64 },
    /// A [turn](super::turns) arrives, or the part of it that was not lost.
    Arrive { id: u64, to: Side, bytes: Vec<u8>, is_reset: bool },
    /// One side of an exchange notices that it has failed.
    Broken { id: u64, side: Side },
    /// A responder records an exchange that has ended.
    Record(Box<Answered>),
    /// A batch of pushes arrives.
    Push(Box<Parcel>),
    /// Something comes back on a link on which a node has sent pushes.
    Answer { node: usize, link: u64, answer: LinkAnswer },
    /// A node restarts with an empty store.
    Start { node: usize },
    /// A draining node checks whether it may exit, which the daemon does all the time.
    PollDrain { node: usize, incarnation: u32 },
    /// An application writes.
    Write,
    /// The client of a feed takes the next step.
    Follow { follower: usize },
    /// The next fault of the [chaos](super::chaos).
    Fault,
    /// The next event of the [trouble](super::trouble).
    Trouble,
    /// All partitions end, and look-ups succeed again.
    Heal,
}

impl Event {
    /// Adds the event to the hash of a run: its bytes, a number for its kind, and two details.
    pub fn trace(&self, trace: &mut impl Hasher) {
        match self {
            Self::Arrive { bytes, .. } => trace.write(bytes),
            Self::Push(parcel) => trace.write(&parcel.bytes),
            _ => {}
        }

        let (kind, details) = match *self {
            Self::Wake { node, wait } => (0, [node as u64, wait]),
            Self::LookUp { node, incarnation } => (1, [node as u64, incarnation.into()]),
            Self::List { node } => (2, [node as u64, 0]),
            Self::Unlist { node } => (3, [node as u64, 0]),
            Self::Connected { id } => (4, [id, 0]),
            Self::Arrive { id, to, is_reset, .. } => {
                let reset_bit = if is_reset { 0b10 } else { 0 };
                (5, [id, to as u64 | reset_bit])
            }
            Self::Broken { id, side } => (6, [id, side as u64]),
            Self::Start { node } => (7, [node as u64, 0]),
            Self::Write => (8, [0, 0]),
            Self::Fault => (9, [0, 0]),
            Self::PollDrain { node, incarnation } => (10, [node as u64, incarnation.into()]),
            Self::Record(ref answered) => {
                (11, [answered.node as u64, to_number(answered.caller).into()])
            }
            Self::Trouble => (12, [0, 0]),
            Self::Heal => (13, [0, 0]),
            Self::Follow { follower } => (14, [follower as u64, 0]),
            Self::Push(ref parcel) => (15, [parcel.link, parcel.to as u64]),
            Self::Answer { link, answer: LinkAnswer::Ack { index }, .. } => (16, [link, index]),
            Self::Answer { link, answer: LinkAnswer::Reset, .. } => (16, [link, 0]),
        };
        trace.write_u8(kind);
        for detail in details {
            trace.write_u64(detail);
        }
    }
}

/// An event and its place in the order: by time, then by when it was scheduled.
pub(super) struct Scheduled {
    pub(super) at_us: u64,
    pub(super) sequence: u64,
    pub(super) event: Event,
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> Ordering {
        // The heap returns the greatest first.
        (other.at_us, other.sequence).cmp(&(self.at_us, self.sequence))
    }
}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Scheduled {}

/// What comes back to the sender of pushes.
#[derive(Clone, Copy, Debug)]
pub(super) enum LinkAnswer {
    /// The receiver has read the pushes up to this index in the sender's list of recent updates.
    Ack { index: u64 },
    /// The link has ended.
    Reset,
}
