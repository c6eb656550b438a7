//! Peer discovery beyond DNS: the unlisted pods and the process ids that this node remembers,
//! whether or not they are in its table of members.
//!
//! An *acquaintance* is a pod that DNS does not list, but that has called us or that a peer has
//! named.
//!
//! A cached DNS answer can be older than a whole roll-out, so pods that have met keep calling each
//! other for a limited time. Further contact does not prolong that time: staging and production
//! often share a `CLUSTER` name, and one reused address must not join the two groups for good.

use super::member::BackOff;
use std::collections::VecDeque;

/// The most acquaintances. Beyond that, the oldest is evicted.
const MAX_ADDRESSES: usize = 64;

/// The most process ids. Each restart of a peer adds one, and evicts the oldest if the list is
/// full.
const MAX_PROCESSES: usize = 1024;

/// All lists have the oldest first.
pub(super) struct Acquaintances<P> {
    unlisted: Vec<Acquaintance<P>>,
    /// The ids of the processes that this node has been in contact with.
    processes: VecDeque<(u32, Contact)>,
    lifetime_ms: u64,
}

struct Acquaintance<P> {
    address: P,
    /// Whether the pod has called us or responded to us, and was not just named by a peer.
    is_met: bool,
    standing: Standing,
    /// A proxy keeps calling us, but never answers a call. The back-off keeps its address from
    /// becoming a member again with each of its calls.
    back_off: BackOff,
    /// One lifetime after the first contact. From then on the address is neither called nor named
    /// to others.
    expires_ms: u64,
    /// One lifetime after the latest contact. An expired record is kept until then, so that the
    /// next contact is not mistaken for the first.
    forgotten_ms: u64,
}

/// Whether we call an address, or why we do not.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    /// To be called if DNS turns out to omit this pod or to list no usable peers, or if this node
    /// drains.
    Candidate,
    Contacted,
    /// Our calls have failed. A call from the address makes it a candidate again.
    Silent,
}

/// The closest contact that this node has had with a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Contact {
    /// It has called us, but has never responded to a call of ours.
    Called,
    Responded,
}

// Unlisted pods.
impl<P: Copy + Ord> Acquaintances<P> {
    pub fn new(lifetime_ms: u64) -> Self {
        Self { unlisted: Vec::new(), processes: VecDeque::new(), lifetime_ms }
    }

    pub fn is_empty(&self) -> bool {
        self.unlisted.is_empty()
    }

    /// Notes that a peer has named this address.
    pub fn note_named(&mut self, address: P, now_ms: u64) {
        self.note(address, now_ms);
    }

    /// Notes that the pod at this address has called us, or has responded to us.
    pub fn note_met(&mut self, address: P, now_ms: u64) {
        let acquaintance = self.note(address, now_ms);
        acquaintance.is_met = true;
        if acquaintance.standing == Standing::Silent {
            acquaintance.standing = Standing::Candidate;
        }
    }

    /// Makes a caller a peer even if its record has expired. This is for a draining node, since any
    /// caller may be its replacement. The node exits soon, so it cannot join two groups for good.
    pub fn call_back(&mut self, address: P, now_ms: u64) {
        let acquaintance = self.note(address, now_ms);
        acquaintance.is_met = true;
        acquaintance.standing = Standing::Contacted;
        acquaintance.expires_ms = acquaintance.forgotten_ms;
    }

    /// Our own call has reached this address, so we may name it to others.
    pub fn record_response(&mut self, address: P) {
        if let Some(acquaintance) = self.find(address) {
            acquaintance.is_met = true;
        }
    }

    pub fn mark_silent(&mut self, address: P, now_ms: u64) {
        if let Some(acquaintance) = self.find(address) {
            acquaintance.standing = Standing::Silent;
            acquaintance.back_off.escalate(now_ms);
        }
    }

    pub fn contact_candidates(&mut self) {
        for acquaintance in &mut self.unlisted {
            if acquaintance.standing == Standing::Candidate {
                acquaintance.standing = Standing::Contacted;
            }
        }
    }

    pub fn drop_forgotten(&mut self, now_ms: u64) {
        self.unlisted.retain(|acquaintance| now_ms < acquaintance.forgotten_ms);
    }

    /// The addresses that we have called and given up.
    pub fn silent(&self, now_ms: u64) -> impl Iterator<Item = P> + '_ {
        self.unexpired(now_ms)
            .filter(|acquaintance| acquaintance.back_off.has_begun())
            .map(|acquaintance| acquaintance.address)
    }

    /// The addresses to treat as peers.
    pub fn contacted(&self, now_ms: u64) -> impl Iterator<Item = P> + '_ {
        self.unexpired(now_ms)
            .filter(|acquaintance| acquaintance.standing == Standing::Contacted)
            .filter(move |acquaintance| now_ms >= acquaintance.back_off.until_ms())
            .map(|acquaintance| acquaintance.address)
    }

    /// The addresses to name to other nodes, newest first. An address that we know only from a peer
    /// is not passed on.
    pub fn met(&self, now_ms: u64) -> impl Iterator<Item = P> + '_ {
        self.unexpired(now_ms)
            .filter(|acquaintance| acquaintance.is_met)
            .filter(|acquaintance| acquaintance.standing != Standing::Silent)
            .map(|acquaintance| acquaintance.address)
    }

    /// Newest first.
    fn unexpired(&self, now_ms: u64) -> impl Iterator<Item = &Acquaintance<P>> {
        self.unlisted.iter().rev().filter(move |acquaintance| now_ms < acquaintance.expires_ms)
    }

    fn find(&mut self, address: P) -> Option<&mut Acquaintance<P>> {
        self.unlisted.iter_mut().find(|acquaintance| acquaintance.address == address)
    }

    /// Finds or adds the address, and remembers it for another lifetime.
    fn note(&mut self, address: P, now_ms: u64) -> &mut Acquaintance<P> {
        self.drop_forgotten(now_ms);
        if self.find(address).is_none() {
            self.add(address, now_ms);
        }

        let lifetime_ms = self.lifetime_ms;
        let acquaintance = self.find(address).expect("it was there, or has just been added");
        acquaintance.forgotten_ms = now_ms + lifetime_ms;
        acquaintance
    }

    fn add(&mut self, address: P, now_ms: u64) {
        if self.unlisted.len() == MAX_ADDRESSES {
            self.unlisted.remove(0);
        }

        let expires_ms = now_ms + self.lifetime_ms;
        self.unlisted.push(Acquaintance {
            address,
            is_met: false,
            standing: Standing::Candidate,
            back_off: BackOff::default(),
            expires_ms,
            forgotten_ms: expires_ms,
        });
    }
}

// Processes, by whose ids a newcomer is recognised.
impl<P> Acquaintances<P> {
    /// Returns whether this is the first contact of any kind.
    pub fn note_caller(&mut self, node: u32) -> bool {
        self.note_process(node, Contact::Called).is_none()
    }

    /// Returns whether the process has responded for the first time.
    pub fn note_responder(&mut self, node: u32) -> bool {
        self.note_process(node, Contact::Responded) != Some(Contact::Responded)
    }

    /// Whether a process has called us that none of our own calls has reached.
    pub fn has_unreached_caller(&self) -> bool {
        self.processes.iter().any(|&(_, contact)| contact == Contact::Called)
    }

    /// Returns the closest contact before this one.
    fn note_process(&mut self, node: u32, contact: Contact) -> Option<Contact> {
        let index = self.processes.iter().rposition(|&(id, _)| id == node);
        let removed = index.and_then(|index| self.processes.remove(index));
        let earlier = removed.map(|(_, earlier)| earlier);

        if self.processes.len() == MAX_PROCESSES {
            self.processes.pop_front();
        }
        self.processes.push_back((node, contact.max(earlier.unwrap_or(contact))));
        earlier
    }
}
