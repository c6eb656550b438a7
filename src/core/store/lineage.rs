//! Which map a store is a copy of. A map that has begun empty after the loss of all pods lacks keys
//! that nobody has deleted. Its [`Lineage`] lets a client tell it from the map that it knew before.
//!
//! Each process begins a lineage of its own. It gives that up for the lineage of the map which it
//! fetches from a peer or restores from its files. Where two maps merge, as when a partition heals,
//! the earlier lineage stays. So a group agrees on one lineage, and keeps it through rollouts.

use super::time::{Timestamp, WallTime};
use super::version::parse_hex;
use std::fmt;

/// Machines without a battery for their clock may start at the same wall time twice. So a lineage
/// ends with this many bits of the random process id.
const RANDOM_BITS: u32 = 6;

const HEX_DIGITS: usize = 12;

/// Identifies a map by the start of its first process. Clocks may be wrong, so only equality tells
/// whether two lineages are of one map.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Lineage(u64);

impl Lineage {
    /// Of a map whose files or pods name no lineage. It precedes all others.
    pub const UNNAMED: Self = Self(0);

    fn beginning_at(wall: WallTime, node: u32) -> Self {
        let unix_ms = wall.unix_ms().clamp(1, Timestamp::LAST_VALID.unix_ms());
        let random = u64::from(node) % (1 << RANDOM_BITS);
        Self((unix_ms << RANDOM_BITS) | random)
    }

    /// When the map began, by the clock of its first process. An unnamed map counts as very old.
    pub fn began_at(self) -> Timestamp {
        Timestamp::from_unix_ms(self.0 >> RANDOM_BITS)
    }

    /// Accepts what [`fmt::Display`] writes.
    pub fn parse(text: &str) -> Option<Self> {
        parse_hex(text, HEX_DIGITS).map(Self)
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0HEX_DIGITS$x}", self.0)
    }
}

/// The lineage of one store, and the rules by which it changes.
#[derive(Default)]
pub struct StoreLineage {
    /// `None` until the store is told the time.
    current: Option<Lineage>,
    is_restored: bool,
}

impl StoreLineage {
    pub fn current(&self) -> Option<Lineage> {
        self.current
    }

    pub(super) fn begin_once(&mut self, wall: WallTime, node: u32) {
        self.current.get_or_insert_with(|| Lineage::beginning_at(wall, node));
    }

    pub(crate) fn restore(&mut self, saved: Lineage) {
        *self = Self { current: Some(saved), is_restored: true };
    }

    /// The store has got all entries of a peer with this lineage.
    pub(crate) fn merge(&mut self, theirs: Lineage) {
        self.current = self.current.map(|ours| ours.min(theirs));
    }

    /// The store lacked the map, and has got it from a peer with this lineage. Only a restored
    /// store brings a map of its own along, so a new pod with a slow clock renames nothing.
    pub(crate) fn join(&mut self, theirs: Lineage) {
        if self.is_restored {
            self.merge(theirs);
        } else {
            self.current = self.current.and(Some(theirs));
        }
    }
}
