//! What the responder collects from the initiator's first turn, to compare the roots at its end.
//!
//! The hello carries the initiator's root digest: the XOR of the fingerprints of all its entries,
//! and their count. The recent updates that follow are settled one by one, and are taken out of
//! that digest. If the digest then equals ours, nothing else differs.

use crate::core::store::{Bucket, Digest, Item, MAX_RECENT_UPDATES, Version};
use crate::core::wire::Hello;

pub(super) struct Opening {
    /// The initiator's root digest, as it would be if the initiator had our version of each key
    /// among its recent updates.
    root_xor: u64,
    root_count: u64,
    /// The key hashes of the initiator's recent updates.
    pub updated_hashes: Vec<u64>,
    pub check: Option<ShardCheck>,
}

/// The content of a `check` line: the initiator's salted digest of one shard.
pub(super) struct ShardCheck {
    pub shard: Bucket,
    pub digest: Option<u32>,
}

impl Opening {
    pub fn new(hello: &Hello) -> Self {
        Self {
            root_xor: hello.root,
            root_count: hello.count,
            updated_hashes: Vec::new(),
            check: None,
        }
    }

    /// Whether the first turn may bring another recent update.
    pub fn has_room_for_update(&self) -> bool {
        self.updated_hashes.len() < MAX_RECENT_UPDATES
    }

    /// Replaces the initiator's version of a key by ours in the initiator's root digest.
    pub fn discount_update(&mut self, hash: u64, theirs: Version, ours: Option<Version>) {
        self.updated_hashes.push(hash);
        if ours == Some(theirs) {
            return;
        }

        let fingerprint = |version| Item { hash, version }.fingerprint();
        self.root_xor ^= fingerprint(theirs);
        match ours {
            Some(ours) => self.root_xor ^= fingerprint(ours),
            // The count is the peer's claim, so it may be 0 already.
            None => self.root_count = self.root_count.wrapping_sub(1),
        }
    }

    /// The difference that the initiator's updates do not explain, if there is any: the XOR of the
    /// two roots, and how many more entries we have.
    pub fn difference_to(&self, our_root: Digest) -> Option<(u64, u64)> {
        let xor = self.root_xor ^ our_root.xor;
        let extra_entries = (our_root.count as u64).wrapping_sub(self.root_count);

        let are_equal = xor == 0 && extra_entries == 0;
        if are_equal { None } else { Some((xor, extra_entries)) }
    }
}
