//! The connections that wait for their clients, in the order in which they fell silent.

use crate::http::session::Session;
use crate::sys::poller::Poller;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A connection that is silent for this long is closed, also in the middle of a head.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// The least time between two searches for connections whose time is up.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

pub struct Parked {
    poller: Arc<Poller>,
    /// By their tokens in the poller, which ascend.
    sessions: BTreeMap<u64, Silent>,
    next_token: u64,
    next_sweep: Option<Instant>,
}

struct Silent {
    session: Box<Session>,
    since: Instant,
}

impl Silent {
    fn expiry(&self) -> Instant {
        self.session.connection.input.deadline.min(self.since + IDLE_TIMEOUT)
    }
}

impl Parked {
    /// Tokens below `first_token` are left to others who use the poller.
    pub fn new(poller: Arc<Poller>, first_token: u64) -> Self {
        Self { poller, sessions: BTreeMap::new(), next_token: first_token, next_sweep: None }
    }

    /// Closes the connection instead if the kernel has no memory for watching it.
    pub fn insert(&mut self, session: Box<Session>) {
        if self.poller.add(&*session.connection.socket, self.next_token).is_err() {
            return;
        }
        let silent = Silent { session, since: Instant::now() };
        self.next_sweep = self.next_sweep.into_iter().chain([silent.expiry()]).min();
        self.sessions.insert(self.next_token, silent);
        self.next_token += 1;
    }

    pub fn remove(&mut self, token: u64) -> Option<Box<Session>> {
        let Silent { session, .. } = self.sessions.remove(&token)?;
        self.poller.remove(&*session.connection.socket);
        Some(session)
    }

    /// How many have been silent for at least this long.
    pub fn count_silent_for(&self, time: Duration) -> usize {
        self.sessions.values().take_while(|silent| silent.since.elapsed() >= time).count()
    }

    /// Removes the one that has been silent longest, if that is at least `time`.
    pub fn remove_silent_for(&mut self, time: Duration) -> Option<Box<Session>> {
        let (&token, silent) = self.sessions.first_key_value()?;
        if silent.since.elapsed() < time {
            return None;
        }
        self.remove(token)
    }

    /// Removes the slowest of those that are too slow for the memory that they hold.
    pub fn remove_slowest(&mut self) -> Option<Box<Session>> {
        let now = Instant::now();
        let sessions = self.sessions.iter_mut();
        let rates = sessions.filter_map(|(&token, it)| Some((it.session.slow_rate(now)?, token)));
        let (_, token) = rates.min()?;
        self.remove(token)
    }

    /// When [`Parked::remove_expired`] may next have work.
    pub fn next_sweep(&self) -> Option<Instant> {
        self.next_sweep
    }

    /// Removes those whose time is up.
    pub fn remove_expired(&mut self) -> impl Iterator<Item = Box<Session>> + use<> {
        let now = Instant::now();
        let mut expired = Vec::new();
        if self.next_sweep.is_some_and(|due| due <= now) {
            let is_expired =
                |(&token, silent): (&u64, &Silent)| (silent.expiry() < now).then_some(token);
            let tokens: Vec<u64> = self.sessions.iter().filter_map(is_expired).collect();
            expired.extend(tokens.into_iter().filter_map(|token| self.remove(token)));

            let earliest = self.sessions.values().map(Silent::expiry).min();
            self.next_sweep = earliest.map(|expiry| expiry.max(now + SWEEP_INTERVAL));
        }
        expired.into_iter()
    }
}
