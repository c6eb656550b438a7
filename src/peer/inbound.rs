//! Serves one connection that a peer has opened: its exchanges, and the news that the peer pushes
//! between them.

use crate::core::exchange::{Exchange, Identity, NewsAgreement, NewsSupport, Next, Summary};
use crate::core::gossip::Event;
use crate::core::news::NewsReader;
use crate::core::wire::Refusal;
use crate::node::{Counter, Node};
use crate::peer::admission::PeerSlot;
use crate::peer::connection::Connection;
use crate::peer::error::{ExchangeError, SealFailure};
use crate::peer::exchange::run_exchange;
use crate::peer::first_turn::is_from_ready_member;
use crate::peer::news::NewsSink;
use crate::peer::sealed_stream::REFUSE_BUSY;
use crate::peer::sealing::begins_frame;
use crate::peer::socket::FIRST_LINE_TIMEOUT_MS;
use crate::peer::turn_reader::TurnReader;
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use std::io::{BufRead, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

/// How long a connection may be silent. Initiators give theirs up sooner.
const IDLE_TIMEOUT_MS: u64 = 75_000;

/// An exchange begins with `hello`, and no line of news begins with the same letter.
const FIRST_BYTE_OF_EXCHANGE: u8 = b'h';

/// A connection that has been accepted and admitted.
pub struct Inbound {
    pub sink: Arc<NewsSink>,
    pub slot: PeerSlot,
    pub tcp: Arc<TcpStream>,
    pub peer: SocketAddr,
    /// When the latest halt of this process (such as a VM pause) had ended, as of accepting the
    /// connection. After a further halt, the connection's input may be too old to use.
    pub resumed_at_ms: u64,
}

/// How many exchanges a connection may carry.
#[derive(PartialEq, Eq)]
pub enum Exchanges {
    One,
    Many,
}

impl Inbound {
    /// Serves the connection until it ends, and records a failure.
    pub fn serve(&self, exchanges: Exchanges) {
        if let Err(error) = self.try_serve(exchanges) {
            record_failure(&self.sink.node, self.peer, &error);
        }
    }

    fn try_serve(&self, exchanges: Exchanges) -> Result<(), ExchangeError> {
        let node = &self.sink.node;
        let own_address = self.tcp.local_addr()?;
        let Some(mut connection) = self.open()? else { return Ok(()) };
        let mut reader = TurnReader::new(node, &mut connection);

        // `Some` while the latest exchange has agreed on news.
        let mut news: Option<NewsReader> = None;
        loop {
            let still_has_slot = self.slot.begin_exchange();
            if !still_has_slot {
                return Ok(());
            }

            let support = if news.is_some() { NewsSupport::Agreed } else { NewsSupport::Offered };
            let summary = self.respond(&mut reader, own_address, support)?;

            let spoke_out_of_turn = !reader.buffer().is_empty();
            if spoke_out_of_turn || exchanges == Exchanges::One {
                return Ok(());
            }

            let has_agreed_on_news = summary.news == NewsAgreement::Agreed;
            news = if has_agreed_on_news { summary.peer.map(NewsReader::new) } else { None };
            self.slot.note_idle();

            let has_next_exchange = self.wait_for_exchange(&mut reader, &mut news)?;
            if !has_next_exchange {
                return Ok(());
            }
        }
    }

    /// Waits for the peer's first byte, and begins the handshake if the peer encrypts. Returns
    /// `None` if the peer has been asked to call again.
    fn open(&self) -> Result<Option<Box<Connection>>, ExchangeError> {
        let node = &self.sink.node;
        let mut connection = Connection::new(node, self.tcp.clone(), self.peer)?;
        connection.socket.resumed_at_ms = self.resumed_at_ms;
        connection.socket.is_unproven_caller = true;

        let first_byte = connection.socket.peek(FIRST_LINE_TIMEOUT_MS)?;
        let first_byte = first_byte.ok_or(ExchangeError::Closed)?;
        if connection.socket.is_stale() {
            // This process was halted while the call waited, so the call may be out of date. A
            // silent close would make a starting peer conclude that we are starting too.
            refuse_busy(&self.tcp);
            return Ok(None);
        }

        if node.secrets.keys.is_some() && begins_frame(first_byte) {
            let ip = self.peer.ip().to_canonical();
            connection.accept_session(|| self.slot.take_handshake_token(ip))?;
        }
        Ok(Some(connection))
    }

    /// Handles news until the peer begins an exchange. Returns false if the connection ends first,
    /// which is no failure.
    fn wait_for_exchange(
        &self,
        reader: &mut TurnReader<'_>,
        news: &mut Option<NewsReader>,
    ) -> Result<bool, ExchangeError> {
        let secrets = &self.sink.node.secrets;
        while reader.wait_for_more(IDLE_TIMEOUT_MS)
            && reader.connection.is_reusable(&secrets.key_ring())
        {
            // Unless news has been agreed on, whatever arrives begins an exchange.
            let Some(news) = news else { return Ok(true) };

            reader.fill_buf()?;
            while let Some(&first_byte) = reader.buffer().first() {
                if first_byte == FIRST_BYTE_OF_EXCHANGE {
                    return Ok(true);
                }
                self.sink.read_step(reader, news)?;

                // News restarts the idle time, but unlike an exchange it does not protect the
                // connection from eviction. The sender would miss our `ack`, and send again.
                self.slot.note_idle();
                reader.restart_limits();
            }
        }
        Ok(false)
    }

    /// Serves one exchange, and records its result.
    fn respond(
        &self,
        reader: &mut TurnReader<'_>,
        own_address: SocketAddr,
        news: NewsSupport,
    ) -> Result<Summary, ExchangeError> {
        let node = &self.sink.node;

        // An unencrypted call is read even if it is about to be refused. Closing with unread input
        // would reset the connection, and the refusal might be lost.
        let is_plain = !reader.connection.is_sealed();
        if is_plain {
            reader.fill_buf()?;
        }
        let is_caller_ready =
            is_plain && is_from_ready_member(reader.buffer(), &node.config.cluster);

        let result = if is_plain && node.secrets.requires_encryption() {
            reader.connection.refuse(Refusal::Protocol)?;
            Err(ExchangeError::Seal(SealFailure::Plain))
        } else {
            let mut exchange = Exchange::respond(Identity { news, ..node.identity() });
            run_exchange(reader, &mut exchange, Next::Listen)
        };

        match &result {
            Ok(summary) => {
                node.metrics.count(Counter::InSyncs);
                node.record_incoming_exchange(own_address, self.peer, summary);
            }
            Err(error) if is_caller_ready && error.is_incompatible() => {
                record_incompatible_member(node, self.peer, error);
            }
            Err(_) => {}
        }
        result
    }
}

/// Asks the peer to call again, if that is possible without waiting.
pub fn refuse_busy(mut tcp: &TcpStream) {
    if tcp.set_nonblocking(true).is_ok() {
        let _ = tcp.write_all(REFUSE_BUSY);
    }
}

/// Records that a ready peer has a map that we cannot get, which keeps this node from being ready.
fn record_incompatible_member(node: &Node, peer: SocketAddr, error: &ExchangeError) {
    let caller_ip = peer.ip().to_canonical();
    let may_be_caller = |member: &SocketAddr| {
        // Nodes on one machine all call from the same loopback address.
        let are_both_local = member.ip().is_loopback() && caller_ip.is_loopback();
        member.ip() == caller_ip || are_both_local
    };
    node.record_incompatible_peers(may_be_caller, &format_args!("exchange from {peer} {error}"));
}

fn record_failure(node: &Node, peer: SocketAddr, error: &ExchangeError) {
    // Reused pod addresses and port scans must not flood the log.
    static LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

    if matches!(error, ExchangeError::Refused(_) | ExchangeError::Seal(_)) {
        // The caller's own port is unknown, so we assume that it listens on the same port as we do.
        let port = node.config.peer_bind_addresses[0].port();
        node.send_event(Event::Refused(SocketAddr::new(peer.ip().to_canonical(), port)));
    }

    // A pod of ours that cannot finish its handshake in time is behind a full link.
    let ip = peer.ip().to_canonical();
    let is_unproven = matches!(error, ExchangeError::Seal(SealFailure::Unproven));
    if is_unproven && !ip.is_loopback() && node.is_member(ip) {
        node.transfers.note_slow_progress(node.uptime_ms());
    }

    match error {
        ExchangeError::Closed => {
            log::debug!("exchange from {peer} {error}");
            return;
        }
        ExchangeError::Refused(refusal) => node.metrics.count_refusal(*refusal),
        ExchangeError::Grammar(_) => node.metrics.count_refusal(Refusal::Grammar),
        ExchangeError::Seal(failure) => node.metrics.count(match failure {
            SealFailure::Plain => Counter::RefusedPlain,
            SealFailure::Key => Counter::RefusedKey,
            SealFailure::Unproven => Counter::RefusedUnproven,
            SealFailure::Message | SealFailure::Refused => Counter::RefusedSeal,
        }),
        ExchangeError::Io(_) => node.metrics.count(Counter::FailedInSyncs),
    }
    LOG.warn(format_args!("exchange from {peer} {error}"));
}
