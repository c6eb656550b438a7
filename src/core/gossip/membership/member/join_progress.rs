//! One member's part in two [joins](super::super::join): the member's own, and this node's.

#[derive(Default)]
pub struct JoinProgress {
    joined_ms: Option<u64>,
    has_caught_up: bool,
    is_named: bool,
    exchanges: u8,
}

// The member's join.
impl JoinProgress {
    /// `was_reached` says whether our own calls have reached this very pod before.
    pub(super) fn record_new_pod(&mut self, was_reached: bool, now_ms: u64) {
        self.joined_ms = Some(now_ms);
        self.has_caught_up &= was_reached;
    }

    pub fn record_caught_up(&mut self) {
        self.has_caught_up = true;
    }

    /// When a new pod first called us from the address.
    pub fn joined_ms(&self) -> Option<u64> {
        self.joined_ms
    }

    /// Whether the pod has been seen with the map, or degraded, and so may be serving by now.
    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }
}

// This node's join.
impl JoinProgress {
    pub(super) fn record_named(&mut self) {
        self.is_named = true;
    }

    pub(super) fn record_success(&mut self) {
        self.is_named = false;
    }

    /// Records an exchange that counts toward our join.
    pub fn record_exchange(&mut self) {
        self.exchanges = self.exchanges.saturating_add(1);
    }

    /// Whether a peer has named the address for our join, and no pod has answered there since.
    pub fn is_named(&self) -> bool {
        self.is_named
    }

    /// How many exchanges of our join the member has had.
    pub fn exchanges(&self) -> u8 {
        self.exchanges
    }
}
