//! Rumor mongering (Demers et al., 1987): a node with news contacts random peers until several in
//! a row already had it. This reaches the nodes that the relay trees have missed.

/// The time between two contacts.
const RUMOR_EVERY_MS: u64 = 20;

/// A rumor dies after this many unnecessary contacts in a row.
const MAX_UNNECESSARY_CONTACTS: u32 = 2;

/// It dies after this many contacts in any case, since two nodes may never come to agree.
const MAX_CONTACTS: u32 = 32;

/// The rumor mongering of one node.
pub struct Rumors<P> {
    /// Unnecessary contacts in a row; `None` while there is no rumor.
    unnecessary: Option<u32>,
    /// When the next contact is due.
    at_ms: u64,
    /// Contacts since the latest news.
    contacts: u32,
    /// Peers that a relay tree has skipped. They are contacted first.
    pub missed: Vec<P>,
}

impl<P: Copy + PartialEq> Rumors<P> {
    pub fn new() -> Self {
        Self { unnecessary: None, at_ms: 0, contacts: 0, missed: Vec::new() }
    }

    /// There is news, which the relay trees should have spread by `at_ms`.
    pub fn schedule(&mut self, at_ms: u64) {
        self.revive(at_ms);
        self.contacts = 0;
    }

    fn revive(&mut self, at_ms: u64) {
        self.at_ms = self.at_ms().unwrap_or(at_ms);
        // Whoever told us has the news, which counts as one unnecessary contact.
        self.unnecessary = Some(self.unnecessary.map_or(1, |contacts| contacts.min(1)));
    }

    /// There is news that no relay tree brought. The trees missed us, so probably others too.
    pub fn begin(&mut self, now_ms: u64) {
        (self.unnecessary, self.contacts) = (Some(0), 0);
        self.at_ms = self.at_ms.min(now_ms);
    }

    /// A relay tree has skipped this peer, which gets a try of its own.
    pub fn add_missed(&mut self, peer: P, at_ms: u64) {
        if !self.missed.contains(&peer) {
            self.missed.push(peer);
            self.revive(at_ms);
        }
    }

    /// A contact has ended, whoever opened it; `was_news` if the peer lacked something.
    pub fn contacted(&mut self, was_news: bool) {
        let contacts = self.unnecessary.map(|contacts| if was_news { 0 } else { contacts + 1 });
        self.unnecessary =
            contacts.filter(|&count| count < MAX_UNNECESSARY_CONTACTS || !self.missed.is_empty());
    }

    /// When the next contact is due, if there is a rumor.
    pub fn at_ms(&self) -> Option<u64> {
        self.unnecessary.and(Some(self.at_ms))
    }

    /// The contact that was due begins, or there is nobody to contact.
    pub fn advance(&mut self, has_peer: bool, now_ms: u64) {
        self.at_ms = now_ms + RUMOR_EVERY_MS;
        self.contacts += 1;
        if !has_peer || self.contacts >= MAX_CONTACTS {
            self.unnecessary = None;
            self.missed.clear();
        }
    }
}
