//! The *parked* connections: those that wait, without a thread, for their clients to send more.
//!
//! The poller watches each of them under a token. Tokens only ascend, so their order is also the
//! order in which the connections fell silent.

use crate::http::session::Session;
use crate::sys::poller::Poller;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A connection that is silent for this long is closed, even in the middle of a head.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// At the limit on connections, one that has been silent for this long is closed to make room. Its
/// client may be just about to use it, but the longer the silence, the less likely that is.
pub const LONG_SILENCE: Duration = Duration::from_secs(10);

/// Applies instead of [`LONG_SILENCE`] if new connections keep waiting all the same.
pub const SHORT_SILENCE: Duration = Duration::from_secs(1);

/// The least time between two sweeps, the searches for connections whose time is up.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

pub struct Parked {
    poller: Arc<Poller>,
    by_token: BTreeMap<u64, ParkedSession>,
    next_token: u64,
    next_sweep: Option<Instant>,
}

struct ParkedSession {
    session: Box<Session>,
    silent_since: Instant,
}

impl ParkedSession {
    fn expiry(&self) -> Instant {
        self.session.connection.input.deadline.min(self.silent_since + IDLE_TIMEOUT)
    }
}

impl Parked {
    /// Tokens below `first_token` are left to other users of the poller.
    pub fn new(poller: Arc<Poller>, first_token: u64) -> Self {
        Self { poller, by_token: BTreeMap::new(), next_token: first_token, next_sweep: None }
    }

    /// Parks a session, or closes it if the kernel has no memory for watching its socket.
    pub fn insert(&mut self, session: Box<Session>) {
        if self.poller.add(&*session.connection.socket, self.next_token).is_err() {
            return;
        }

        let parked = ParkedSession { session, silent_since: Instant::now() };
        let expiry = parked.expiry();
        if self.next_sweep.is_none_or(|due| expiry < due) {
            self.next_sweep = Some(expiry);
        }

        self.by_token.insert(self.next_token, parked);
        self.next_token += 1;
    }

    pub fn remove(&mut self, token: u64) -> Option<Box<Session>> {
        let session = self.by_token.remove(&token)?.session;
        self.poller.remove(&*session.connection.socket);
        Some(session)
    }

    /// How many sessions have been silent for at least `time`.
    pub fn count_silent_for(&self, time: Duration) -> usize {
        self.by_token.values().take_while(|parked| parked.silent_since.elapsed() >= time).count()
    }

    /// Removes the session that has been silent longest, if its silence has lasted at least `time`.
    pub fn remove_silent_for(&mut self, time: Duration) -> Option<Box<Session>> {
        let (&token, oldest) = self.by_token.first_key_value()?;
        if oldest.silent_since.elapsed() < time {
            return None;
        }
        self.remove(token)
    }

    /// Removes the slowest session among those that hold request memory and send too slowly.
    pub fn remove_slowest(&mut self) -> Option<Box<Session>> {
        let now = Instant::now();
        let too_slow = self.by_token.iter_mut().filter_map(|(&token, parked)| {
            let rate = parked.session.measure_slow_rate(now)?;
            Some((rate, token))
        });

        let (_, token) = too_slow.min()?;
        self.remove(token)
    }

    /// When [`Parked::remove_expired`] may next have work.
    pub fn next_sweep(&self) -> Option<Instant> {
        self.next_sweep
    }

    /// Removes the sessions whose time is up, if a sweep is due.
    pub fn remove_expired(&mut self) -> impl Iterator<Item = Box<Session>> + use<> {
        let now = Instant::now();
        if self.next_sweep.is_none_or(|due| now < due) {
            return Vec::new().into_iter();
        }

        let expired = self.by_token.iter().filter(|(_, parked)| parked.expiry() < now);
        let tokens: Vec<u64> = expired.map(|(&token, _)| token).collect();
        let sessions: Vec<_> = tokens.into_iter().filter_map(|token| self.remove(token)).collect();

        let next_expiry = self.by_token.values().map(ParkedSession::expiry).min();
        self.next_sweep = next_expiry.map(|expiry| expiry.max(now + SWEEP_INTERVAL));
        sessions.into_iter()
    }
}
