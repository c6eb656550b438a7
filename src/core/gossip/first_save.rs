//! The save that a new pod makes before it says that it is ready.

use std::ops::Range;

/// How long readiness waits for the map to be on disk.
const SAVE_WAIT_MS: u64 = 2_000;

/// The startup probe of older manifests gives up at an uptime of 30 s. During its last attempts,
/// readiness does not wait for the disk.
const LAST_PROBES_MS: Range<u64> = 28_000..30_000;

/// Whether the map must be saved before the pod says that it is ready. Once the pod is ready, a
/// roll-out deletes the old pod and the old pod's volume.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FirstSave {
    /// The save is done, or is not this process's job.
    NotNeeded,
    /// The save is due as soon as the node becomes ready.
    OnceReady,
    /// The save is due, and readiness waits for it until this uptime.
    AwaitedUntil(u64),
}

impl FirstSave {
    pub fn note_ready(&mut self, uptime_ms: u64) {
        if *self == Self::OnceReady {
            *self = Self::AwaitedUntil(save_deadline_ms(uptime_ms));
        }
    }

    pub fn is_due(self) -> bool {
        matches!(self, Self::AwaitedUntil(_))
    }

    pub fn delays_readiness(self, uptime_ms: u64) -> bool {
        matches!(self, Self::AwaitedUntil(until_ms) if uptime_ms < until_ms)
    }
}

/// Until when readiness waits for a save that begins at this uptime. The wait never reaches into
/// [`LAST_PROBES_MS`], so a save that begins within that range is not waited for at all.
fn save_deadline_ms(uptime_ms: u64) -> u64 {
    let deadline_ms = uptime_ms + SAVE_WAIT_MS;
    if uptime_ms < LAST_PROBES_MS.end { deadline_ms.min(LAST_PROBES_MS.start) } else { deadline_ms }
}
