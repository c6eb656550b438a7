//! Asking nameservers directly: which ones, for which names, over UDP and TCP.

use crate::peer::dns::message::{A, AAAA, DnsQuestion, DnsReply, MAX_ALIASES, encode_name};
use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind::{Interrupted, WouldBlock};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::str::SplitAsciiWhitespace;
use std::time::{Duration, Instant};

/// Further `nameserver` lines are ignored, as resolv.conf(5) says.
const MAX_NAMESERVERS: usize = 3;

/// The rest of a longer line of resolv.conf or the hosts file is ignored. Kubernetes allows a search
/// list of 2 048 bytes.
const MAX_LINE_BYTES: u64 = 8 * 1024;

/// A query is sent up to three times; the last time without EDNS0, which some firewalls drop.
const EDNS_BY_ATTEMPT: [bool; 3] = [true, true, false];
const UDP_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(330);

/// For connecting, and again for the reply.
const TCP_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest message, with the length prefix that it has over TCP.
const BUFFER_BYTES: usize = 2 + u16::MAX as usize;

/// The full names to try and the nameservers to ask, both in order.
pub type SearchOrder = (Vec<Vec<u8>>, Vec<IpAddr>);

/// Reads resolv.conf(5), to look up `name`.
pub fn search_order(resolv_conf: impl Read, name: &str) -> SearchOrder {
    let mut servers = Vec::new();
    let mut domains = Vec::new();
    let mut ndots = 1;
    visit_lines(resolv_conf, &mut |mut words| match words.next() {
        Some("nameserver") if servers.len() < MAX_NAMESERVERS => {
            servers.extend(words.next().and_then(|ip| ip.parse::<IpAddr>().ok()))
        }
        Some("search" | "domain") if !name.ends_with('.') => {
            domains = words.map(str::to_owned).collect()
        }
        Some("options") => {
            let mut values = words.filter_map(|option| option.strip_prefix("ndots:")?.parse().ok());
            ndots = values.next_back().unwrap_or(ndots);
        }
        _ => {}
    });

    servers.resize(servers.len().max(1), Ipv4Addr::LOCALHOST.into());
    let is_qualified = name.split('.').count() > ndots;
    domains.insert(if is_qualified { 0 } else { domains.len() }, ".".to_owned());
    (domains.iter().filter_map(|domain| encode_name(name, domain)).collect(), servers)
}

/// Visits the words of each line of resolv.conf or the hosts file, without comments. Only one line is
/// held at a time: a hosts file that blocks advertisements has many megabytes.
pub fn visit_lines(file: impl Read, visit: &mut dyn FnMut(SplitAsciiWhitespace<'_>)) {
    let mut file = BufReader::new(file);
    let mut line = Vec::new();
    while let Ok(1..) = (&mut file).take(MAX_LINE_BYTES).read_until(b'\n', &mut line) {
        let text = String::from_utf8_lossy(&line);
        visit(text.split(['#', ';']).next().unwrap_or_default().split_ascii_whitespace());

        if !line.ends_with(b"\n") && file.skip_until(b'\n').is_err() {
            return;
        }
        line.clear();
    }
}

/// Asks one server for A and AAAA records, and returns the replies in that order. Only the question with
/// the index `needed` is repeated if it goes unanswered: many networks drop the other one on purpose.
pub fn ask(server: SocketAddr, name: &[u8], needed: usize) -> [DnsReply; 2] {
    let mut name = name.to_vec();
    let mut buffer = vec![0; BUFFER_BYTES];
    for _ in 0..=MAX_ALIASES {
        // Unlike `fastrand`, this is keyed by the system's random generator, so a forger cannot predict it.
        let id = RandomState::new().hash_one(()) as u16;
        let questions = [A, AAAA].map(|kind| DnsQuestion { id: id ^ kind, name: &name, kind });
        let mut replies = [DnsReply::Missing, DnsReply::Missing];
        // An error leaves replies missing, just like silence.
        let _ = ask_over_udp(server, &questions, needed, &mut replies, &mut buffer);
        for (index, reply) in replies.iter_mut().enumerate() {
            if matches!(reply, DnsReply::Truncated(_)) || index == needed && is_pending(reply) {
                match ask_over_tcp(server, &questions[index], &mut buffer) {
                    None | Some(DnsReply::Failed(_) | DnsReply::Unsupported) => {}
                    Some(better) => *reply = better,
                }
            }
        }
        match &replies[needed] {
            DnsReply::Alias(target) => name = target.clone(),
            _ => return replies,
        }
    }
    [const { DnsReply::Failed("too many CNAMEs") }; 2]
}

fn is_pending(reply: &DnsReply) -> bool {
    matches!(reply, DnsReply::Missing | DnsReply::Unsupported)
}

fn ask_over_udp(
    server: SocketAddr,
    questions: &[DnsQuestion<'_>; 2],
    needed: usize,
    replies: &mut [DnsReply; 2],
    buffer: &mut [u8],
) -> io::Result<()> {
    // A new socket gets a random port, and a connected one receives from the server only.
    let any = if server.is_ipv4() { IpAddr::from([0u8; 4]) } else { IpAddr::from([0u8; 16]) };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
    socket.connect(server)?;
    for with_edns in EDNS_BY_ATTEMPT {
        for (question, reply) in questions.iter().zip(&mut *replies).filter(|it| is_pending(it.1)) {
            socket.send(&question.to_query(with_edns && matches!(reply, DnsReply::Missing)))?;
            *reply = DnsReply::Missing;
        }
        let deadline = Instant::now() + UDP_ATTEMPT_TIMEOUT;
        while replies.iter().any(|reply| matches!(reply, DnsReply::Missing)) {
            let Some(left) = time_left(deadline) else { break };
            socket.set_read_timeout(Some(left))?;
            let length = match socket.recv(buffer) {
                Err(error) if matches!(error.kind(), WouldBlock | Interrupted) => continue,
                length => length?,
            };
            for (question, reply) in questions.iter().zip(&mut *replies) {
                if let Some(read) = question.read_reply(&buffer[..length]) {
                    *reply = read;
                }
            }
        }
        if !is_pending(&replies[needed]) {
            break;
        }
    }
    Ok(())
}

fn ask_over_tcp(
    server: SocketAddr,
    question: &DnsQuestion<'_>,
    buffer: &mut [u8],
) -> Option<DnsReply> {
    let mut stream = TcpStream::connect_timeout(&server, TCP_TIMEOUT).ok()?;
    let query = question.to_query(false);
    let deadline = Instant::now() + TCP_TIMEOUT;
    // This fits into the empty send buffer, so it does not block.
    stream.write_all(&[&(query.len() as u16).to_be_bytes()[..], &query].concat()).ok()?;
    let mut filled = 0;
    while filled < 2 + usize::from(u16::from_be_bytes([buffer[0], buffer[1]])) {
        stream.set_read_timeout(Some(time_left(deadline)?)).ok()?;
        filled += stream.read(&mut buffer[filled..]).ok().filter(|&read| read > 0)?;
    }
    question.read_reply(&buffer[2..filled])
}

fn time_left(deadline: Instant) -> Option<Duration> {
    deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
}
