//! The broadcast tree along which news spreads: which peers a node pushes a write to, and which of
//! those peers forward it.
//!
//! Addresses are the leaves of a binary trie. A node sorts its peers into *levels*, like Kademlia's
//! buckets: a peer's level is the position of the highest bit in which the two addresses differ.
//! The node sends news to one *forwarder* on each level, which does the same for the levels below
//! (as in El-Ansary et al., "Efficient Broadcast in Structured P2P Networks", 2003). A peer that
//! forwards nothing is a *leaf*. The pods of a site or a machine share a subnet, and so form a
//! subtree, which a write enters only once.
//!
//! Levels follow from two addresses alone, so nodes need not have the same list of peers.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Up to this many peers, a writer sends its news to each of them directly.
pub const MAX_DIRECT_PEERS: usize = 16;

/// The bits of a port, which count below those of the IP address.
const PORT_BITS: u8 = 16;

/// A peer to which this node sends news directly.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Branch<P> {
    pub peer: P,
    pub level: u8,
    /// The peer passes news on to its own levels up to this one. A leaf has 0.
    pub height: u8,
}

/// The peers to which the node at `own` sends news, the highest level first.
///
/// A level's forwarder is the nearest peer that `may_forward`, which spreads the work evenly. If
/// there is none, all peers of that level are leaves.
pub fn branches<P: Address>(
    own: P,
    peers: &[P],
    may_forward: &dyn Fn(&P) -> bool,
) -> Vec<Branch<P>> {
    let mut branches = Vec::new();
    for (level, members) in group_by_level(own, peers).iter().enumerate().rev() {
        let level = level as u8;
        let needs_forwarder = peers.len() > MAX_DIRECT_PEERS && members.len() > 1;
        let candidates = members.iter().filter(|peer| needs_forwarder && may_forward(peer));

        match candidates.min_by_key(|peer| own.difference(peer)) {
            Some(&peer) => branches.push(Branch { peer, level, height: level - 1 }),
            None => branches.extend(members.iter().map(|&peer| Branch { peer, level, height: 0 })),
        }
    }
    branches
}

/// The peers of each level, indexed by the level.
fn group_by_level<P: Address>(own: P, peers: &[P]) -> Vec<Vec<P>> {
    let mut levels = Vec::new();
    for &peer in peers {
        let level = usize::from(own.level(&peer));
        if levels.len() <= level {
            levels.resize(level + 1, Vec::new());
        }
        levels[level].push(peer);
    }
    levels
}

/// How many idle connections a node keeps: one per peer in a small cluster, and enough for the
/// forwarders in a large one.
pub fn connections_to_keep(peers: usize) -> usize {
    // Addresses are not spread evenly, so there may be more than log2 N levels.
    let forwarders = 2 * peers.checked_ilog2().unwrap_or(0) as usize;
    forwarders.max(MAX_DIRECT_PEERS).min(peers)
}

/// Where a peer is reached.
pub trait Address: Copy + Ord {
    /// The part of the address by which peers name a pod to each other.
    fn ip(&self) -> IpAddr;

    /// The address with this IP address, and the same port.
    fn with_ip(&self, ip: IpAddr) -> Self;

    /// The bits in which two addresses differ: those of the IP address, and those of the port.
    fn difference(&self, other: &Self) -> (u128, u16);

    /// The place of the highest of those bits, counted from 1.
    fn level(&self, other: &Self) -> u8 {
        match self.difference(other) {
            (0, port_bits) => port_bits.checked_ilog2().unwrap_or(0) as u8 + 1,
            (ip_bits, _) => PORT_BITS + ip_bits.ilog2() as u8 + 1,
        }
    }
}

impl Address for SocketAddr {
    fn ip(&self) -> IpAddr {
        SocketAddr::ip(self)
    }

    fn with_ip(&self, ip: IpAddr) -> Self {
        Self::new(ip, self.port())
    }

    fn difference(&self, other: &Self) -> (u128, u16) {
        let bits = |address: &Self| match address.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped().to_bits(),
            IpAddr::V6(ip) => ip.to_bits(),
        };
        (bits(self) ^ bits(other), self.port() ^ other.port())
    }
}

/// For simulated nodes.
impl Address for u32 {
    fn ip(&self) -> IpAddr {
        Ipv4Addr::from_bits(*self).into()
    }

    fn with_ip(&self, ip: IpAddr) -> Self {
        match ip {
            IpAddr::V4(ip) => ip.to_bits(),
            IpAddr::V6(ip) => ip.to_bits() as u32,
        }
    }

    fn difference(&self, other: &Self) -> (u128, u16) {
        ((self ^ other).into(), 0)
    }
}
