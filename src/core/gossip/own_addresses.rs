//! The addresses at which others reach this node, and which it therefore never calls.

pub(super) struct OwnAddresses<P> {
    /// In the order in which they became known.
    known: Vec<OwnAddress<P>>,
}

struct OwnAddress<P> {
    address: P,
    is_listed: bool,
}

impl<P: Copy + Ord> OwnAddresses<P> {
    pub fn new() -> Self {
        Self { known: Vec::new() }
    }

    pub fn add(&mut self, address: P, is_listed: bool) {
        if !self.contains(address) {
            self.known.push(OwnAddress { address, is_listed });
        }
    }

    pub fn contains(&self, address: P) -> bool {
        self.known.iter().any(|own| own.address == address)
    }

    /// Notes which addresses are among the `listed` ones, which must be sorted. A further address
    /// that DNS drops is forgotten, since it may come back as another pod's.
    pub fn follow_dns(&mut self, listed: &[P]) {
        let first = self.known.first().map(|own| own.address);
        self.known.retain_mut(|own| {
            let was_listed = own.is_listed;
            own.is_listed = listed.binary_search(&own.address).is_ok();
            own.is_listed || !was_listed || Some(own.address) == first
        });
    }

    pub fn is_any_listed(&self) -> bool {
        self.known.iter().any(|own| own.is_listed)
    }

    /// The address by which others place us in their trees: the lowest of ours that DNS lists.
    pub fn place(&self) -> Option<P> {
        let listed = self.known.iter().filter(|own| own.is_listed);
        let lowest = listed.min_by_key(|own| own.address);
        lowest.or(self.known.first()).map(|own| own.address)
    }
}
