//! Following all keys with a prefix.
//!
//! The sidecar tells what has changed since an ETag. If it cannot, because it has restarted or too
//! much has changed, all keys are read again, and those that are no longer among them are gone.

use super::long_poll::Poller;
use super::scan::scan;
use crate::cli::client::with_parameter;
use crate::cli::error::{CommandResult, failed};
use crate::cli::ndjson::{JsonLine, visit_lines};
use std::collections::BTreeSet;
use std::time::Duration;

/// Takes the state of a key, which may be the same as before.
type VisitState<'a> = &'a mut dyn FnMut(JsonLine) -> CommandResult;

/// Whether a write of the value that a key already has counts as a change.
#[derive(Clone, Copy)]
pub enum Rewrites {
    Include,
    Skip,
}

/// Where the follower stands after a step.
#[derive(Clone, Copy)]
pub enum Progress {
    /// Nothing has changed while it waited.
    Quiet,
    /// Keys have changed. The states visited so far are the sidecar's at one instant.
    CaughtUp,
    /// The sidecar may have more changes.
    Behind,
    /// The sidecar is absent, starting or busy.
    Unanswered,
}

pub struct PrefixFollower<'a> {
    poller: &'a Poller<'a>,
    prefix: &'a str,
    target: String,
    /// How far the changes have been visited.
    etag: Option<String>,
    /// The keys that the visitor takes for present.
    present: BTreeSet<String>,
}

impl<'a> PrefixFollower<'a> {
    /// Those of the keys in `present` that the sidecar lacks are visited as gone.
    pub fn new(
        poller: &'a Poller<'a>,
        prefix: &'a str,
        rewrites: Rewrites,
        present: BTreeSet<String>,
    ) -> Self {
        let route = match rewrites {
            Rewrites::Include => "/map",
            Rewrites::Skip => "/map?changed=true",
        };
        Self {
            poller,
            prefix,
            target: with_parameter(route, "prefix", prefix),
            etag: None,
            present,
        }
    }

    /// Visits the next changes, for which it waits up to `wait`. The first call visits all keys.
    pub fn advance(&mut self, wait: Duration, visit: VisitState<'_>) -> CommandResult<Progress> {
        // Only a request that waits gets the changes, instead of a page of all keys.
        let wait = wait.max(Duration::from_millis(1));
        let response = match &self.etag {
            Some(etag) => self.poller.poll(&self.target, Some(etag), wait)?,
            // Only the ETag is used. Taking it before reading all keys ensures that no change in
            // between is missed.
            None => Some(self.poller.get(&format!("{}&limit=1", self.target))?),
        };
        let Some(response) = response else { return Ok(Progress::Unanswered) };

        let progress = match response.status {
            304 => Progress::Quiet,
            200 if response.is_delta => {
                visit_lines(&response.body, &mut |_, state| self.pass_on(state, visit))?;
                if response.has_more { Progress::Behind } else { Progress::CaughtUp }
            }
            // A 413 stands for a value that has to be read alone, which a scan does.
            200 | 413 => {
                self.rescan(visit)?;
                Progress::Behind
            }
            _ => return Err(failed(response.reason())),
        };

        self.etag = response.etag.or(self.etag.take());
        Ok(progress)
    }

    fn rescan(&mut self, visit: VisitState<'_>) -> CommandResult {
        let mut not_seen_again = std::mem::take(&mut self.present);
        scan(self.poller, self.prefix, &mut |_, state| {
            not_seen_again.remove(&state.key);
            self.pass_on(state, visit)
        })?;

        for key in not_seen_again {
            visit(JsonLine { key, value: None, ..JsonLine::default() })?;
        }
        Ok(())
    }

    fn pass_on(&mut self, state: JsonLine, visit: VisitState<'_>) -> CommandResult {
        if state.value.is_some() {
            self.present.insert(state.key.clone());
        } else {
            self.present.remove(&state.key);
        }
        visit(state)
    }
}
