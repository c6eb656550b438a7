//! The results of exchanges in which nothing could move for lack of room.
//!
//! The digest of a full store never equals its peers', so each exchange would compare the stores
//! anew, and find the same. A responder that remembers a *stalemate* repeats its result instead,
//! until one of the two stores changes.

use super::quota::Size;

/// Enough for the few different states that the stores of an idle group have.
const MAX_STALEMATES: usize = 8;

const UNFINISHED_COUNTS_FOR_MS: u64 = 600_000;

/// All that the result of an exchange between two stores depends on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct StalemateKey {
    pub own_root: u64,
    pub own_size: Size,
    pub peer_root: u64,
    /// The free bytes that each side has stated, if it is full.
    pub own_room: Option<u64>,
    pub peer_room: Option<u64>,
}

#[derive(Clone, Copy)]
pub struct Stalemate {
    pub key: StalemateKey,
    pub we_lack: bool,
    pub peer_lacks: bool,
    /// Set if more than room was lacking, as when the stores differ in more than an exchange can
    /// compare. The cause may pass, so the result counts only for a while after this uptime.
    pub unfinished_at_ms: Option<u64>,
}

#[derive(Default)]
pub struct Stalemates {
    latest_last: Vec<Stalemate>,
}

impl Stalemates {
    pub fn find(&self, key: StalemateKey, uptime_ms: u64) -> Option<Stalemate> {
        let known = self.latest_last.iter().find(|known| known.key == key)?;
        let is_over = |at_ms| uptime_ms >= at_ms + UNFINISHED_COUNTS_FOR_MS;
        Some(*known).filter(|known| !known.unfinished_at_ms.is_some_and(is_over))
    }

    pub fn record(&mut self, stalemate: Stalemate) {
        self.latest_last.retain(|known| known.key != stalemate.key);
        if self.latest_last.len() == MAX_STALEMATES {
            self.latest_last.remove(0);
        }
        self.latest_last.push(stalemate);
    }
}
