//! Waiting for changes, across restarts of the sidecar.
//!
//! In a *long poll* the client sends the ETag that it has, and the sidecar holds back its response
//! until there is something newer or the time is up. So a client that has lost its connection only
//! has to ask again to learn what it has missed.

use crate::api::MAX_WAIT_MS;
use crate::cli::client::{ApiClient, ClientResponse};
use crate::cli::error::{CommandError, CommandResult, failed};
use crate::cli::ndjson::ACCEPT_NDJSON;
use crate::cli::output::note;
use std::cell::Cell;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The pause before an absent, starting or busy sidecar is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A sidecar that was started together with the command gets this long to begin listening.
const STARTUP_GRACE: Duration = Duration::from_secs(1);

/// How long a sidecar that has answered before may be absent.
const MAX_ABSENCE: Duration = Duration::from_secs(60);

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
enum Contact {
    NotYet,
    Made,
    Lost { since: Instant },
}

/// Reads from a sidecar that may come and go.
pub struct Poller<'a> {
    pub client: &'a ApiClient<'a>,
    retry_policy: RetryPolicy,
    contact: Cell<Contact>,
}

impl<'a> Poller<'a> {
    pub fn new(client: &'a ApiClient<'a>, retry_policy: RetryPolicy) -> Self {
        Self { client, retry_policy, contact: Cell::new(Contact::NotYet) }
    }

    /// A GET that is repeated until the sidecar can serve it.
    pub fn get(&self, target: &str) -> CommandResult<ClientResponse> {
        loop {
            if let Some(response) = self.poll(target, None, Duration::ZERO)? {
                return Ok(response);
            }
        }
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
        let contact = self.contact.get();
        // A request that is held back would not show that the sidecar is there.
        let wait = if matches!(contact, Contact::Made) { wait } else { Duration::ZERO };

        match self.send(target, etag, wait) {
            Ok(response) => {
                self.note_answer();
                if response.status != 503 {
                    return Ok(Some(response));
                }
                if let (Contact::NotYet, RetryPolicy::AfterFirstAnswer) =
                    (contact, self.retry_policy)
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

        // The sidecar heeds this only in reads by prefix.
        let mut headers = vec![ACCEPT_NDJSON];
        let quoted_etag = etag.map(|etag| format!("\"{etag}\""));
        if let Some(quoted_etag) = &quoted_etag {
            headers.push(("If-None-Match", quoted_etag));
        }
        self.client.get_with_headers(&target, &headers)
    }

    fn note_answer(&self) {
        if let Contact::Lost { .. } = self.contact.replace(Contact::Made) {
            note("the sidecar answers");
        }
    }

    /// Passes the error on if the command has waited long enough.
    fn retry_or_fail(&self, error: CommandError) -> CommandResult {
        let may_wait = match (self.contact.get(), self.retry_policy) {
            (Contact::NotYet, RetryPolicy::AfterFirstAnswer) => false,
            (Contact::NotYet, RetryPolicy::AlsoWhileStarting) => {
                self.client.started_at.elapsed() < STARTUP_GRACE
            }
            (Contact::NotYet | Contact::Made, _) => {
                note(&format!("{}; trying again", error.message.as_deref().unwrap_or_default()));
                self.contact.set(Contact::Lost { since: Instant::now() });
                true
            }
            (Contact::Lost { .. }, RetryPolicy::Unlimited) => true,
            (Contact::Lost { since }, _) => since.elapsed() < MAX_ABSENCE,
        };

        if may_wait { Ok(()) } else { Err(error) }
    }
}
