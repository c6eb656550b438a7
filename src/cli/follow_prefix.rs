//! Follows all keys with a prefix by long polling, for `watch --prefix` and `mirror`.
//!
//! The follower sends an ETag, and the sidecar answers with the changes since that ETag. The
//! sidecar cannot do so after a restart, or if too much has changed. The follower then reads all
//! keys again, and reports as deleted each key that it knew before and no longer finds.
//!
//! But a sidecar that has started without the map lacks keys that nobody has deleted. So while the
//! sidecar reports the problem `keys_missing`, the follower *keeps* the keys that it no longer
//! finds: it does not report them as deleted, and does not replace their values by defaults. Writes
//! and deletions that happen while the follower is watching are reported as usual.

use super::client::with_parameter;
use super::error::{CommandResult, failed};
use super::follow::LongPoller;
use super::output::note;
use super::scan::{JsonLine, scan, visit_lines};
use crate::api::problems::{PENDING_MARK, ProblemKind};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How often a follower that keeps keys asks whether the sidecar still may lack some.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(2);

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
pub enum FollowerState {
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
    poller: &'a LongPoller<'a>,
    prefix: &'a str,
    target: String,
    /// How far the changes have been visited.
    etag: Option<String>,
    /// The keys that the visitor takes for present.
    present: BTreeSet<String>,
    /// Those of them for which the sidecar has no written value.
    kept: BTreeSet<String>,
    /// What the sidecar has instead, for some of the kept keys.
    defaults: Vec<JsonLine>,
    /// Set while the sidecar may lack keys: when it was last asked about that.
    keys_missing_at: Option<Instant>,
}

impl<'a> PrefixFollower<'a> {
    /// Those of the keys in `present` that the sidecar lacks are visited as gone.
    pub fn new(
        poller: &'a LongPoller<'a>,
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
            kept: BTreeSet::new(),
            defaults: Vec::new(),
            keys_missing_at: None,
        }
    }

    /// Whether the sidecar may lack keys, so that none is taken for gone unless it is seen to go.
    pub fn is_keeping(&self) -> bool {
        self.keys_missing_at.is_some()
    }

    /// Goes on from an earlier follower that was keeping keys.
    pub fn resume_keeping(&mut self) {
        self.keys_missing_at = Some(Instant::now());
    }

    /// Visits the next changes, for which it waits up to `wait`. The first call visits all keys.
    pub fn advance(
        &mut self,
        wait: Duration,
        visit: VisitState<'_>,
    ) -> CommandResult<FollowerState> {
        // Only a request that waits gets the changes, instead of a page of all keys.
        let wait = wait.max(Duration::from_millis(1));
        let wait = if self.is_keeping() { wait.min(ASK_AGAIN_AFTER) } else { wait };
        let response = match &self.etag {
            Some(etag) => self.poller.poll(&self.target, Some(etag), wait)?,
            // Only the ETag is used. Taking it before reading all keys ensures that no change in
            // between is missed.
            None => Some(self.poller.get(&format!("{}&limit=1", self.target))?),
        };
        let Some(response) = response else { return Ok(FollowerState::Unanswered) };

        let standing = match response.status {
            304 => FollowerState::Quiet,
            200 if response.is_delta => {
                visit_lines(&response.body, &mut |_, state| self.pass_on_change(state, visit))?;
                if response.has_more { FollowerState::Behind } else { FollowerState::CaughtUp }
            }
            // A 413 stands for a value that has to be read alone, which a scan does.
            200 | 413 => {
                self.rescan(visit)?;
                FollowerState::Behind
            }
            _ => return Err(failed(response.reason())),
        };

        self.etag = response.etag.or(self.etag.take());

        if self.keys_missing_at.is_some_and(|at| at.elapsed() >= ASK_AGAIN_AFTER) {
            self.keys_missing_at = Some(Instant::now());
            if !self.may_lack_keys()? {
                self.rescan(visit)?;
                return Ok(FollowerState::Behind);
            }
        }
        Ok(standing)
    }

    fn rescan(&mut self, visit: VisitState<'_>) -> CommandResult {
        // The sidecar may get the map during the scan, or restart without it.
        let may_lack_keys_before = self.may_lack_keys()?;

        self.kept.clone_from(&self.present);
        self.defaults.clear();
        scan(self.poller, self.prefix, &mut |_, state| {
            if state.is_default && self.would_displace_kept(&state.key) {
                self.defaults.push(state);
                return Ok(());
            }
            self.pass_on(state, visit)
        })?;

        if may_lack_keys_before || self.may_lack_keys()? {
            self.keys_missing_at = Some(Instant::now());
            note(&format!(
                "the sidecar may lack keys (keys_missing), so absent keys are not treated as \
                 deleted until the sidecar has the map or reaches a peer; keeping {}",
                self.kept.len()
            ));
            return Ok(());
        }

        if self.keys_missing_at.take().is_some() {
            note(
                "the sidecar no longer says that keys may be missing; keys that it lacks are \
                 treated as deleted",
            );
        }
        for default in std::mem::take(&mut self.defaults) {
            self.pass_on(default, visit)?;
        }
        while let Some(key) = self.kept.first().cloned() {
            self.pass_on(JsonLine { key, value: None, ..JsonLine::default() }, visit)?;
        }
        Ok(())
    }

    /// A sidecar before version 0.3 has no list of problems, and is believed.
    fn may_lack_keys(&self) -> CommandResult<bool> {
        let problems = self.read_text("/problems")?;
        let has = |kind: ProblemKind| {
            let mut names = problems.lines().map(|line| line.trim_start_matches(PENDING_MARK));
            names.any(|line| line.split(':').next() == Some(kind.name()))
        };
        if has(ProblemKind::KeysMissing) || !self.is_keeping() {
            return Ok(has(ProblemKind::KeysMissing));
        }

        // The problem also ends after an hour, although the pod is still cut off.
        let peers = self.read_text("/peers")?;
        let is_reached = |peer: &str| {
            peer.split(' ').any(|field| field == "failures=0") && !peer.contains("state=unknown")
        };
        let is_alone =
            peers.is_empty() && !has(ProblemKind::DnsFailing) && !has(ProblemKind::NotListed);
        Ok(!is_alone && !peers.lines().any(is_reached))
    }

    /// Empty if the sidecar lacks the route.
    fn read_text(&self, target: &str) -> CommandResult<String> {
        let response = self.poller.get(target)?;
        if response.status == 404 {
            return Ok(String::new());
        }
        Ok(String::from_utf8_lossy(&response.require_success()?.body).into_owned())
    }

    /// A kept key that still has no written value has either got another default, which changes
    /// nothing, or was written and deleted in quick succession.
    fn pass_on_change(&mut self, state: JsonLine, visit: VisitState<'_>) -> CommandResult {
        let is_written = state.value.is_some() && !state.is_default;
        if is_written || !self.would_displace_kept(&state.key) {
            return self.pass_on(state, visit);
        }

        let index = self.defaults.iter().position(|default| default.key == state.key);
        let default = index.and_then(|index| self.defaults.swap_remove(index).value);
        if default == state.value || (state.value.is_none() && !self.kept.contains(&state.key)) {
            return self.pass_on(state, visit);
        }
        self.defaults.push(state);
        Ok(())
    }

    /// In a mirror, `a/b` also takes the place of `a`.
    fn would_displace_kept(&self, key: &str) -> bool {
        let mut parents = key.match_indices('/').map(|(slash, _)| &key[..slash]);
        self.kept.contains(key) || parents.any(|parent| self.kept.contains(parent))
    }

    fn pass_on(&mut self, state: JsonLine, visit: VisitState<'_>) -> CommandResult {
        self.kept.remove(&state.key);
        if state.value.is_some() {
            self.present.insert(state.key.clone());
        } else {
            self.present.remove(&state.key);
        }
        visit(state)
    }
}
