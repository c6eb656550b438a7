//! The store's side of a *drain*: before its process exits, a node hands its entries over to peers.
//!
//! The store knows which revision the peers must hold, and what it may still accept. It does not
//! refuse anything itself: its callers ask before they write or merge.

use super::map::{Intake, Store};
use super::unsaved::Duty;

impl Store {
    /// Begins the drain. Exchanges announce it, so that no peer counts on this node any more.
    pub fn begin_drain(&mut self) {
        self.hand_over.get_or_insert(self.revision);
    }

    pub fn is_draining(&self) -> bool {
        self.hand_over.is_some()
    }

    /// The revision that peers must hold before the process exits.
    ///
    /// It covers all local writes, and also the records received before the drain, since their
    /// senders were told that those records are safe here.
    pub fn hand_over_revision(&self) -> u64 {
        self.hand_over.unwrap_or(self.revision)
    }

    /// From now on, local writes are to be refused.
    pub fn close_to_writes(&mut self) {
        self.intake = self.intake.max(Intake::ClosedToWrites);
    }

    pub fn is_closed_to_writes(&self) -> bool {
        self.intake >= Intake::ClosedToWrites
    }

    /// From now on, values from peers are to be refused as well. Those that arrived during the
    /// drain become part of the hand-over. Does nothing for a store without a disk.
    ///
    /// This keeps values that no peer has confirmed out of the last snapshot. After a restore, they
    /// could come back although they were deleted in the meantime.
    pub fn close_to_peers(&mut self) {
        if self.unsaved.duty != Duty::Nothing && !self.is_closed_to_peers() {
            self.intake = Intake::ClosedToPeers;
            self.hand_over = Some(self.revision);
        }
    }

    pub fn is_closed_to_peers(&self) -> bool {
        self.intake == Intake::ClosedToPeers
    }
}
