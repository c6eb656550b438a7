//! The slots of the peer port: which inbound connections are let in, and which idle ones are
//! evicted to make room for them.
//!
//! A *member* is an address that we know as a peer, mostly from DNS. Any other is a *stranger*.

use std::net::IpAddr;
use std::time::Instant;

/// The most inbound connections at a time.
const MAX_SLOTS: usize = 64;

/// The limit for all strangers together, so that they cannot lock members out.
const MAX_STRANGERS: usize = MAX_SLOTS / 2;

/// Enough for a peer's current connection and one that it has abandoned. Loopback is exempt,
/// because nodes on one machine all call from there.
const MAX_SLOTS_PER_ADDRESS: usize = 2;

/// `S` is a connection, or a stand-in in tests.
pub struct SlotTable<S> {
    occupants: Vec<Occupant<S>>,
    last_id: u64,
}

struct Occupant<S> {
    id: u64,
    ip: IpAddr,
    /// `None` during an exchange, and before the first one so that a new peer has time to speak.
    idle_since: Option<Instant>,
    stream: S,
}

pub struct Admitted<S> {
    pub slot_id: u64,
    /// The connection that has lost its slot to the new one.
    pub evicted: Option<S>,
}

/// Says whether an address belongs to a group, such as the members.
type Group<'a> = &'a dyn Fn(IpAddr) -> bool;

impl<S> SlotTable<S> {
    pub fn new() -> Self {
        Self { occupants: Vec::new(), last_id: 0 }
    }

    pub fn count(&self) -> usize {
        self.occupants.len()
    }

    /// Gives a connection a slot; `None` if a limit is reached and nothing can be evicted.
    pub fn admit(&mut self, ip: IpAddr, stream: S, is_member: Group<'_>) -> Option<Admitted<S>> {
        // Narrowest first: an eviction within one group also makes room in the wider ones.
        let limits: [(Group<'_>, usize); 3] = [
            (&|other| other == ip && !ip.is_loopback(), MAX_SLOTS_PER_ADDRESS),
            (&|other| !is_member(other), MAX_STRANGERS),
            (&|_| true, MAX_SLOTS),
        ];

        let mut evicted = None;
        for (is_in_group, limit) in limits {
            if is_in_group(ip) && self.count_in(is_in_group) >= limit {
                evicted = Some(self.evict_from(is_in_group, is_member)?);
                break;
            }
        }

        self.last_id += 1;
        self.occupants.push(Occupant { id: self.last_id, ip, idle_since: None, stream });
        Some(Admitted { slot_id: self.last_id, evicted })
    }

    fn count_in(&self, is_in_group: Group<'_>) -> usize {
        self.occupants.iter().filter(|occupant| is_in_group(occupant.ip)).count()
    }

    /// Removes the connection that has been idle longest, a stranger's before any member's.
    fn evict_from(&mut self, is_in_group: Group<'_>, is_member: Group<'_>) -> Option<S> {
        let (index, _) = self
            .occupants
            .iter()
            .enumerate()
            .filter(|(_, occupant)| occupant.idle_since.is_some() && is_in_group(occupant.ip))
            .min_by_key(|(_, occupant)| (is_member(occupant.ip), occupant.idle_since))?;
        Some(self.occupants.remove(index).stream)
    }

    /// `None` marks the connection as busy. Returns whether it still has its slot.
    pub fn set_idle_since(&mut self, slot_id: u64, since: Option<Instant>) -> bool {
        let Some(occupant) = self.occupants.iter_mut().find(|occupant| occupant.id == slot_id)
        else {
            return false;
        };

        occupant.idle_since = since;
        true
    }

    pub fn release(&mut self, slot_id: u64) {
        self.occupants.retain(|occupant| occupant.id != slot_id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn member(index: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, index])
    }

    fn stranger(index: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, index])
    }

    /// A table in which an address stands in for its connection.
    struct Acceptor {
        table: SlotTable<IpAddr>,
        began: Instant,
    }

    impl Acceptor {
        fn new() -> Self {
            Self { table: SlotTable::new(), began: Instant::now() }
        }

        fn admit(&mut self, ip: IpAddr) -> Option<Admitted<IpAddr>> {
            let is_member = |ip: IpAddr| !ip.to_string().starts_with("192.0.2.");
            self.table.admit(ip, ip, &is_member)
        }

        fn count_admitted(&mut self, ips: impl IntoIterator<Item = IpAddr>) -> usize {
            ips.into_iter().filter_map(|ip| self.admit(ip)).count()
        }

        fn set_idle(&mut self, slot_id: u64, since_ms: u64) {
            let since = self.began + Duration::from_millis(since_ms);
            assert!(self.table.set_idle_since(slot_id, Some(since)));
        }
    }

    #[test]
    fn strangers_take_half_of_the_slots_and_members_the_rest() {
        let mut acceptor = Acceptor::new();
        assert_eq!(acceptor.count_admitted((0..250).map(stranger)), MAX_STRANGERS);
        assert_eq!(acceptor.count_admitted((0..250).map(member)), MAX_SLOTS - MAX_STRANGERS);
    }

    #[test]
    fn members_alone_may_take_all_slots() {
        assert_eq!(Acceptor::new().count_admitted((0..250).map(member)), MAX_SLOTS);
    }

    #[test]
    fn an_address_has_two_slots_unless_it_is_loopback() {
        for (ip, slots) in [
            (member(1), MAX_SLOTS_PER_ADDRESS),
            (stranger(1), MAX_SLOTS_PER_ADDRESS),
            (IpAddr::from([127, 0, 0, 1]), MAX_SLOTS),
        ] {
            assert_eq!(Acceptor::new().count_admitted([ip; 100]), slots, "{ip}");
        }
    }

    #[test]
    fn a_third_connection_evicts_the_longest_idle_one_of_its_own_address() {
        let mut acceptor = Acceptor::new();
        let other = acceptor.admit(stranger(1)).unwrap().slot_id;
        let first = acceptor.admit(member(1)).unwrap().slot_id;
        let second = acceptor.admit(member(1)).unwrap().slot_id;
        acceptor.set_idle(other, 0);
        acceptor.set_idle(second, 1);
        acceptor.set_idle(first, 2);

        assert_eq!(acceptor.admit(member(1)).unwrap().evicted, Some(member(1)));
        assert!(!acceptor.table.set_idle_since(second, None), "it has lost its slot");
        assert!(acceptor.table.set_idle_since(first, None));
    }

    #[test]
    fn the_longest_idle_one_makes_room_and_strangers_come_first() {
        let mut acceptor = Acceptor::new();
        let ips = (0..4).map(stranger).chain((4..MAX_SLOTS as u8).map(member));
        let slots: Vec<u64> = ips.map(|ip| acceptor.admit(ip).unwrap().slot_id).collect();
        assert!(acceptor.admit(member(100)).is_none(), "none is idle");

        acceptor.set_idle(slots[6], 0);
        acceptor.set_idle(slots[5], 1);
        acceptor.set_idle(slots[3], 8);
        acceptor.set_idle(slots[2], 9);

        let evicted = [100, 101, 102, 103].map(|new| acceptor.admit(member(new)).unwrap().evicted);
        assert_eq!(evicted, [stranger(3), stranger(2), member(6), member(5)].map(Some));
    }
}
