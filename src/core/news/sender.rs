//! The sending end of the links: moves batches from the [`Outbox`] onto the connections, and the
//! peers' answers back.
//!
//! The connections are behind [`LinkHost`], so the sidecar and the simulator run the same loop.

use super::batching::BATCH_MS;
use super::branch::{Backlog, Batch};
use super::outbox::Outbox;
use crate::core::store::Store;

/// The most batches that a peer is sent before the others have their turn.
const MAX_BATCHES_AT_ONCE: usize = 16;

/// Sends the news of one node. It never waits for a peer.
pub struct NewsSender<'a, H> {
    host: &'a mut H,
    /// Scratch space.
    batch: &'a mut Batch,
}

/// What a [`NewsSender`] needs from the node that it runs in. No method may wait for a peer.
pub trait LinkHost {
    type Peer: Copy + PartialEq;
    /// Why a link is broken.
    type Error;

    fn uptime_ms(&self) -> u64;

    fn outbox(&mut self) -> &mut Outbox<Self::Peer>;

    /// Runs `action` while the store is locked.
    fn with_store<T>(&mut self, action: impl FnOnce(&mut Outbox<Self::Peer>, &Store) -> T) -> T;

    /// Whether the node has been out of touch for so long that it may have missed deletions.
    fn is_isolated(&self) -> bool;

    fn has_link(&mut self, peer: Self::Peer) -> bool;

    /// Reads what has arrived on the link.
    fn poll(&mut self, peer: Self::Peer) -> Result<LinkStatus, Self::Error>;

    /// Notes whether the link has room for waiting news. Fails if it has had none for too long.
    fn track_room(
        &mut self,
        peer: Self::Peer,
        has_room: bool,
        now_ms: u64,
    ) -> Result<(), Self::Error>;

    fn transmit(&mut self, peer: Self::Peer, batch: &Batch) -> Result<(), Self::Error>;

    fn close_broken(&mut self, peer: Self::Peer);

    fn log_failure(&self, _peer: Self::Peer, _error: &Self::Error) {}
}

pub struct LinkStatus {
    /// How far the peer has acknowledged our news, as a position in the store's list of recent
    /// updates. `None` if the peer has answered no `ack` line since the last poll.
    pub answer: Option<u64>,
    /// Whether a batch can be sent without waiting.
    pub has_room: bool,
}

impl<'a, H: LinkHost> NewsSender<'a, H> {
    pub fn new(host: &'a mut H, batch: &'a mut Batch) -> Self {
        Self { host, batch }
    }

    /// Sends every peer its news. For peers without a link, the outbox will ask for an exchange.
    pub fn send_to_all(&mut self) {
        let now_ms = self.host.uptime_ms();
        let peers =
            self.host.with_store(|outbox, store| outbox.poll_peers_with_news(store, now_ms));

        for peer in peers {
            if !self.can_send_to(peer) {
                self.host.outbox().note_missing_link(peer);
            } else if let Err(error) = self.send_batches(peer) {
                self.host.log_failure(peer, &error);
                self.drop_link(peer);
                self.host.outbox().note_missing_link(peer);
            }
        }
    }

    /// Sends one peer its news, if there is a link. An exchange with that peer is about to begin.
    pub fn send_before_exchange(&mut self, peer: H::Peer) {
        if self.can_send_to(peer) && self.send_batches(peer).is_err() {
            self.drop_link(peer);
        }
    }

    /// Hands the outbox the answers that it waits for, and drops the links that are broken.
    pub fn collect_answers(&mut self) {
        let unanswered: Vec<_> = self.host.outbox().unanswered().collect();
        for (peer, _) in unanswered {
            if self.poll(peer).is_err() {
                self.drop_link(peer);
            }
        }
    }

    fn can_send_to(&mut self, peer: H::Peer) -> bool {
        // An isolated node's entries may have been deleted elsewhere, so they are compared first.
        self.host.has_link(peer) && !self.host.is_isolated()
    }

    /// Sends as much as the link has room for, and plans a retry for the rest.
    fn send_batches(&mut self, peer: H::Peer) -> Result<(), H::Error> {
        let now_ms = self.host.uptime_ms();
        for _ in 0..MAX_BATCHES_AT_ONCE {
            let has_room = self.poll(peer)?.has_room;
            self.host.track_room(peer, has_room, now_ms)?;
            if !has_room {
                break;
            }

            if self.send_batch(peer, now_ms)? == Backlog::Empty {
                return Ok(());
            }
        }

        self.host.outbox().retry_at(now_ms + BATCH_MS);
        Ok(())
    }

    fn send_batch(&mut self, peer: H::Peer, now_ms: u64) -> Result<Backlog, H::Error> {
        let Self { host, batch } = self;
        let backlog =
            host.with_store(|outbox, store| outbox.write_batch(peer, store, now_ms, batch));

        if !batch.bytes.is_empty() {
            host.transmit(peer, batch)?;
        }
        Ok(backlog)
    }

    fn poll(&mut self, peer: H::Peer) -> Result<LinkStatus, H::Error> {
        let status = self.host.poll(peer)?;
        if let Some(position) = status.answer {
            let now_ms = self.host.uptime_ms();
            self.host.outbox().note_ack(peer, position, now_ms);
        }
        Ok(status)
    }

    fn drop_link(&mut self, peer: H::Peer) {
        self.host.close_broken(peer);
        self.host.outbox().note_lost_link(peer);
    }
}
