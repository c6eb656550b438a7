//! A DNS server that answers as a test tells it to, over UDP and TCP. The node tests use it too.

#![allow(dead_code, reason = "each of the two test programs uses a part")]

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const HEADER_BYTES: usize = 12;
/// The limit of a UDP reply without EDNS0.
const PLAIN_UDP_BYTES: usize = 512;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Query {
    pub from: IpAddr,
    /// Without the final dot.
    pub name: String,
    /// A, as opposed to AAAA.
    pub is_a: bool,
    pub has_edns: bool,
    pub over_tcp: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Answer {
    /// Those of the family that was asked for, shuffled, and truncated to what the transport takes.
    Addresses(Vec<IpAddr>),
    /// A CNAME, and these addresses of its target.
    Alias(&'static str, Vec<IpAddr>),
    /// These addresses, under the id of another query.
    WrongId(Vec<IpAddr>),
    /// The truncation flag, and no record.
    UseTcp,
    NoData,
    NoSuchName,
    ServerFailure,
    Refused,
    FormatError,
    Silence,
}

impl Answer {
    pub fn listing<T: Copy + Into<IpAddr>>(addresses: &[T]) -> Self {
        Self::Addresses(addresses.iter().map(|&ip| ip.into()).collect())
    }
}

struct State {
    answer: Box<dyn Fn(&Query) -> Answer + Send>,
    /// The queries since `answer` was set.
    counts: HashMap<Query, usize>,
    cache_time: Duration,
    /// By name, with the time at which each expires.
    cached: HashMap<String, (Answer, Instant)>,
}

impl State {
    fn answer(&mut self, query: &Query) -> Answer {
        self.cached.retain(|_, (_, expires)| Instant::now() < *expires);
        let look_up = || ((self.answer)(query), Instant::now() + self.cache_time);
        self.cached.entry(query.name.clone()).or_insert_with(look_up).0.clone()
    }
}

/// The server. Its threads sleep in their sockets until the process ends.
pub struct Dns(Arc<Mutex<State>>);

impl Dns {
    pub fn new(address: SocketAddr) -> io::Result<Self> {
        let udp = UdpSocket::bind(address)?;
        let tcp = TcpListener::bind(address)?;
        let state = State {
            answer: Box::new(|_| Answer::NoSuchName),
            counts: HashMap::new(),
            cache_time: Duration::ZERO,
            cached: HashMap::new(),
        };
        let state = Arc::new(Mutex::new(state));
        let over_udp = Self(state.clone());
        let over_tcp = state.clone();
        std::thread::spawn(move || {
            let mut buffer = [0; 1500];
            while let Ok((length, from)) = udp.recv_from(&mut buffer) {
                if let Some(reply) = over_udp.reply(&buffer[..length], from.ip(), false) {
                    let _ = udp.send_to(&reply, from);
                }
            }
        });
        std::thread::spawn(move || {
            for stream in tcp.incoming().flatten() {
                let server = Self(over_tcp.clone());
                std::thread::spawn(move || server.serve(stream));
            }
        });
        Ok(Self(state))
    }

    /// Sets how queries are answered, and starts counting them afresh.
    pub fn set(&self, answer: impl Fn(&Query) -> Answer + Send + 'static) {
        let mut state = self.0.lock().unwrap();
        state.answer = Box::new(answer);
        state.counts.clear();
    }

    /// Empties the cache, and from now on repeats the answer for each name to everybody for this long.
    pub fn cache_for(&self, time: Duration) {
        let mut state = self.0.lock().unwrap();
        state.cache_time = time;
        state.cached.clear();
    }

    pub fn has_cached(&self) -> bool {
        !self.0.lock().unwrap().cached.is_empty()
    }

    pub fn count(&self, which: impl Fn(&Query) -> bool) -> usize {
        let state = self.0.lock().unwrap();
        state.counts.iter().filter(|(query, _)| which(query)).map(|(_, count)| count).sum()
    }

    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        loop {
            let mut length = [0; 2];
            stream.read_exact(&mut length)?;
            let mut query = vec![0; usize::from(u16::from_be_bytes(length))];
            stream.read_exact(&mut query)?;
            if let Some(reply) = self.reply(&query, stream.peer_addr()?.ip(), true) {
                stream.write_all(&(reply.len() as u16).to_be_bytes())?;
                stream.write_all(&reply)?;
            }
        }
    }

    fn reply(&self, message: &[u8], from: IpAddr, over_tcp: bool) -> Option<Vec<u8>> {
        let mut end = HEADER_BYTES;
        let mut labels = Vec::new();
        while let length @ 1.. = usize::from(*message.get(end)?) {
            labels.push(String::from_utf8_lossy(message.get(end + 1..=end + length)?));
            end += 1 + length;
        }
        let (head, additional) = message.split_at_checked(end + 5)?;
        let limit = match additional {
            _ if over_tcp => u16::MAX.into(),
            &[0, 0, 41, high, low, 0, 0, 0, 0, 0, 0] => u16::from_be_bytes([high, low]).into(),
            _ => PLAIN_UDP_BYTES,
        };
        let is_a = head[end + 2] == 1;
        let has_edns = head[11] > 0;
        let query = Query { from, name: labels.join("."), is_a, has_edns, over_tcp };
        let mut state = self.0.lock().unwrap();
        let answer = state.answer(&query);
        *state.counts.entry(query).or_default() += 1;
        encode(head, answer, is_a, limit)
    }
}

/// Turns the header and question of a query into its reply.
fn encode(head: &[u8], answer: Answer, is_a: bool, limit: usize) -> Option<Vec<u8>> {
    const TRUNCATED: u8 = 2;
    let record = |owner: &[u8], kind: u8, data: &[u8]| {
        [owner, &[0, kind, 0, 1, 0, 0, 0, 0, 0, data.len() as u8], data].concat()
    };
    let mut reply = head.to_vec();
    reply[2..HEADER_BYTES].copy_from_slice(&[0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0]);
    let mut owner = vec![0xc0, HEADER_BYTES as u8];
    let mut addresses = Vec::new();
    let mut count = 0u16;
    match answer {
        Answer::Addresses(list) => addresses = list,
        Answer::Alias(target, list) => {
            let labels = target.split('.').chain([""]);
            let target: Vec<u8> =
                labels.flat_map(|it| [&[it.len() as u8], it.as_bytes()].concat()).collect();
            reply.extend(record(&owner, 5, &target));
            owner = target;
            addresses = list;
            count = 1;
        }
        Answer::WrongId(list) => (reply[0], addresses) = (!reply[0], list),
        Answer::UseTcp => reply[2] |= TRUNCATED,
        Answer::NoData => {}
        Answer::FormatError => reply[3] |= 1,
        Answer::ServerFailure => reply[3] |= 2,
        Answer::NoSuchName => reply[3] |= 3,
        Answer::Refused => reply[3] |= 5,
        Answer::Silence => return None,
    }
    fastrand::shuffle(&mut addresses);
    for ip in addresses.iter().filter(|ip| ip.is_ipv4() == is_a) {
        let record = match ip {
            IpAddr::V4(ip) => record(&owner, 1, &ip.octets()),
            IpAddr::V6(ip) => record(&owner, 28, &ip.octets()),
        };
        if reply.len() + record.len() > limit {
            reply[2] |= TRUNCATED;
            break;
        }
        reply.extend(record);
        count += 1;
    }
    reply[6..8].copy_from_slice(&count.to_be_bytes());
    Some(reply)
}
