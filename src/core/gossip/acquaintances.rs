//! Acquaintances: pods of the group that DNS does not list, but that have called us or that a peer
//! has named.
//!
//! A DNS cache can be older than a whole roll-out, so pods that have met stay in touch for a
//! limited time. Further contact does not prolong that time: staging and production often share a
//! `CLUSTER` name, and one reused address must not join the two groups for good.

use super::back_off::BackOff;

/// The most addresses remembered. The oldest makes room.
const MAX_ACQUAINTANCES: usize = 64;

/// The unlisted addresses.
pub(super) struct Acquaintances<P> {
    /// Oldest first.
    known: Vec<Acquaintance<P>>,
    pub lifetime_ms: u64,
}

struct Acquaintance<P> {
    address: P,
    source: Source,
    standing: Standing,
    /// A proxy keeps calling us, but never answers a call. This keeps it from becoming a member
    /// again with each of its calls.
    back_off: BackOff,
    /// One lifetime after the first contact. From then on the address is neither called nor named
    /// to others.
    expires_ms: u64,
    /// One lifetime after the latest contact. An expired record is kept until then, so that the
    /// next contact is not mistaken for the first.
    forgotten_ms: u64,
}

/// How an address came to our notice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// A peer has named the address.
    Hearsay,
    /// The pod has called us, or has responded to us.
    Meeting,
}

/// Whether we call an address, or why we do not.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    /// To be called if DNS turns out to omit this pod or to list no usable peers, if Kubernetes
    /// takes the pod for ready, or if this node drains.
    Candidate,
    Contacted,
    /// Our calls have failed. A call from the address makes it a candidate again.
    Silent,
}

impl<P: Copy + Ord> Acquaintances<P> {
    pub fn new(lifetime_ms: u64) -> Self {
        Self { known: Vec::new(), lifetime_ms }
    }

    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Notes that we have met the pod at this address, or were told of it.
    pub fn note(&mut self, address: P, source: Source, now_ms: u64) {
        let lifetime_ms = self.lifetime_ms;
        let acquaintance = self.find_or_add(address, now_ms);
        acquaintance.forgotten_ms = now_ms + lifetime_ms;

        if source == Source::Meeting {
            acquaintance.source = source;
            if acquaintance.standing == Standing::Silent {
                acquaintance.standing = Standing::Candidate;
            }
        }
    }

    /// Makes a caller a peer even if its record has expired. This is for a draining node, since any
    /// caller may be its replacement. The node exits soon, so it cannot join two groups for good.
    pub fn call_back(&mut self, address: P, now_ms: u64) {
        self.note(address, Source::Meeting, now_ms);

        let acquaintance = self.find_or_add(address, now_ms);
        acquaintance.standing = Standing::Contacted;
        acquaintance.expires_ms = acquaintance.forgotten_ms;
    }

    /// Our own call has reached this address, so we may name it to others.
    pub fn record_response(&mut self, address: P) {
        if let Some(acquaintance) = self.find(address) {
            acquaintance.source = Source::Meeting;
        }
    }

    pub fn mark_silent(&mut self, address: P, now_ms: u64) {
        if let Some(acquaintance) = self.find(address) {
            acquaintance.standing = Standing::Silent;
            acquaintance.back_off.escalate(now_ms);
        }
    }

    pub fn contact_candidates(&mut self, is_needed: impl Fn(P) -> bool) {
        for acquaintance in &mut self.known {
            if acquaintance.standing == Standing::Candidate && is_needed(acquaintance.address) {
                acquaintance.standing = Standing::Contacted;
            }
        }
    }

    pub fn drop_forgotten(&mut self, now_ms: u64) {
        self.known.retain(|acquaintance| now_ms < acquaintance.forgotten_ms);
    }

    /// The addresses to treat as peers.
    pub fn contacted(&self, now_ms: u64) -> impl Iterator<Item = P> + '_ {
        self.unexpired(now_ms)
            .filter(|acquaintance| acquaintance.standing == Standing::Contacted)
            .filter(move |acquaintance| now_ms >= acquaintance.back_off.until_ms())
            .map(|acquaintance| acquaintance.address)
    }

    /// The addresses to name to others, newest first. Hearsay is not passed on.
    pub fn met(&self, now_ms: u64) -> impl Iterator<Item = P> + '_ {
        self.unexpired(now_ms)
            .filter(|acquaintance| acquaintance.source == Source::Meeting)
            .filter(|acquaintance| acquaintance.standing != Standing::Silent)
            .map(|acquaintance| acquaintance.address)
    }

    /// Newest first.
    fn unexpired(&self, now_ms: u64) -> impl Iterator<Item = &Acquaintance<P>> {
        self.known.iter().rev().filter(move |acquaintance| now_ms < acquaintance.expires_ms)
    }

    fn find(&mut self, address: P) -> Option<&mut Acquaintance<P>> {
        self.known.iter_mut().find(|acquaintance| acquaintance.address == address)
    }

    fn find_or_add(&mut self, address: P, now_ms: u64) -> &mut Acquaintance<P> {
        self.drop_forgotten(now_ms);
        if self.find(address).is_none() {
            self.add(address, now_ms);
        }
        self.find(address).expect("it was there, or has just been added")
    }

    fn add(&mut self, address: P, now_ms: u64) {
        if self.known.len() == MAX_ACQUAINTANCES {
            self.known.remove(0);
        }

        let expires_ms = now_ms + self.lifetime_ms;
        self.known.push(Acquaintance {
            address,
            source: Source::Hearsay,
            standing: Standing::Candidate,
            back_off: BackOff::default(),
            expires_ms,
            forgotten_ms: expires_ms,
        });
    }
}
