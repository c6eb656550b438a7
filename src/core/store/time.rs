//! The kinds of time. The two that count from 1970 have a type each, so that neither can be passed
//! for the other or compared with it.
//!
//! | in the code           | what it is                            | what it decides             |
//! |-----------------------|---------------------------------------|-----------------------------|
//! | `wall: WallTime`      | one machine's clock                   | nothing by itself           |
//! | `now: Timestamp`      | the cluster time                      | what readers see as expired |
//! | `horizon: Timestamp`  | the cluster time, less while in doubt | what may be purged          |
//! | `version.timestamp()` | the writer's hybrid logical clock     | which write wins            |
//! | `…_ms: u64`           | the uptime of the process, or a span  | when a wait ends            |
//!
//! There are two ways from the wall clock to a timestamp. [`Store::cluster_time`] corrects the
//! clock by those of the peers, and decides what has expired. [`WallTime::uncorrected`] does not.
//!
//! [`Store::cluster_time`]: super::Store::cluster_time

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

/// The low bits of a version's time, which count fractions of a millisecond.
pub(super) const FRACTION_BITS: u32 = 16;

const NANOS_PER_MS: u64 = 1_000_000;

/// A time that all nodes share, in Unix milliseconds: the [cluster time](super::peer_clocks), the
/// date of a version, an expiry, a purge horizon or a watermark.
///
/// The wall clock has to be corrected before it is compared with an entry's expiry:
///
/// ```
/// # use gossip_sidecar::internals::core::store::{Entry, Store, WallTime};
/// fn is_readable(entry: &Entry, store: &Store, wall: WallTime) -> bool {
///     entry.has_value(store.cluster_time(wall))
/// }
/// ```
///
/// Forgetting that does not compile:
///
/// ```compile_fail,E0308
/// # use gossip_sidecar::internals::core::store::{Entry, Store, WallTime};
/// fn is_readable(entry: &Entry, store: &Store, wall: WallTime) -> bool {
///     entry.has_value(wall)
/// }
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Timestamp(u64);

impl Timestamp {
    /// The start of 1970, and the default. Nothing has expired yet, and nothing is due.
    pub const BEGINNING: Self = Self(0);

    /// Versions and expiries from this time on (May 2109) are refused. The limit is a constant so
    /// that all nodes refuse the same versions.
    pub const END_OF_TIME: Self = Self(1 << 42);

    /// The latest time that a version or an expiry can have.
    pub const LAST_VALID: Self = Self(Self::END_OF_TIME.0 - 1);

    /// A time that no clock reaches, and by which everything is due.
    pub const INFINITY: Self = Self(u64::MAX);

    /// For a number from the wire or from a file.
    pub const fn from_unix_ms(unix_ms: u64) -> Self {
        Self(unix_ms)
    }

    pub const fn unix_ms(self) -> u64 {
        self.0
    }

    /// The span since `earlier`, or 0 if that is not earlier.
    pub fn ms_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    pub fn ms_apart_from(self, other: Self) -> u64 {
        self.0.abs_diff(other.0)
    }

    pub fn saturating_add(self, span_ms: u64) -> Self {
        Self(self.0.saturating_add(span_ms))
    }

    pub fn saturating_sub(self, span_ms: u64) -> Self {
        Self(self.0.saturating_sub(span_ms))
    }

    pub(super) fn saturating_add_signed(self, span_ms: i64) -> Self {
        Self(self.0.saturating_add_signed(span_ms))
    }
}

/// The wire and the files have timestamps in hex.
impl fmt::LowerHex for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, f)
    }
}

/// A reading of a wall clock: ours, or the one in a peer's hello.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WallTime {
    unix_ms: u64,
    /// The rest, in steps of 2^-16 ms, which only versions use. Pods on one machine share a clock,
    /// so with this precision a write beats one that another pod acknowledged microseconds earlier.
    pub(super) fraction: u16,
}

impl WallTime {
    /// The beginning of a Unix millisecond.
    pub const fn from_unix_ms(unix_ms: u64) -> Self {
        Self { unix_ms, fraction: 0 }
    }

    pub fn from_unix_time(since_1970: Duration) -> Self {
        let nanos = u64::from(since_1970.subsec_nanos()) % NANOS_PER_MS;
        let fraction = (nanos << FRACTION_BITS) / NANOS_PER_MS;
        Self { unix_ms: since_1970.as_millis() as u64, fraction: fraction as u16 }
    }

    pub const fn unix_ms(self) -> u64 {
        self.unix_ms
    }

    /// This clock's own idea of the shared time. Writes are dated by it, so it is right for the age
    /// of a version. It is wrong for deciding what has expired, or what may be purged.
    pub const fn uncorrected(self) -> Timestamp {
        Timestamp(self.unix_ms)
    }

    /// The span since `earlier`, or 0 if the clock was set back beyond that.
    pub fn ms_since(self, earlier: Self) -> u64 {
        self.unix_ms.saturating_sub(earlier.unix_ms)
    }

    /// How far this reading is ahead of another: negative if it is behind.
    pub fn ms_ahead_of(self, other: Self) -> i64 {
        self.unix_ms.wrapping_sub(other.unix_ms) as i64
    }

    /// The reading as a peer accepts it: in whole milliseconds, and before the end of time.
    pub fn for_wire(self) -> Self {
        Self::from_unix_ms(self.unix_ms.min(Timestamp::LAST_VALID.0))
    }
}

/// Lets a span in milliseconds be added to a time, or subtracted from it.
macro_rules! shift_by_span {
    ($($time:ty: $operator:ident::$method:ident),*) => {$(
        impl $operator<u64> for $time {
            type Output = Self;

            fn $method(self, span_ms: u64) -> Self {
                Self::from_unix_ms(self.unix_ms().$method(span_ms))
            }
        }
    )*};
}

shift_by_span!(Timestamp: Add::add, Timestamp: Sub::sub, WallTime: Add::add, WallTime: Sub::sub);
