//! A DNS server that answers as a test tells it to, over UDP and TCP. The node tests use it too.

#![allow(dead_code, reason = "each of the two test programs uses a part")]

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const HEADER_BYTES: usize = 12;
/// The longest UDP reply without EDNS0.
const PLAIN_UDP_BYTES: usize = 512;

/// Types of records (RFC 1035, 3596 and 6891).
const A: u8 = 1;
const CNAME: u8 = 5;
const AAAA: u8 = 28;
const OPT: u8 = 41;

/// The flags of a reply: authoritative, and recursion is desired and available.
const REPLY_FLAGS: u16 = 0x8580;
const TRUNCATED: u16 = 0x0200;

/// A compressed name that points to the name in the question, right behind the header.
const NAME_OF_QUESTION: [u8; 2] = [0xc0, HEADER_BYTES as u8];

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
    /// The addresses of the family that was asked for, shuffled, and as many as the transport
    /// takes.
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

    fn response_code(&self) -> u16 {
        match self {
            Self::FormatError => 1,
            Self::ServerFailure => 2,
            Self::NoSuchName => 3,
            Self::Refused => 5,
            _ => 0,
        }
    }
}

struct State {
    answer: Box<dyn Fn(&Query) -> Answer + Send>,
    /// The queries since `answer` was set.
    counts: HashMap<Query, usize>,
    cache_time: Duration,
    /// By name.
    cached: HashMap<String, Cached>,
    /// How long each reply takes.
    delay: Duration,
    hangs_up_on_tcp: bool,
}

struct Cached {
    answer: Answer,
    expires: Instant,
}

impl State {
    /// Counts a query, and answers it from the cache if possible.
    fn take_query(&mut self, query: &Query) -> Answer {
        *self.counts.entry(query.clone()).or_default() += 1;
        self.cached.retain(|_, cached| Instant::now() < cached.expires);

        let look_up =
            || Cached { answer: (self.answer)(query), expires: Instant::now() + self.cache_time };
        self.cached.entry(query.name.clone()).or_insert_with(look_up).answer.clone()
    }
}

/// The server. Its threads sleep in their sockets until the process ends.
#[derive(Clone)]
pub struct Dns {
    state: Arc<Mutex<State>>,
}

impl Dns {
    pub fn new(address: SocketAddr) -> io::Result<Self> {
        let udp = UdpSocket::bind(address)?;
        let tcp = TcpListener::bind(address)?;

        let state = State {
            answer: Box::new(|_| Answer::NoSuchName),
            counts: HashMap::new(),
            cache_time: Duration::ZERO,
            cached: HashMap::new(),
            delay: Duration::ZERO,
            hangs_up_on_tcp: false,
        };
        let dns = Self { state: Arc::new(Mutex::new(state)) };

        let udp_server = dns.clone();
        let tcp_server = dns.clone();
        std::thread::spawn(move || udp_server.serve_udp(&udp));
        std::thread::spawn(move || tcp_server.serve_tcp(&tcp));
        Ok(dns)
    }

    /// Sets how queries are answered, and starts counting them afresh.
    pub fn set(&self, answer: impl Fn(&Query) -> Answer + Send + 'static) {
        let mut state = self.state.lock().unwrap();
        state.answer = Box::new(answer);
        state.counts.clear();
    }

    /// Empties the cache. From now on, the answer for a name is repeated to everybody for this
    /// long.
    pub fn cache_for(&self, time: Duration) {
        let mut state = self.state.lock().unwrap();
        state.cache_time = time;
        state.cached.clear();
    }

    /// From now on, each reply is sent this long after its query.
    pub fn delay_by(&self, delay: Duration) {
        self.state.lock().unwrap().delay = delay;
    }

    /// From now on, a connection over TCP is closed as soon as its query has been counted.
    pub fn hang_up_on_tcp(&self) {
        self.state.lock().unwrap().hangs_up_on_tcp = true;
    }

    fn delay(&self) -> Duration {
        self.state.lock().unwrap().delay
    }

    pub fn has_cached(&self) -> bool {
        !self.state.lock().unwrap().cached.is_empty()
    }

    /// How many of the queries since the last [`Self::set`] match.
    pub fn count(&self, matches: impl Fn(&Query) -> bool) -> usize {
        let state = self.state.lock().unwrap();
        state.counts.iter().filter(|(query, _)| matches(query)).map(|(_, count)| count).sum()
    }

    fn serve_udp(&self, socket: &UdpSocket) {
        let mut buffer = [0; 1500];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            let Some(reply) = self.reply(&buffer[..length], from.ip(), Transport::Udp) else {
                continue;
            };

            let delay = self.delay();
            if delay.is_zero() {
                let _ = socket.send_to(&reply, from);
                continue;
            }

            // In a thread, so that the delays of several queries do not add up.
            let socket = socket.try_clone().unwrap();
            std::thread::spawn(move || {
                std::thread::sleep(delay);
                socket.send_to(&reply, from)
            });
        }
    }

    fn serve_tcp(&self, listener: &TcpListener) {
        for stream in listener.incoming().flatten() {
            let server = self.clone();
            std::thread::spawn(move || server.serve_connection(stream));
        }
    }

    /// Over TCP, each message follows its length in two bytes.
    fn serve_connection(&self, mut stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        loop {
            let mut length = [0; 2];
            stream.read_exact(&mut length)?;
            let mut query = vec![0; usize::from(u16::from_be_bytes(length))];
            stream.read_exact(&mut query)?;

            let reply = self.reply(&query, stream.peer_addr()?.ip(), Transport::Tcp);
            if self.state.lock().unwrap().hangs_up_on_tcp {
                return Ok(());
            }

            if let Some(reply) = reply {
                std::thread::sleep(self.delay());
                stream.write_all(&(reply.len() as u16).to_be_bytes())?;
                stream.write_all(&reply)?;
            }
        }
    }

    /// `None` if the message is malformed, or the answer is silence.
    fn reply(&self, message: &[u8], from: IpAddr, transport: Transport) -> Option<Vec<u8>> {
        let request = Request::parse(message, from, transport)?;
        let answer = self.state.lock().unwrap().take_query(&request.query);
        request.encode_reply(answer)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Transport {
    Udp,
    Tcp,
}

/// A query, and the parts of its message that the reply depends on.
struct Request<'a> {
    query: Query,
    id: u16,
    /// The name, the type and the class, which the reply repeats.
    question: &'a [u8],
    max_reply_bytes: usize,
}

impl<'a> Request<'a> {
    fn parse(message: &'a [u8], from: IpAddr, transport: Transport) -> Option<Self> {
        let (header, body) = message.split_first_chunk::<HEADER_BYTES>()?;
        let [id_high, id_low, .., additional_records] = *header;

        let (name, after_name) = decode_name(body)?;
        let [_, record_type, _, _, ref additional @ ..] = *after_name else { return None };
        let question = &body[..body.len() - additional.len()];

        let over_tcp = transport == Transport::Tcp;
        let max_reply_bytes = match *additional {
            _ if over_tcp => u16::MAX.into(),
            // EDNS0 states the size in an otherwise empty record.
            [0, 0, OPT, high, low, 0, 0, 0, 0, 0, 0] => u16::from_be_bytes([high, low]).into(),
            _ => PLAIN_UDP_BYTES,
        };

        let query = Query {
            from,
            name,
            is_a: record_type == A,
            has_edns: additional_records > 0,
            over_tcp,
        };
        Some(Self { query, id: u16::from_be_bytes([id_high, id_low]), question, max_reply_bytes })
    }

    fn encode_reply(&self, answer: Answer) -> Option<Vec<u8>> {
        let mut flags = REPLY_FLAGS | answer.response_code();
        let mut id = self.id;
        let mut records = Vec::new();
        match answer {
            Answer::Silence => return None,
            Answer::UseTcp => flags |= TRUNCATED,
            Answer::Addresses(ips) => records = self.address_records(&NAME_OF_QUESTION, ips),
            Answer::WrongId(ips) => {
                id = !id;
                records = self.address_records(&NAME_OF_QUESTION, ips);
            }
            Answer::Alias(target, ips) => {
                let target = encode_name(target);
                records.push(encode_record(&NAME_OF_QUESTION, CNAME, &target));
                records.extend(self.address_records(&target, ips));
            }
            _ => {}
        }

        let mut body = self.question.to_vec();
        let mut answers = 0;
        for record in records {
            if HEADER_BYTES + body.len() + record.len() > self.max_reply_bytes {
                flags |= TRUNCATED;
                break;
            }
            body.extend(record);
            answers += 1;
        }

        // The header ends with the numbers of questions, answers, authorities and additions.
        let header = [id, flags, 1, answers, 0, 0].map(u16::to_be_bytes).concat();
        Some([header, body].concat())
    }

    /// The records for the addresses of the family that was asked for, in a random order.
    fn address_records(&self, name: &[u8], mut ips: Vec<IpAddr>) -> Vec<Vec<u8>> {
        fastrand::shuffle(&mut ips);
        ips.retain(|ip| ip.is_ipv4() == self.query.is_a);

        let record = |ip: IpAddr| match ip {
            IpAddr::V4(ip) => encode_record(name, A, &ip.octets()),
            IpAddr::V6(ip) => encode_record(name, AAAA, &ip.octets()),
        };
        ips.into_iter().map(record).collect()
    }
}

fn encode_record(name: &[u8], record_type: u8, data: &[u8]) -> Vec<u8> {
    let class_internet = [0, 1];
    let ttl = [0; 4];
    [name, &[0, record_type], &class_internet, &ttl, &[0, data.len() as u8], data].concat()
}

/// Each label of a name follows its length, and an empty label ends the name.
fn encode_name(name: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for label in name.split('.').chain([""]) {
        bytes.push(label.len() as u8);
        bytes.extend(label.as_bytes());
    }
    bytes
}

/// Returns the name at the beginning of the bytes, and what follows it.
fn decode_name(mut bytes: &[u8]) -> Option<(String, &[u8])> {
    let mut labels = Vec::new();
    loop {
        let (&length, rest) = bytes.split_first()?;
        if length == 0 {
            return Some((labels.join("."), rest));
        }

        let (label, rest) = rest.split_at_checked(length.into())?;
        labels.push(String::from_utf8_lossy(label));
        bytes = rest;
    }
}
