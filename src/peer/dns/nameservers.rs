//! Asks one nameserver for the IPv4 and IPv6 addresses of one name: over UDP, and over TCP if the
//! reply is too long or UDP fails.
//!
//! If no reply comes, the packet may be lost, the port blocked or the server slow. So the query is
//! resent early, and TCP is tried after a second. But each attempt still waits for its reply for as
//! long as resolv.conf allows, and meanwhile the query is resent once a second.
//!
//! EDNS0 is the extension that allows UDP replies of more than 512 bytes.

use crate::peer::dns::message::{A, AAAA, DnsQuestion, DnsReply, Edns, MAX_ALIASES};
use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind::{Interrupted, WouldBlock};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

/// A query is sent up to three times; the last time without EDNS0, which some firewalls drop.
const UDP_ATTEMPTS: [Edns; 3] = [Edns::Offered, Edns::Offered, Edns::Omitted];
const UDP_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(330);

/// The pause between further queries, so that a network which has recovered is noticed before the
/// timeout is over.
const LATE_RESEND_EVERY: Duration = Duration::from_secs(1);

/// One for each early query of the two families.
const MAX_UDP_REPLIES: usize = 2 * UDP_ATTEMPTS.len();

/// Enough to read a reply that has arrived, or that directly follows the other family's.
const MIN_WAIT: Duration = Duration::from_millis(10);

/// Short, since even a slow server's kernel accepts at once, and many networks drop DNS over TCP.
const TCP_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Over TCP, each message follows its length.
const LENGTH_BYTES: usize = 2;

/// Enough for the longest message.
const BUFFER_BYTES: usize = LENGTH_BYTES + u16::MAX as usize;

/// An IP family, and its index in a pair of questions or replies.
#[derive(Clone, Copy)]
pub enum Family {
    Ipv4 = 0,
    Ipv6 = 1,
}

/// Returns the replies for both families. Only the `needed` one is insisted on, because many
/// networks drop the questions for the other family on purpose. `timeout` is how long the server
/// may take for a reply.
pub fn ask(server: SocketAddr, name: &[u8], needed: Family, timeout: Duration) -> [DnsReply; 2] {
    let mut name = name.to_vec();

    for _ in 0..=MAX_ALIASES {
        let mut inquiry = Inquiry::new(server, &name, needed);
        inquiry.collect_replies(timeout);

        match inquiry.needed_reply() {
            DnsReply::Alias(target) => name = target.clone(),
            _ => return inquiry.replies,
        }
    }
    [const { DnsReply::Failed("too many CNAMEs") }; 2]
}

/// The two questions about one name, and the best replies so far.
struct Inquiry<'a> {
    server: SocketAddr,
    questions: [DnsQuestion<'a>; 2],
    replies: [DnsReply; 2],
    needed: Family,
    buffer: Vec<u8>,
}

impl<'a> Inquiry<'a> {
    fn new(server: SocketAddr, name: &'a [u8], needed: Family) -> Self {
        // Unlike `fastrand`, `RandomState` is seeded by the system's generator, so a forger cannot
        // predict the id.
        let random_id = RandomState::new().hash_one(()) as u16;

        let questions = [A, AAAA].map(|kind| DnsQuestion { id: random_id ^ kind, name, kind });
        let replies = [DnsReply::Missing, DnsReply::Missing];
        Self { server, questions, replies, needed, buffer: vec![0; BUFFER_BYTES] }
    }

    fn needed_reply(&self) -> &DnsReply {
        &self.replies[self.needed as usize]
    }

    /// An error leaves replies missing, just like silence.
    fn collect_replies(&mut self, timeout: Duration) {
        let udp_deadline = Instant::now() + timeout;
        let socket = self.ask_over_udp();
        let is_unanswered = self.needed_reply().calls_for_retry();

        // TCP comes before the long wait, so that a blocked UDP port costs only a second.
        self.complete_over_tcp(timeout);

        if let (true, Ok(socket)) = (is_unanswered, socket) {
            let _ = self.keep_asking_over_udp(&socket, udp_deadline);
        }
    }

    /// Resends the queries until the needed one has a reply, or the deadline has come.
    fn keep_asking_over_udp(&mut self, socket: &UdpSocket, deadline: Instant) -> io::Result<()> {
        let is_unanswered = |inquiry: &Self| inquiry.needed_reply().calls_for_retry();
        self.receive_replies(socket, Instant::now(), is_unanswered)?;

        while is_unanswered(self) && time_left(deadline).is_some() {
            self.send_unanswered(socket, Edns::Offered)?;

            let resend_at = deadline.min(Instant::now() + LATE_RESEND_EVERY);
            self.receive_replies(socket, resend_at, is_unanswered)?;
        }
        Ok(())
    }

    /// Returns the socket, on which replies may still arrive.
    fn ask_over_udp(&mut self) -> io::Result<UdpSocket> {
        // A new socket gets a random port, and a connected one receives from the server only.
        let any_ip: IpAddr = match self.server {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let socket = UdpSocket::bind(SocketAddr::new(any_ip, 0))?;
        socket.connect(self.server)?;

        let is_any_missing = |inquiry: &Self| inquiry.replies.contains(&DnsReply::Missing);
        for edns in UDP_ATTEMPTS {
            self.send_unanswered(&socket, edns)?;
            self.receive_replies(&socket, Instant::now() + UDP_ATTEMPT_TIMEOUT, is_any_missing)?;
            if !self.needed_reply().calls_for_retry() {
                break;
            }
        }
        Ok(socket)
    }

    fn send_unanswered(&mut self, socket: &UdpSocket, edns: Edns) -> io::Result<()> {
        for (question, reply) in self.questions.iter().zip(&mut self.replies) {
            let query = match reply {
                DnsReply::Missing => question.to_query(edns),
                DnsReply::Unsupported => question.to_query(Edns::Omitted),
                _ => continue,
            };
            socket.send(&query)?;
            *reply = DnsReply::Missing;
        }
        Ok(())
    }

    /// Takes the replies that have arrived. While `should_wait` holds, it waits for more until the
    /// deadline.
    fn receive_replies(
        &mut self,
        socket: &UdpSocket,
        deadline: Instant,
        should_wait: fn(&Self) -> bool,
    ) -> io::Result<()> {
        for _ in 0..MAX_UDP_REPLIES {
            if !self.replies.iter().any(DnsReply::calls_for_retry) {
                break;
            }
            let wait = time_left(deadline).filter(|_| should_wait(self));
            socket.set_read_timeout(Some(wait.unwrap_or(MIN_WAIT)))?;

            match socket.recv(&mut self.buffer) {
                Ok(length) => self.take_reply(length),
                Err(error) if matches!(error.kind(), WouldBlock | Interrupted) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Keeps the first usable reply, so that a late truncated one does not replace that of TCP.
    fn take_reply(&mut self, length: usize) {
        let pairs = self.questions.iter().zip(&mut self.replies);
        for (question, reply) in pairs.filter(|(_, reply)| reply.calls_for_retry()) {
            if let Some(received) = question.read_reply(&self.buffer[..length]) {
                *reply = received;
            }
        }
    }

    /// Asks again where UDP has brought a truncated reply, or none for the needed family.
    fn complete_over_tcp(&mut self, timeout: Duration) {
        for (index, reply) in self.replies.iter_mut().enumerate() {
            let is_truncated = matches!(reply, DnsReply::Truncated(_));
            let is_lacking = index == self.needed as usize && reply.calls_for_retry();
            if is_truncated || is_lacking {
                match ask_over_tcp(self.server, &self.questions[index], timeout, &mut self.buffer) {
                    None | Some(DnsReply::Failed(_) | DnsReply::Unsupported) => {}
                    Some(better) => *reply = better,
                }
            }
        }
    }
}

fn ask_over_tcp(
    server: SocketAddr,
    question: &DnsQuestion<'_>,
    timeout: Duration,
    buffer: &mut [u8],
) -> Option<DnsReply> {
    let mut stream = TcpStream::connect_timeout(&server, TCP_CONNECT_TIMEOUT).ok()?;
    let deadline = Instant::now() + timeout;

    let query = question.to_query(Edns::Omitted);
    let query_length = (query.len() as u16).to_be_bytes();
    // This fits into the empty send buffer, so it does not block.
    stream.write_all(&[&query_length[..], &query].concat()).ok()?;

    let reply_length = |buffer: &[u8]| usize::from(u16::from_be_bytes([buffer[0], buffer[1]]));
    let mut filled = 0;
    while filled < LENGTH_BYTES || filled < LENGTH_BYTES + reply_length(buffer) {
        stream.set_read_timeout(Some(time_left(deadline)?)).ok()?;
        match stream.read(&mut buffer[filled..]) {
            Ok(0) | Err(_) => return None,
            Ok(length) => filled += length,
        }
    }
    question.read_reply(&buffer[LENGTH_BYTES..filled])
}

/// `None` instead of zero, which a socket does not accept as a timeout.
fn time_left(deadline: Instant) -> Option<Duration> {
    deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
}
