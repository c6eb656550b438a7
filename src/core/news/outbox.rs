//! What this node has yet to send to each of its peers in the [tree](super::tree), and whether a
//! link can carry it or an exchange is needed.
//!
//! The outbox holds no records. It has one [`Branch`] per peer, which is a position in the store's
//! list of recent updates, so a slow peer costs no memory. If that list drops updates before they
//! were sent, the peer gets a *repair*: an exchange, which a head repeats with the levels below it.

use super::branch::{Backlog, Batch, Branch, Delivery};
use super::tree::Fork;
use crate::core::exchange::NewsAgreement;
use crate::core::store::Store;

/// The branches of one node; `P` is a peer's address.
pub struct Outbox<P> {
    /// The highest level first.
    branches: Vec<Branch<P>>,
    /// The end of the list of updates, as of the last [`Outbox::poll_peers_with_news`].
    position: u64,
    /// When to go on with a peer that could not be sent all of its news.
    retry_at_ms: Option<u64>,
}

impl<P> Default for Outbox<P> {
    fn default() -> Self {
        Self { branches: Vec::new(), position: 0, retry_at_ms: None }
    }
}

/// The shape of the tree.
impl<P: Copy + PartialEq> Outbox<P> {
    /// Replaces the branches. Those whose fork is unchanged keep their state.
    pub fn set_forks(&mut self, forks: Vec<Fork<P>>) {
        let mut branches: Vec<_> = forks.into_iter().map(|fork| self.successor(fork)).collect();

        for old in self.branches.drain(..) {
            if let Some(same) = branches.iter_mut().find(|new| new.fork == old.fork) {
                *same = old;
            }
        }
        self.branches = branches;
    }

    /// A new branch. It takes over all that the old branches on its level have yet to deliver.
    fn successor(&self, fork: Fork<P>) -> Branch<P> {
        let on_level = || self.branches.iter().filter(|old| old.fork.level == fork.level);
        let delivered = on_level().map(|old| old.delivered).min();

        let mut branch = Branch::new(fork, delivered.unwrap_or(self.position));
        if on_level().any(Branch::is_being_repaired) {
            branch.ask_for_repair();
        }
        branch
    }

    pub fn has_branch(&self, peer: P) -> bool {
        self.branches.iter().any(|branch| branch.fork.peer == peer)
    }

    /// A peer's place in the order of sending. The highest level comes first, since it has the most
    /// nodes behind it, and peers without a branch last.
    pub fn place(&self, peer: P) -> u64 {
        self.branches.iter().take_while(|branch| branch.fork.peer != peer).count() as u64
    }

    fn branch(&mut self, peer: P) -> Option<&mut Branch<P>> {
        self.branches.iter_mut().find(|branch| branch.fork.peer == peer)
    }
}

/// Sending on links.
impl<P: Copy + PartialEq> Outbox<P> {
    /// Brings the branches up to date with the store, and returns the peers that are due a batch.
    pub fn poll_peers_with_news(&mut self, store: &Store, now_ms: u64) -> Vec<P> {
        self.position = store.recent_updates().end();
        self.retry_at_ms = None;

        let mut peers = Vec::new();
        for branch in &mut self.branches {
            branch.skip_to_next_news(store);
            let has_news = branch.sent < self.position;
            if has_news || branch.is_check_due(now_ms) {
                peers.push(branch.fork.peer);
            }
        }
        peers
    }

    /// When a batch is due even without a new update.
    pub fn next_batch_at_ms(&self) -> Option<u64> {
        self.retry_at_ms.or_else(|| self.branches.iter().filter_map(Branch::check_at_ms).min())
    }

    pub(super) fn retry_at(&mut self, time_ms: u64) {
        self.retry_at_ms = Some(time_ms);
    }

    /// Replaces the contents of `out` with the next batch for the peer's link, which may be empty.
    pub fn write_batch(&mut self, peer: P, store: &Store, now_ms: u64, out: &mut Batch) -> Backlog {
        out.bytes.clear();
        out.records = 0;

        match self.branch(peer) {
            Some(branch) => branch.write_batch(store, now_ms, out),
            None => Backlog::Empty,
        }
    }

    /// Notes that the peer has answered the `ack` with this position.
    pub fn note_ack(&mut self, peer: P, position: u64, now_ms: u64) {
        if let Some(branch) = self.branch(peer) {
            branch.receive_answer(position, now_ms);
        }
    }

    /// The peers from which an answer to `ack` is due, and since when.
    pub fn unanswered(&self) -> impl Iterator<Item = (P, u64)> + '_ {
        self.branches.iter().filter_map(|branch| Some((branch.fork.peer, branch.awaited?.since_ms)))
    }

    /// Notes that there is news for the peer, and no link to it.
    pub fn note_missing_link(&mut self, peer: P) {
        if let Some(branch) = self.branch(peer) {
            branch.ask_for_link();
        }
    }

    /// Notes that the link has broken, so that what it carried last may be lost.
    pub fn note_lost_link(&mut self, peer: P) {
        if let Some(branch) = self.branch(peer) {
            branch.rewind();
        }
    }
}

/// Exchanges, which open links and stand in for them.
impl<P: Copy + PartialEq> Outbox<P> {
    /// Notes that an exchange takes over the link, and will skip the answers that are on their way.
    /// The exchange makes up for what a leaf has missed, but not for what a head should have passed
    /// on, so a head is sent its unacknowledged news again.
    pub fn lend_link(&mut self, peer: P) {
        match self.branch(peer) {
            Some(branch) if branch.is_leaf() => branch.awaited = None,
            Some(branch) => branch.rewind(),
            None => {}
        }
    }

    /// Asks for a repair of the levels up to `height`.
    pub fn repair(&mut self, height: u8) {
        for branch in self.branches.iter_mut().filter(|branch| branch.fork.level <= height) {
            branch.ask_for_repair();
        }
    }

    pub fn has_unserved(&self) -> bool {
        self.branches.iter().any(|branch| branch.is_unserved)
    }

    /// The peers that have been found, since the last call, to lack news that no link can carry.
    pub fn take_unserved(&mut self) -> impl Iterator<Item = P> + '_ {
        let take = |branch: &mut Branch<P>| {
            std::mem::take(&mut branch.is_unserved).then_some(branch.fork.peer)
        };
        self.branches.iter_mut().filter_map(take)
    }

    /// Notes that an exchange with the peer begins, for whatever reason. Returns the height up to
    /// which the peer is to repair its own levels; 0 for none.
    pub fn note_exchange_begun(&mut self, peer: P) -> u8 {
        let position = self.position;
        let Some(branch) = self.branch(peer) else { return 0 };

        let height = if branch.is_being_repaired() { branch.fork.height } else { 0 };
        branch.begin_attempt(position);
        height
    }

    /// Notes that the exchange has ended, with what it has delivered and agreed on.
    pub fn note_exchange_ended(
        &mut self,
        peer: P,
        delivery: Delivery,
        news: NewsAgreement,
    ) -> HeadVerdict {
        let Some(branch) = self.branch(peer) else { return HeadVerdict::Usable };
        let Some(attempt) = branch.attempt.take() else { return HeadVerdict::Usable };

        branch.end_attempt(attempt, delivery, news);
        if branch.is_useless_as_head() { HeadVerdict::Useless } else { HeadVerdict::Usable }
    }
}

/// What the exchanges so far say about a peer as a head, which has to pass news on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HeadVerdict {
    /// Nothing speaks against the peer.
    Usable,
    /// Too many exchanges in a row have served only the peer, and not the nodes behind it.
    Useless,
}
