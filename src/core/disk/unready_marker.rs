//! The marker file `.unready` says that the snapshot beside it may not hold the whole map.
//!
//! An empty marker says that the pod which saved the snapshot was never ready. A line `doubted MS`
//! says that the pod was degraded, and that this state expires at the Unix millisecond MS. Such a
//! snapshot is restored like any other, but is no evidence that the node has the map.
//!
//! The marker is a separate file because the snapshot's format has no line for it.
//! A stale marker only makes a pod wait longer, or stay degraded for longer.

use super::contents::read_line;
use super::volume::Volume;
use crate::core::gossip::{Lifecycle, Loaded};
use crate::core::store::WallTime;
use crate::core::wire::MapStatus;
use std::io::{self, BufReader, Write};

const UNREADY_MARKER: &str = ".unready";

/// Pods that share the volume each append a line. Only so many are read.
const MAX_LINES: usize = 64;

/// Whether a snapshot of the node's store would count as the whole map.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotStatus {
    Unready,
    /// The node is degraded, at most until this time.
    Degraded {
        until: WallTime,
    },
    /// The node is ready, and knows of no other copy of the map. It may yet turn out to be
    /// degraded.
    Unproven,
    Map,
}

impl SnapshotStatus {
    pub fn of(lifecycle: &Lifecycle, uptime_ms: u64, wall: WallTime) -> Self {
        match lifecycle.map_status(uptime_ms) {
            MapStatus::Degraded { left_ms } => Self::Degraded { until: wall + left_ms },
            MapStatus::Whole => Self::Map,
            _ if lifecycle.is_ready() => Self::Unproven,
            _ => Self::Unready,
        }
    }
}

/// What this process knows of the marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum UnreadyMarker {
    /// There is no marker, and the files are not known to hold the map.
    #[default]
    Absent,
    Unready,
    Degraded,
    /// The files count as the map: the marker is from a degraded state that has expired.
    Outdated,
    /// The files hold the map. Later saves only add to it.
    Needless,
}

impl UnreadyMarker {
    /// Looks for the marker at the start, and says whether the restored files count as the whole
    /// map.
    pub fn find(volume: &mut dyn Volume, has_restored: bool, wall: WallTime) -> (Self, Loaded) {
        let has_marker = volume.identify(UNREADY_MARKER).is_some();
        if !has_restored {
            return (if has_marker { Self::Unready } else { Self::Absent }, Loaded::Nothing);
        }
        if !has_marker {
            return (Self::Needless, Loaded::Snapshot);
        }

        match read_degraded_until(volume).map(|until| until.ms_since(wall)) {
            None => (Self::Unready, Loaded::UnreadySnapshot),
            Some(0) => (Self::Outdated, Loaded::Snapshot),
            Some(left_ms) => (Self::Degraded, Loaded::DegradedSnapshot { left_ms }),
        }
    }

    /// Writes the marker if `status` needs one. Call this before a save. If the volume fails, the
    /// save reports the failure, and the next call tries again.
    pub fn before_save(&mut self, volume: &mut dyn Volume, status: SnapshotStatus) {
        let (next, text) = match (*self, status) {
            (Self::Absent, SnapshotStatus::Unready) => (Self::Unready, String::new()),
            (Self::Absent | Self::Unready, SnapshotStatus::Degraded { until }) => {
                (Self::Degraded, format!("doubted {}\n", until.unix_ms()))
            }
            _ => return,
        };

        if append(volume, &text).is_ok() {
            *self = next;
        }
    }

    /// Removes the marker if it is no longer needed. Call this after a save has succeeded, with the
    /// `status` from before that save.
    pub fn after_save(&mut self, volume: &mut dyn Volume, status: SnapshotStatus) {
        let next = match (*self, status) {
            (_, SnapshotStatus::Map) | (Self::Outdated | Self::Needless, _) => Self::Needless,
            (_, SnapshotStatus::Unproven) => Self::Absent,
            (_, SnapshotStatus::Unready | SnapshotStatus::Degraded { .. }) => return,
        };

        if !matches!(self, Self::Absent | Self::Needless) {
            let _ = volume.remove(UNREADY_MARKER).and_then(|()| volume.sync_folder());
        }
        *self = next;
    }
}

fn append(volume: &mut dyn Volume, text: &str) -> io::Result<()> {
    let mut file = volume.create(UNREADY_MARKER).or_else(|_| volume.append(UNREADY_MARKER))?;
    file.write_all(text.as_bytes())?;
    file.sync()?;
    volume.sync_folder()
}

/// The latest time in the marker's `doubted` lines: when the degraded state expires.
fn read_degraded_until(volume: &mut dyn Volume) -> Option<WallTime> {
    let (file, _) = volume.open(UNREADY_MARKER, 0).ok()?;
    let mut file = BufReader::new(file);

    let lines = (0..MAX_LINES).map_while(|_| read_line(&mut file).ok());
    let unix_ms = lines.filter_map(|line| line.strip_prefix("doubted ")?.parse().ok()).max()?;
    Some(WallTime::from_unix_ms(unix_ms))
}
