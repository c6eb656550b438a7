//! What a node concludes when a peer's call fails: which counter rises, what the log says, and
//! whether the caller keeps this node from being ready.

use crate::core::gossip::Event;
use crate::core::wire::Refusal;
use crate::node::{Counter, Node};
use crate::peer::connection::Connection;
use crate::peer::error::{EncryptionFailure, ExchangeError};
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

/// Both sides give a handshake up after the same time, so the caller's close may follow our
/// timeout.
const CLOSE_GRACE: Duration = Duration::from_millis(250);

/// Records that a ready peer has a map that we cannot get, which keeps this node from being ready.
pub fn record_if_incompatible(
    node: &Node,
    peer: SocketAddr,
    is_ready: bool,
    error: &ExchangeError,
) {
    if !is_ready || !error.is_incompatible() {
        return;
    }

    let is_caller = |member: &SocketAddr| may_be_caller(member, peer.ip().to_canonical());
    node.record_incompatible_peers(is_caller, &format_args!("exchange from {peer} {error}"));
}

/// Whether a call from this IP address may come from the member.
pub fn may_be_caller(member: &SocketAddr, caller_ip: IpAddr) -> bool {
    // Nodes on one machine all call from the same loopback address.
    let are_both_local = member.ip().is_loopback() && caller_ip.is_loopback();
    member.ip() == caller_ip || are_both_local
}

/// Counts and logs the failure that has ended a connection, and tells the scheduler of a refusal.
pub fn record_failure(node: &Node, connection: &mut Connection, error: &ExchangeError) {
    // Reused pod addresses and port scans must not flood the log.
    static LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

    let peer = connection.peer;
    if matches!(error, ExchangeError::Refused(_) | ExchangeError::Encryption(_)) {
        // The caller's own port is unknown, so we assume that it listens on the same port as we do.
        let port = node.config.peer_bind_addresses[0].port();
        node.send_event(Event::Refused(SocketAddr::new(peer.ip().to_canonical(), port)));
    }

    // A pod of ours that cannot finish its handshake in time is behind a saturated network. A pod
    // that closes the connection says nothing about the network: it may simply have exited.
    let ip = peer.ip().to_canonical();
    let is_unproven = matches!(error, ExchangeError::Encryption(EncryptionFailure::Unproven));
    let may_be_slow = is_unproven && !ip.is_loopback() && node.is_member(ip);
    let socket = &mut connection.socket;
    if may_be_slow && socket.try_hold_thread() && !closes_promptly(&socket.tcp) {
        node.large_records.note_slow_progress(node.uptime_ms());
    }

    match error {
        ExchangeError::Closed => {
            log::debug!("exchange from {peer} {error}");
            return;
        }
        ExchangeError::Refused(refusal) => node.metrics.count_refusal(*refusal),
        ExchangeError::Grammar(_) => node.metrics.count_refusal(Refusal::Grammar),
        ExchangeError::Encryption(failure) => node.metrics.count(match failure {
            EncryptionFailure::Plain => Counter::RefusedPlain,
            EncryptionFailure::Key => Counter::RefusedKey,
            EncryptionFailure::Unproven => Counter::RefusedUnproven,
            EncryptionFailure::Message | EncryptionFailure::Refused => Counter::RefusedEncryption,
        }),
        ExchangeError::Io(_) => node.metrics.count(Counter::FailedInSyncs),
    }
    LOG.warn(format_args!("exchange from {peer} {error}"));
}

/// Whether the peer has closed the connection, or does so within [`CLOSE_GRACE`].
fn closes_promptly(tcp: &TcpStream) -> bool {
    match tcp.set_read_timeout(Some(CLOSE_GRACE)).and_then(|()| tcp.peek(&mut [0])) {
        Ok(bytes) => bytes == 0,
        Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::node::Secrets;
    use crate::node::memory::ThreadPurpose;
    use crate::peer::thread_claim::ThreadClaim;
    use crate::sys::parking::Parking;
    use std::net::{Shutdown, TcpListener};
    use std::sync::Arc;

    #[test]
    fn only_a_handshake_that_times_out_shows_a_slow_network() {
        let config = Config::new(|_| None).unwrap();
        let secrets = Secrets::load(&config).unwrap();
        let node = Arc::new(Node::new(config, secrets, Default::default()));
        let parking = Parking::start("test").unwrap();
        let peer = SocketAddr::from(([10, 0, 0, 2], 46747));
        node.state().members.set_listed(&[peer], 0);

        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        for has_closed in [true, false] {
            let caller = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (tcp, _) = listener.accept().unwrap();
            if has_closed {
                caller.shutdown(Shutdown::Both).unwrap();
            }

            let thread = ThreadClaim::new(&parking, peer.ip(), ThreadPurpose::Incoming);
            let mut connection = Connection::new(&node, Arc::new(tcp), peer, None, thread).unwrap();
            let error = ExchangeError::Encryption(EncryptionFailure::Unproven);
            record_failure(&node, &mut connection, &error);
            assert_eq!(node.is_network_slow(), !has_closed);
        }
    }
}
