//! The places for connections that peers open: who is given one, and who loses an idle one for it.

use crate::core::gossip::token_bucket::TokenBucket;
use crate::node::state::Node;
use crate::sys::sync::lock;
use std::net::{IpAddr, Shutdown, TcpStream};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Instant;

/// The most connections that are open at a time.
pub const MAX_PLACES: usize = 64;

/// The most of them from addresses that are not listed, so that members are never locked out.
pub const MAX_STRANGERS: usize = MAX_PLACES / 2;

/// The most of them from one address: its latest exchange, and one that it has given up. Loopback
/// is exempt. It is the pod itself, and where all nodes run on one machine all of them call from
/// there.
pub const MAX_OF_ADDRESS: usize = 2;

/// The sessions that members may open: so many at once, and then one this often. Each takes some 0.2 ms
/// of a fast core, and 1 to 4 ms of a small one. Connections are kept, so they are few.
const SESSIONS_OF_MEMBERS: (u32, u64) = (64, 10);

/// The same of addresses that are not listed: new pods, and those who replay the first message of one.
const SESSIONS_OF_STRANGERS: (u32, u64) = (32, 40);

/// The places of one node.
pub struct Places {
    node: Arc<Node>,
    /// The sessions that members and others may open.
    sessions: Mutex<[TokenBucket; 2]>,
    table: Mutex<Table<Arc<TcpStream>>>,
}

/// A place for one connection, free again when dropped.
pub struct Place {
    places: Arc<Places>,
    id: u64,
    /// The connection; closed when another is given the place.
    pub stream: Arc<TcpStream>,
}

impl Places {
    /// All places are free.
    pub fn new(node: Arc<Node>) -> Self {
        let bucket = |(burst, every_ms)| TokenBucket::new(burst, every_ms, 0);
        let sessions = Mutex::new([SESSIONS_OF_MEMBERS, SESSIONS_OF_STRANGERS].map(bucket));
        Self { node, sessions, table: Mutex::new(Table { taken: Vec::new(), last_id: 0 }) }
    }

    /// Gives a connection a place, at the expense of an idle one if need be; `None` if all are in use.
    pub fn admit(self: &Arc<Self>, stream: &Arc<TcpStream>, ip: IpAddr) -> Option<Place> {
        let is_member = |ip: IpAddr| self.node.is_member(ip);
        let mut table = lock(&self.table);
        let (id, closed) = table.admit(ip, stream.clone(), &is_member)?;
        if let Some(closed) = closed {
            // This wakes the thread that waits for the next exchange.
            let _ = closed.shutdown(Shutdown::Both);
        }
        self.count(&table);
        Some(Place { places: self.clone(), id, stream: stream.clone() })
    }

    fn count(&self, table: &Table<Arc<TcpStream>>) {
        self.node.accepted_connections.store(table.taken.len(), Relaxed);
    }
}

impl Place {
    /// A session is to be opened; not if there have been too many lately.
    pub fn begin_session(&self, ip: IpAddr) -> bool {
        let bucket = usize::from(!self.places.node.is_member(ip));
        let now_ms = self.places.node.age_ms();
        let bucket = &mut lock(&self.places.sessions)[bucket];
        let has_token = bucket.refill(now_ms);
        bucket.take();
        has_token
    }

    /// An exchange begins; not if the place has been given to another.
    pub fn begin_exchange(&self) -> bool {
        lock(&self.places.table).set_idle(self.id, None)
    }

    /// An exchange has ended.
    pub fn end_exchange(&self) {
        lock(&self.places.table).set_idle(self.id, Some(Instant::now()));
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut table = lock(&self.places.table);
        table.taken.retain(|taken| taken.id != self.id);
        self.places.count(&table);
    }
}

struct Table<S> {
    taken: Vec<Taken<S>>,
    last_id: u64,
}

struct Taken<S> {
    id: u64,
    ip: IpAddr,
    /// Since when no exchange has been under way. The first one is from the start, so that whoever
    /// connects has the time to say something.
    idle_since: Option<Instant>,
    stream: S,
}

impl<S> Table<S> {
    /// Returns the number of the place, and the connection that loses it.
    fn admit(
        &mut self,
        ip: IpAddr,
        stream: S,
        is_member: &dyn Fn(IpAddr) -> bool,
    ) -> Option<(u64, Option<S>)> {
        let count = |which: &dyn Fn(IpAddr) -> bool| {
            self.taken.iter().filter(|taken| which(taken.ip)).count()
        };
        let is_same = |other: IpAddr| other == ip;
        let is_stranger = |other: IpAddr| !is_member(other);
        let from: Option<&dyn Fn(IpAddr) -> bool> =
            if !ip.is_loopback() && count(&is_same) >= MAX_OF_ADDRESS {
                Some(&is_same)
            } else if is_stranger(ip) && count(&is_stranger) >= MAX_STRANGERS {
                Some(&is_stranger)
            } else if self.taken.len() >= MAX_PLACES {
                Some(&|_| true)
            } else {
                None
            };
        let closed = match from {
            Some(from) => {
                let idle = (0..self.taken.len()).filter(|&index| {
                    self.taken[index].idle_since.is_some() && from(self.taken[index].ip)
                });
                // Strangers come before members, and then the one that has been idle longest.
                let longest = idle.min_by_key(|&index| {
                    (is_member(self.taken[index].ip), self.taken[index].idle_since)
                });
                Some(self.taken.remove(longest?).stream)
            }
            None => None,
        };
        self.last_id += 1;
        self.taken.push(Taken { id: self.last_id, ip, idle_since: None, stream });
        Some((self.last_id, closed))
    }

    /// Whether the place has not been given to another.
    fn set_idle(&mut self, id: u64, since: Option<Instant>) -> bool {
        let taken = self.taken.iter_mut().find(|taken| taken.id == id);
        taken.map(|taken| taken.idle_since = since).is_some()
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

    #[test]
    fn sessions_are_paced_and_strangers_take_none_of_the_members() {
        let config = crate::config::Config::new(|_| None).unwrap();
        let places = Arc::new(Places::new(Arc::new(Node::new(config, None, None).0)));
        let began = Instant::now();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let place = places.admit(&Arc::new(stream), stranger(1)).unwrap();
        let opened = |ip| (0..1000).filter(|_| place.begin_session(ip)).count() as u64;
        let strangers = opened(stranger(1)) + opened(stranger(2));
        let members = opened(IpAddr::from([127, 0, 0, 1]));
        let earned = |(burst, every_ms): (u32, u64)| {
            let elapsed_ms = began.elapsed().as_millis() as u64;
            u64::from(burst)..=u64::from(burst) + 1 + elapsed_ms / every_ms
        };
        assert!(earned(SESSIONS_OF_STRANGERS).contains(&strangers), "{strangers}");
        assert!(earned(SESSIONS_OF_MEMBERS).contains(&members), "{members}");
    }

    struct Acceptor {
        table: Table<IpAddr>,
        began: Instant,
    }

    impl Acceptor {
        fn new() -> Self {
            Self { table: Table { taken: Vec::new(), last_id: 0 }, began: Instant::now() }
        }

        /// Returns the place, and the address whose connection is closed for it.
        fn admit(&mut self, ip: IpAddr) -> Option<(u64, Option<IpAddr>)> {
            let is_member = |ip: IpAddr| !ip.to_string().starts_with("192.0.2.");
            self.table.admit(ip, ip, &is_member)
        }

        fn idle(&mut self, place: u64, since_ms: u64) {
            let since = self.began + Duration::from_millis(since_ms);
            assert!(self.table.set_idle(place, Some(since)));
        }
    }

    #[test]
    fn strangers_take_half_of_the_places_and_members_the_rest() {
        let mut acceptor = Acceptor::new();
        let mut strangers = 0;
        for index in 0..250 {
            strangers += usize::from(acceptor.admit(stranger(index)).is_some());
        }
        assert_eq!(strangers, MAX_STRANGERS);
        let mut members = 0;
        for index in 0..250 {
            members += usize::from(acceptor.admit(member(index)).is_some());
        }
        assert_eq!(members, MAX_PLACES - MAX_STRANGERS);
    }

    #[test]
    fn members_alone_may_take_all_places() {
        let mut acceptor = Acceptor::new();
        let admitted = (0..250).filter(|&index| acceptor.admit(member(index)).is_some()).count();
        assert_eq!(admitted, MAX_PLACES);
    }

    #[test]
    fn an_address_has_two_places_unless_it_is_loopback() {
        for (ip, most) in [
            (member(1), MAX_OF_ADDRESS),
            (stranger(1), MAX_OF_ADDRESS),
            (IpAddr::from([127, 0, 0, 1]), MAX_PLACES),
        ] {
            let mut acceptor = Acceptor::new();
            assert_eq!((0..100).filter(|_| acceptor.admit(ip).is_some()).count(), most, "{ip}");
        }
        // The longest idle one of the same address makes room, whoever else is idle.
        let mut acceptor = Acceptor::new();
        let (other, _) = acceptor.admit(stranger(1)).unwrap();
        acceptor.idle(other, 0);
        let (first, _) = acceptor.admit(member(1)).unwrap();
        let (second, _) = acceptor.admit(member(1)).unwrap();
        acceptor.idle(first, 2);
        acceptor.idle(second, 1);
        assert_eq!(acceptor.admit(member(1)).unwrap().1, Some(member(1)));
        assert!(!acceptor.table.set_idle(second, None), "it has lost its place");
        assert!(acceptor.table.set_idle(first, None));
    }

    #[test]
    fn the_longest_idle_one_makes_room_and_strangers_come_first() {
        let mut acceptor = Acceptor::new();
        let places: Vec<u64> = (0..MAX_PLACES as u8)
            .map(|index| if index < 4 { stranger(index) } else { member(index) })
            .map(|ip| acceptor.admit(ip).unwrap().0)
            .collect();
        assert_eq!(acceptor.admit(member(100)), None, "none is idle");
        acceptor.idle(places[5], 1);
        acceptor.idle(places[6], 0);
        acceptor.idle(places[2], 9);
        acceptor.idle(places[3], 8);
        for (newcomer, closed) in
            [stranger(3), stranger(2), member(6), member(5)].into_iter().enumerate()
        {
            let admitted = acceptor.admit(member(100 + newcomer as u8));
            assert_eq!(admitted.map(|(_, closed)| closed), Some(Some(closed)));
        }
    }
}
