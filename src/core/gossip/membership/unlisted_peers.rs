//! Peer discovery beyond DNS: the unlisted pods and the process ids that this node remembers,
//! whether or not they are in its table of members.
//!
//! An *unlisted peer* is a pod that DNS does not list, but that has called us or that a peer has
//! named.
//!
//! Pods that meet in a [join](super::join) are members at once. Any other unlisted peer is called
//! only if DNS is evidently out of date.
//!
//! A cached DNS answer can be older than a whole rollout, so pods that have met keep calling each
//! other for a limited time. Further contact does not prolong that time: staging and production
//! often share a `CLUSTER` name, and one reused address must not join the two groups for good.

use super::member::BackOff;
use std::collections::VecDeque;
use std::net::SocketAddr;

/// The most unlisted peers. Beyond that, the oldest is evicted.
const MAX_ADDRESSES: usize = 64;

/// The most process ids. Each restart of a peer adds one, and evicts the oldest if the list is
/// full.
const MAX_PROCESSES: usize = 1024;

/// All lists have the oldest first.
pub(super) struct UnlistedPeers {
    unlisted: Vec<UnlistedPeer>,
    /// The processes that this node has been in contact with.
    processes: VecDeque<KnownProcess>,
    lifetime_ms: u64,
}

struct UnlistedPeer {
    address: SocketAddr,
    standing: Standing,
    /// A proxy keeps calling us, but never answers a call. The back-off keeps its address from
    /// becoming a member again with each of its calls.
    back_off: BackOff,
    /// One lifetime after the first contact. From then on the address is not called.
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
    /// Called only because of a join, the pod's or ours.
    Joined,
    Contacted,
    /// Our calls have failed. A call from the address makes it a candidate again.
    Silent,
}

/// The contact that this node has had with one process.
#[derive(Clone, Copy, Default)]
pub(super) struct KnownProcess {
    node: u32,
    has_responded: bool,
    /// Whether it has called us as a new pod does.
    pub has_joined: bool,
    /// Whether it has said `draining` in a response, as a guest does.
    pub is_draining: bool,
}

// Unlisted pods.
impl UnlistedPeers {
    pub fn new(lifetime_ms: u64) -> Self {
        Self { unlisted: Vec::new(), processes: VecDeque::new(), lifetime_ms }
    }

    pub fn is_empty(&self) -> bool {
        self.unlisted.is_empty()
    }

    /// Notes that a peer has named this address.
    pub fn note_named(&mut self, address: SocketAddr, now_ms: u64) {
        self.note(address, now_ms);
    }

    /// Notes that the pod at this address has called us, or has responded to us.
    pub fn note_met(&mut self, address: SocketAddr, now_ms: u64) {
        let unlisted_peer = self.note(address, now_ms);
        if unlisted_peer.standing == Standing::Silent {
            unlisted_peer.standing = Standing::Candidate;
        }
    }

    /// Makes a caller a peer even if its record has expired. This is for a draining node, since any
    /// caller may be its replacement. The node exits soon, so it cannot join two groups for good.
    pub fn call_back(&mut self, address: SocketAddr, now_ms: u64) {
        let unlisted_peer = self.note(address, now_ms);
        unlisted_peer.standing = Standing::Contacted;
        unlisted_peer.expires_ms = unlisted_peer.forgotten_ms;
    }

    /// Starts a fresh record, since any earlier one is about a former pod at this address.
    pub fn note_new_pod(&mut self, address: SocketAddr, now_ms: u64) {
        self.forget(address);
        self.admit(address, now_ms);
    }

    pub fn forget(&mut self, address: SocketAddr) {
        self.unlisted.retain(|unlisted_peer| unlisted_peer.address != address);
    }

    /// Makes an address a peer until its record expires, unless our calls to it have failed.
    pub fn admit(&mut self, address: SocketAddr, now_ms: u64) {
        let unlisted_peer = self.note(address, now_ms);
        if unlisted_peer.standing == Standing::Candidate {
            unlisted_peer.standing = Standing::Joined;
        }
    }

    /// Whether we call this address only because of a join.
    pub fn has_only_joined(&self, address: SocketAddr) -> bool {
        self.unlisted.iter().any(|pod| pod.address == address && pod.standing == Standing::Joined)
    }

    /// Whether our calls to this address have failed so often that it has stopped being a peer.
    pub fn was_given_up(&self, address: SocketAddr) -> bool {
        self.unlisted.iter().any(|pod| pod.address == address && pod.back_off.has_begun())
    }

    pub fn mark_silent(&mut self, address: SocketAddr, now_ms: u64) {
        if let Some(unlisted_peer) = self.find(address) {
            unlisted_peer.standing = Standing::Silent;
            unlisted_peer.back_off.escalate(now_ms);
        }
    }

    pub fn contact_candidates(&mut self) {
        for unlisted_peer in &mut self.unlisted {
            if unlisted_peer.standing != Standing::Silent {
                unlisted_peer.standing = Standing::Contacted;
            }
        }
    }

    pub fn drop_forgotten(&mut self, now_ms: u64) {
        self.unlisted.retain(|unlisted_peer| now_ms < unlisted_peer.forgotten_ms);
    }

    /// The addresses that we have called and given up, each with the time of its latest contact.
    pub fn silent(&self, now_ms: u64) -> impl Iterator<Item = (SocketAddr, u64)> + '_ {
        let silent = self.unexpired(now_ms).filter(|pod| pod.back_off.has_begun());
        silent.map(|pod| (pod.address, pod.forgotten_ms - self.lifetime_ms))
    }

    /// The addresses to treat as peers.
    pub fn contacted(&self, now_ms: u64) -> impl Iterator<Item = SocketAddr> + '_ {
        self.unexpired(now_ms)
            .filter(|pod| matches!(pod.standing, Standing::Joined | Standing::Contacted))
            .filter(move |unlisted_peer| now_ms >= unlisted_peer.back_off.until_ms())
            .map(|unlisted_peer| unlisted_peer.address)
    }

    fn unexpired(&self, now_ms: u64) -> impl Iterator<Item = &UnlistedPeer> {
        self.unlisted.iter().filter(move |unlisted_peer| now_ms < unlisted_peer.expires_ms)
    }

    fn find(&mut self, address: SocketAddr) -> Option<&mut UnlistedPeer> {
        self.unlisted.iter_mut().find(|unlisted_peer| unlisted_peer.address == address)
    }

    /// Finds or adds the address, and remembers it for another lifetime.
    fn note(&mut self, address: SocketAddr, now_ms: u64) -> &mut UnlistedPeer {
        self.drop_forgotten(now_ms);
        if self.find(address).is_none() {
            self.add(address, now_ms);
        }

        let lifetime_ms = self.lifetime_ms;
        let unlisted_peer = self.find(address).expect("it was there, or has just been added");
        unlisted_peer.forgotten_ms = now_ms + lifetime_ms;
        unlisted_peer
    }

    fn add(&mut self, address: SocketAddr, now_ms: u64) {
        if self.unlisted.len() == MAX_ADDRESSES {
            self.unlisted.remove(0);
        }

        let expires_ms = now_ms + self.lifetime_ms;
        self.unlisted.push(UnlistedPeer {
            address,
            standing: Standing::Candidate,
            back_off: BackOff::default(),
            expires_ms,
            forgotten_ms: expires_ms,
        });
    }
}

// Processes, by whose ids a newcomer is recognised.
impl UnlistedPeers {
    /// Returns the contact before this call, if there was any.
    pub fn note_caller(&mut self, node: u32, has_joined: bool) -> Option<KnownProcess> {
        self.note_process(KnownProcess { node, has_joined, ..KnownProcess::default() })
    }

    /// Returns whether the process has responded for the first time.
    pub fn note_responder(&mut self, node: u32, is_draining: bool) -> bool {
        let process = KnownProcess { node, has_responded: true, has_joined: false, is_draining };
        self.note_process(process).is_none_or(|earlier| !earlier.has_responded)
    }

    /// Whether a process has called us that none of our own calls has reached.
    pub fn has_unreached_caller(&self) -> bool {
        self.processes.iter().any(|process| !process.has_responded)
    }

    /// Returns what was known of the process before.
    fn note_process(&mut self, mut process: KnownProcess) -> Option<KnownProcess> {
        let index = self.processes.iter().rposition(|earlier| earlier.node == process.node);
        let earlier = index.and_then(|index| self.processes.remove(index));
        if let Some(earlier) = earlier {
            process.has_responded |= earlier.has_responded;
            process.has_joined |= earlier.has_joined;
            process.is_draining |= earlier.is_draining;
        }

        if self.processes.len() == MAX_PROCESSES {
            self.processes.pop_front();
        }
        self.processes.push_back(process);
        earlier
    }
}
