//! What an entry has to wait for before it expires or is purged.
//!
//! A value waits for its expiry, and a tombstone for the end of the tombstone TTL. The tombstone
//! of an [ephemeral](Entry::is_ephemeral) value waits only for seconds. The start of each wait
//! follows from the entry alone, so all nodes purge together and their digests stay equal.

use super::entry::{Entry, EntryState};

/// How long an ephemeral entry outlasts its expiry, to beat older writes that are still in transit.
pub const EPHEMERAL_GRACE_MS: u64 = 5_000;

/// One wait of an entry. It records the start and not the end, since the tombstone TTL can change.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Countdown {
    pub wait: Wait,
    pub start_ms: u64,
}

/// What ends a countdown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// The expiry of the entry's value, even if the value was deleted earlier. This countdown has
    /// no duration: `start_ms` is the expiry itself.
    ValueExpiry,
    /// The end of [`EPHEMERAL_GRACE_MS`].
    Grace,
    /// A confirmation of the tombstone by all listed peers, since one of them may hold an older
    /// write that lives longer. At the latest, the end of the tombstone TTL.
    Confirmation,
    /// The end of the tombstone TTL, counted from the entry's version.
    TtlFromWrite,
    /// The end of the tombstone TTL, counted from the value's expiry.
    TtlFromExpiry,
}

impl Wait {
    pub const ALL: [Self; 5] = [
        Self::ValueExpiry,
        Self::Grace,
        Self::Confirmation,
        Self::TtlFromWrite,
        Self::TtlFromExpiry,
    ];

    /// The waits that may end now. A node that is [out of touch](super::touch) keeps its deletions,
    /// since no peer may have received them.
    pub fn that_may_end(is_out_of_touch: bool) -> &'static [Self] {
        if is_out_of_touch { &[Self::ValueExpiry, Self::Grace] } else { &Self::ALL }
    }
}

/// The countdowns that must end, in this order, before a value becomes a tombstone or a tombstone
/// is purged.
pub fn countdowns(entry: &Entry) -> impl Iterator<Item = Countdown> + use<> {
    let written_ms = entry.version.ms();
    let countdown = |wait, start_ms| Some(Countdown { wait, start_ms });

    // An array that is padded with `None` needs no allocation.
    let up_to_three = match entry.state() {
        EntryState::Lasting => [None, None, None],
        EntryState::Expiring { expires_ms } => {
            [countdown(Wait::ValueExpiry, expires_ms), None, None]
        }
        EntryState::Deleted => [countdown(Wait::TtlFromWrite, written_ms), None, None],
        EntryState::Expired { since_ms } => [
            countdown(Wait::TtlFromWrite, written_ms),
            countdown(Wait::TtlFromExpiry, since_ms),
            None,
        ],
        EntryState::EphemeralTombstone { value_expiry_ms } => {
            [countdown(Wait::Grace, value_expiry_ms.unwrap_or(written_ms)), None, None]
        }
        EntryState::EarlyTombstone { value_expiry_ms } => {
            let expiry_ms = value_expiry_ms.unwrap_or(written_ms);
            [
                countdown(Wait::ValueExpiry, expiry_ms),
                countdown(Wait::Grace, expiry_ms),
                countdown(Wait::Confirmation, written_ms),
            ]
        }
    };
    up_to_three.into_iter().flatten()
}
