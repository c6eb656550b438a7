//! Whether a node may assume that its tombstones have reached a peer.
//!
//! A node is *in touch* for half of the tombstone TTL after an exchange that left a peer with all
//! of its entries. After that it is *out of touch*, and keeps tombstones beyond their TTL. If it
//! purged a deletion that no peer has received, the deleted value would come back.

/// Tracks until when the node is in touch. All times are uptimes.
pub struct Touch {
    state: State,
    /// How long one exchange keeps the node in touch.
    lasts_for_ms: u64,
    /// The start of the latest exchange in which we sent everything, but cannot know that the last
    /// records arrived.
    unconfirmed_offer_ms: Option<u64>,
}

#[derive(Clone, Copy)]
enum State {
    /// There is no peer that would need our tombstones.
    Alone,
    InTouchUntil(u64),
}

impl Touch {
    pub fn new(tombstone_ttl_ms: u64) -> Self {
        Self { state: State::Alone, lasts_for_ms: tombstone_ttl_ms / 2, unconfirmed_offer_ms: None }
    }

    pub fn is_lost(&self, uptime_ms: u64) -> bool {
        match self.state {
            State::Alone => false,
            State::InTouchUntil(until_ms) => until_ms < uptime_ms,
        }
    }

    /// Records an exchange after which the peer has all our tombstones.
    pub fn record_delivery(&mut self, began_ms: u64) {
        let until_ms = began_ms.saturating_add(self.lasts_for_ms);
        self.state = match self.state {
            State::Alone => State::InTouchUntil(until_ms),
            State::InTouchUntil(previous_ms) => State::InTouchUntil(previous_ms.max(until_ms)),
        };
    }

    /// Records an exchange in which we sent all our tombstones, but whose last records may have
    /// been lost. It counts as a delivery once a second exchange of this kind has ended.
    pub fn record_offer(&mut self, began_ms: u64) {
        if let Some(previous_ms) = self.unconfirmed_offer_ms.replace(began_ms) {
            self.record_delivery(previous_ms);
        }
    }

    pub fn set_alone(&mut self) {
        self.state = State::Alone;
    }

    /// Makes the node out of touch until its next delivery.
    pub fn set_lost(&mut self) {
        self.state = State::InTouchUntil(0);
    }
}
