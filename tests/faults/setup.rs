//! The configurations in which scenarios run their nodes.

use std::time::Duration;

/// `TOMBSTONE_TTL` in [`Setup::ShortTombstones`].
const SHORT_TOMBSTONE_TTL: Duration = Duration::from_secs(6);

/// `TOMBSTONE_TTL` in [`Setup::Absences`], where every scenario outlasts it. Half of it still is
/// two sync intervals.
pub const ABSENCES_TOMBSTONE_TTL: Duration = Duration::from_secs(4);

/// `MAX_STORE_BYTES` in [`Setup::SmallMap`]. The clients' own keys take up to a third of it.
pub const SMALL_MAP_BYTES: u64 = 1024 * 1024;

/// `DNS_CACHE_TIME` in [`Setup::CachedDns`]: longer than a rollout plus `READY_TIMEOUT`.
pub const DNS_CACHE_TIME: Duration = Duration::from_secs(18);

/// Nodes keep running from one scenario to the next if both have the same setup.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Setup {
    /// The usual settings.
    Usual,
    /// The usual cluster, started anew: without the keys of earlier scenarios, and without the
    /// small packets that an earlier stall makes nodes use. No later scenario inherits its nodes.
    Fresh,
    /// Tombstones are kept for [`SHORT_TOMBSTONE_TTL`] only.
    ShortTombstones,
    /// The scenario will make clocks differ. Versions then stay ahead of time for as long as any
    /// process lives, so that the order of requests no longer tells which write wins.
    Clocks,
    /// Nodes take encrypted calls only, at all of their addresses.
    Encrypted,
    /// DNS lists the first node under one name, and the rest under another.
    TwoNames,
    /// Nodes are told that DNS caches answers for [`DNS_CACHE_TIME`].
    CachedDns,
    /// Nodes write a snapshot every second.
    Snapshots,
    /// All nodes have the same `SNAPSHOT_FILE`.
    SharedVolume,
    /// One new pod, to which the scenario adds others. They have volumes, and keep tombstones for
    /// [`ABSENCES_TOMBSTONE_TTL`].
    Absences,
    /// The same with a map of [`SMALL_MAP_BYTES`].
    SmallMap,
}

impl Setup {
    /// Whether a scenario begins with one new pod, and takes pods away.
    pub fn has_absences(self) -> bool {
        matches!(self, Self::Absences | Self::SmallMap)
    }

    /// `TOMBSTONE_TTL`, if tombstones are purged while a fault lasts.
    pub fn tombstone_ttl(self) -> Option<Duration> {
        match self {
            Self::ShortTombstones => Some(SHORT_TOMBSTONE_TTL),
            Self::Absences | Self::SmallMap => Some(ABSENCES_TOMBSTONE_TTL),
            _ => None,
        }
    }

    pub fn has_snapshots(self) -> bool {
        matches!(self, Self::Snapshots | Self::SharedVolume) || self.has_absences()
    }

    /// When a write is on disk at the latest: after the time promised, and 2 s more for the disk.
    pub fn saved_after(self) -> Option<Duration> {
        let promised_s = if self == Self::SharedVolume { 5 } else { 1 };
        self.has_snapshots().then(|| Duration::from_secs(promised_s + 2))
    }
}
