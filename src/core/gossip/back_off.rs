//! For how long the scheduler leaves a peer alone after a call that did not succeed.

/// The pause after a first failure. It doubles with each further failure.
const MIN_PAUSE_MS: u64 = 1_000;

/// The longest pause: by then the address may belong to a new pod.
const MAX_PAUSE_MS: u64 = 5_000;

/// Once the pause has grown to this, with the third failure, news no longer waits for the peer.
const GIVE_UP_AT_PAUSE_MS: u64 = 4 * MIN_PAUSE_MS;

/// An exponential back-off. The default is no pause.
#[derive(Default)]
pub(super) struct BackOff {
    until_ms: u64,
    /// The pause after the latest failure; 0 if there was none.
    pause_ms: u64,
}

impl BackOff {
    /// Begins the pause after a failure.
    pub fn escalate(&mut self, now_ms: u64) {
        self.pause_ms = (2 * self.pause_ms).clamp(MIN_PAUSE_MS, MAX_PAUSE_MS);
        self.until_ms = now_ms + self.pause_ms;
    }

    /// Sets the end of the current pause, without changing the length of later pauses.
    pub fn retry_at(&mut self, retry_ms: u64) {
        self.until_ms = retry_ms;
    }

    pub fn reset(&mut self) {
        *self = Self::default();
    }

    pub fn until_ms(&self) -> u64 {
        self.until_ms
    }

    /// Whether a call has failed, and nothing has been heard of the peer since.
    pub fn has_begun(&self) -> bool {
        self.pause_ms > 0
    }

    /// Whether the peer is left alone for so long that news should not wait for it.
    pub fn is_long(&self) -> bool {
        self.pause_ms >= GIVE_UP_AT_PAUSE_MS
    }
}
