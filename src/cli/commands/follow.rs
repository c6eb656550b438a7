//! Follows the value of one key by long polling, across restarts of the sidecar.
//!
//! In a long poll the client sends the last ETag that it has seen, and the sidecar delays its
//! response until the key changes or the wait times out. So a client that has lost its connection
//! only has to repeat the request to learn what it has missed.

use super::scan::{ACCEPT_NDJSON, Reader};
use crate::api::MAX_WAIT_MS;
use crate::cli::client::{ApiClient, ClientResponse, map_target};
use crate::cli::error::{CommandError, CommandResult, failed};
use crate::cli::output::{note, reassure};
use std::cell::Cell;
use std::ops::ControlFlow;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The pause before an absent, starting or busy sidecar is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A sidecar that was started together with the command gets this long to begin listening.
const STARTUP_GRACE: Duration = Duration::from_secs(1);

/// How long a sidecar that has answered before may be absent.
const MAX_ABSENCE: Duration = Duration::from_secs(60);

/// Takes the value of a key, or `None` if the key is absent, and decides whether to go on.
type VisitValue<'a> = &'a mut dyn FnMut(Option<&[u8]>) -> CommandResult<ControlFlow<()>>;

/// Returns once the key is present, or fails when `--wait` runs out.
pub fn wait_for_value(poller: &LongPoller<'_>, key: &str) -> CommandResult {
    follow_key(poller, key, &mut |value| match value {
        Some(_) => Ok(ControlFlow::Break(())),
        None => Ok(ControlFlow::Continue(())),
    })
}

/// Visits the key's current value and each later one, until `visit` breaks or `--wait` runs out.
pub fn follow_key(poller: &LongPoller<'_>, key: &str, visit: VisitValue<'_>) -> CommandResult {
    let time_limit = poller.client.command_line().duration("wait")?.unwrap_or(Duration::MAX);
    let target = map_target([key]);

    let mut etag = None;
    // The first answer must come at once, even if the key is absent.
    let mut wait = Duration::ZERO;
    loop {
        match poller.poll(&target, etag.as_deref(), wait)? {
            Some(response) if matches!(response.status, 200 | 404) => {
                let value = (response.status == 200).then(|| response.value_of(key));
                if visit(value)?.is_break() {
                    return Ok(());
                }
                etag = response.etag;
            }
            Some(response) if response.status != 304 => return Err(failed(response.reason())),
            _ => {}
        }

        wait = time_limit.saturating_sub(poller.client.elapsed());
        if wait.is_zero() {
            return Err(failed(format!("timed out waiting for {key:?}")));
        }
    }
}

/// When a command asks again. All outlast [`MAX_ABSENCE`] once they have had an answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RetryPolicy {
    /// The first request has to succeed.
    AfterFirstAnswer,
    /// The sidecar may also be starting when the command begins.
    AlsoWhileStarting,
    /// The sidecar may be absent at any time, and for any time.
    Unlimited,
}

#[derive(Clone, Copy)]
enum Presence {
    NotYet,
    Answering,
    Lost { since: Instant },
}

/// Reads from a sidecar that may come and go.
pub struct LongPoller<'a> {
    client: &'a ApiClient<'a>,
    retry_policy: RetryPolicy,
    presence: Cell<Presence>,
}

impl<'a> LongPoller<'a> {
    pub fn new(client: &'a ApiClient<'a>, retry_policy: RetryPolicy) -> Self {
        Self { client, retry_policy, presence: Cell::new(Presence::NotYet) }
    }

    /// One long poll of up to `wait`, or as long as the sidecar allows. `target` has a query.
    ///
    /// Returns `None`, after a pause, if the sidecar is absent, starting or busy.
    pub fn poll(
        &self,
        target: &str,
        etag: Option<&str>,
        wait: Duration,
    ) -> CommandResult<Option<ClientResponse>> {
        let presence = self.presence.get();
        // A request that is held back would not show that the sidecar is there.
        let wait = if matches!(presence, Presence::Answering) { wait } else { Duration::ZERO };

        match self.send(target, etag, wait) {
            Ok(response) => {
                self.note_answer();
                if response.status != 503 {
                    return Ok(Some(response));
                }
                if let (Presence::NotYet, RetryPolicy::AfterFirstAnswer) =
                    (presence, self.retry_policy)
                {
                    return Err(failed(response.reason()));
                }
            }
            Err(error) => self.retry_or_fail(error)?,
        }

        sleep(RETRY_PAUSE);
        Ok(None)
    }

    fn send(
        &self,
        target: &str,
        etag: Option<&str>,
        wait: Duration,
    ) -> CommandResult<ClientResponse> {
        let mut target = target.to_owned();
        if !wait.is_zero() {
            // Rounded up, so that the time has passed when the response arrives.
            let wait_ms = (wait.as_millis() + 1).min(MAX_WAIT_MS.into()) as u64;
            target += &format!("&wait={wait_ms}ms");
        }

        // Of the map's routes, only reads by prefix heed this. Other routes would refuse it.
        let mut headers = Vec::from_iter(target.starts_with("/map").then_some(ACCEPT_NDJSON));
        let quoted_etag = etag.map(|etag| format!("\"{etag}\""));
        if let Some(quoted_etag) = &quoted_etag {
            headers.push(("If-None-Match", quoted_etag));
        }
        self.client.get_with_headers(&target, &headers)
    }

    fn note_answer(&self) {
        if let Presence::Lost { .. } = self.presence.replace(Presence::Answering) {
            reassure("the sidecar answers");
        }
    }

    /// Passes the error on if the command has waited long enough.
    fn retry_or_fail(&self, error: CommandError) -> CommandResult {
        let may_wait = match (self.presence.get(), self.retry_policy) {
            (Presence::NotYet, RetryPolicy::AfterFirstAnswer) => false,
            (Presence::NotYet, RetryPolicy::AlsoWhileStarting) => {
                self.client.elapsed() < STARTUP_GRACE
            }
            (Presence::NotYet | Presence::Answering, _) => {
                note(&format!("{}; trying again", error.message.as_deref().unwrap_or_default()));
                self.presence.set(Presence::Lost { since: Instant::now() });
                true
            }
            (Presence::Lost { .. }, RetryPolicy::Unlimited) => true,
            (Presence::Lost { since }, _) => since.elapsed() < MAX_ABSENCE,
        };

        if may_wait { Ok(()) } else { Err(error) }
    }
}

impl Reader for LongPoller<'_> {
    /// A GET that is repeated until the sidecar can serve it.
    fn read(&self, target: &str) -> CommandResult<ClientResponse> {
        loop {
            if let Some(response) = self.poll(target, None, Duration::ZERO)? {
                return Ok(response);
            }
        }
    }
}
