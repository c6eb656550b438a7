//! The addresses of pods that have drained, for as long as DNS may list them again.
//!
//! Each DNS server has its own cache, so a pod that has left the table can return to it with an
//! old answer. It must not then pass for a pod that is out of reach.

/// The most addresses remembered. The oldest makes room.
const MAX_ADDRESSES: usize = 64;

pub(super) struct Drained<P> {
    /// Each with the time until which it is remembered, the oldest first.
    addresses: Vec<(P, u64)>,
}

impl<P: Copy + PartialEq> Drained<P> {
    pub fn new() -> Self {
        Self { addresses: Vec::new() }
    }

    pub fn remember(&mut self, address: P, until_ms: u64) {
        self.forget(address);
        if self.addresses.len() == MAX_ADDRESSES {
            self.addresses.remove(0);
        }
        self.addresses.push((address, until_ms));
    }

    pub fn forget(&mut self, address: P) {
        self.addresses.retain(|&(other, _)| other != address);
    }

    pub fn contains(&self, address: P, now_ms: u64) -> bool {
        self.addresses.iter().any(|&(other, until_ms)| other == address && now_ms < until_ms)
    }
}
