//! Warnings for the operator about one-off events, such as a refused write or a deletion by prefix.
//! This file also remembers what has been reported, so that the log does not repeat itself.

use super::members::join_abridged;
use crate::api::flags::cure_for_string;
use crate::api::problems::ProblemKind;
use crate::core::gossip::{DegradedCause, Members, Ready};
use crate::core::store::{ClockStep, Entry, key_hash};
use crate::sys::limiter::{Limiter, MAX_LINES_A_MINUTE};
use crate::sys::logger::abridged;
use crate::sys::sync::lock;
use crate::text::encoding::format_key_count;
use std::net::SocketAddr;
use std::sync::Mutex;

/// How long a single event stays a problem: long enough for any scrape to see it.
pub const INCIDENT_LASTS_MS: u64 = 60_000;

/// The most flags that a process warns of.
const MAX_FLAG_WARNINGS: usize = 32;

const MINUTE_MS: u64 = 60_000;

/// The latest *incident* of each kind: a problem such as a refused write, which `/problems` lists
/// until it expires. All times are the node's uptime.
#[derive(Default)]
pub struct Incidents {
    by_kind: Mutex<[Incident; ProblemKind::ALL.len()]>,
}

#[derive(Default)]
struct Incident {
    description: String,
    until_ms: u64,
}

impl Incidents {
    /// Notes an incident that counts as a problem until `until_ms`, or until it is withdrawn.
    pub fn note(&self, kind: ProblemKind, description: String, until_ms: u64) {
        lock(&self.by_kind)[kind as usize] = Incident { description, until_ms };
    }

    pub fn withdraw(&self, kind: ProblemKind) {
        lock(&self.by_kind)[kind as usize] = Incident::default();
    }

    /// The description of the latest incident of this kind, unless it has expired.
    pub fn current(&self, kind: ProblemKind, uptime_ms: u64) -> Option<String> {
        let incident = &lock(&self.by_kind)[kind as usize];
        (uptime_ms < incident.until_ms).then(|| incident.description.clone())
    }
}

/// Warns, once for each flag, of a value such as `False` or broken JSON, which is served as a
/// string.
///
/// Flags are checked when they are evaluated and not when they are written. That is when they do
/// harm, it covers defaults and other pods' writes, and it costs a write nothing.
#[derive(Default)]
pub struct FlagWarnings {
    /// The hashes of the keys that the log has named.
    named: Mutex<Vec<u64>>,
}

impl FlagWarnings {
    pub fn check(&self, flag: &Entry) {
        let Some(cure) = flag.value().and_then(cure_for_string) else { return };

        let hash = key_hash(flag.key());
        let mut named = lock(&self.named);
        if named.len() == MAX_FLAG_WARNINGS || named.contains(&hash) {
            return;
        }
        named.push(hash);

        let ending =
            if named.len() == MAX_FLAG_WARNINGS { "; no further flags are named" } else { "" };
        log::warn!(
            "the flag {} is a string, so an application that asks for another type gets its \
             fallback value: {cure}, or put the value in double quotes if it is meant as a \
             string{ending}",
            abridged(flag.key())
        );
    }
}

/// The log's record of deletions by prefix, each of which may remove the whole map.
///
/// Only a few get a line of their own each minute. The others are summed up when the minute ends,
/// so that a client which deletes all the time neither floods the log nor hides somebody's mistake.
#[derive(Default)]
pub struct DeletionLog {
    /// The end of the current minute, which begins with its first deletion.
    ends_at_ms: Option<u64>,
    lines: u32,
    unlogged: Unlogged,
}

#[derive(Default)]
struct Unlogged {
    deletions: u64,
    keys: usize,
    largest_keys: usize,
    largest_prefix: String,
}

impl DeletionLog {
    pub fn note(&mut self, prefix: &str, keys: usize, uptime_ms: u64) {
        // A deletion that found nothing would only take the line of one that matters.
        if keys == 0 {
            return;
        }

        self.ends_at_ms.get_or_insert(uptime_ms + MINUTE_MS);
        if self.lines < MAX_LINES_A_MINUTE {
            self.lines += 1;
            log::info!("a client deleted {}", describe(keys, &abridged(prefix)));
        } else {
            self.unlogged.add(prefix, keys);
        }
    }

    /// Call this every second.
    pub fn tend(&mut self, uptime_ms: u64) {
        if self.ends_at_ms.is_some_and(|ends_at_ms| uptime_ms >= ends_at_ms) {
            self.end_minute();
        }
    }

    /// Logs the sum of the deletions that have had no line.
    pub fn end_minute(&mut self) {
        let Unlogged { deletions, keys, largest_keys, largest_prefix } =
            std::mem::take(self).unlogged;

        if deletions > 0 {
            log::info!(
                "further deletions by prefix in the last minute: {deletions}, of {keys} keys in \
                 all; the largest was of {}",
                describe(largest_keys, &largest_prefix)
            );
        }
    }
}

impl Unlogged {
    fn add(&mut self, prefix: &str, keys: usize) {
        self.deletions += 1;
        self.keys += keys;

        if keys > self.largest_keys {
            self.largest_keys = keys;
            self.largest_prefix = abridged(prefix);
        }
    }
}

fn describe(keys: usize, abridged_prefix: &str) -> String {
    format!("{} with the prefix {abridged_prefix}", format_key_count(keys))
}

/// The keys that a rejoin after isolation has dropped so far, and the peers that gave the proof.
#[derive(Default)]
pub struct DroppedKeys {
    count: u64,
    peers: Vec<SocketAddr>,
}

impl DroppedKeys {
    pub fn add(&mut self, peer: SocketAddr, count: u64) {
        self.count += count;
        if !self.peers.contains(&peer) {
            self.peers.push(peer);
        }
    }

    pub fn log_and_reset(&mut self) {
        let Self { count, peers } = std::mem::take(self);
        if count > 0 {
            let peers = join_abridged(&mut peers.iter().map(SocketAddr::to_string));
            let keys = if count == 1 { "key" } else { "keys" };
            log::warn!(
                "dropped {count} {keys} deleted while this pod was cut off; the deletion was \
                 proved by peer {peers}"
            );
        }
    }
}

/// What the log and the problem `keys_missing` say about a degraded node.
pub fn describe_missing_keys(cause: DegradedCause) -> String {
    use DegradedCause::*;

    let circumstance = match cause {
        UnreachedPod => "by a timeout while another pod was listed in DNS but had not sent the map",
        UnreadFiles => "while another pod could not read its SNAPSHOT_FILE",
        MissedPod => "without copying the map from a pod that was serving, or that has left since",
        SilentDns => "by a timeout while DNS did not answer",
        Inherited => "after copying its keys from a pod or file that may have lacked some",
    };
    format!("keys may be missing: this pod became ready {circumstance}")
}

/// What the log and the note `proxied` say.
pub fn describe_proxy() -> String {
    let remedy = ProblemKind::Proxied.remedy();
    format!("peers call through a proxy in this pod, so replicas=ready can miss new pods; {remedy}")
}

pub fn log_readiness(ready: Ready, members: &Members, uptime_ms: u64) {
    let reason = match ready {
        Ready::CaughtUp => "an exchange with a ready peer is complete",
        Ready::CaughtUpDegraded => "no pod within reach has more than a peer that may lack keys",
        Ready::Alone => "DNS lists no other pod",
        Ready::AllAreStarting => "all peers in DNS are starting too",
        Ready::TimedOut => {
            let awaited = if !members.discovery.is_answered() {
                "an answer from DNS"
            } else if members.all().is_empty() {
                "DNS to list a pod"
            } else {
                "a ready peer to send the map"
            };
            log::warn!(
                "ready after {uptime_ms} ms of waiting in vain for {awaited}: keys that other pods \
                 have may be missing here"
            );
            return;
        }
    };
    log::info!("ready after {uptime_ms} ms: {reason}");
}

pub fn warn_of_clock(peer: u32, offset_ms: i64) {
    static LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

    let offset = describe_offset(offset_ms);
    LOG.warn(format_args!("the clock of node {peer:08x} is {offset} this node's"));
}

/// Such as `90 s behind`.
pub fn describe_offset(ahead_ms: i64) -> String {
    let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
    format!("{} s {side}", nearest_seconds(ahead_ms))
}

pub fn warn_of_clock_step(step: &ClockStep) {
    static LOG: Limiter = Limiter::new(MAX_LINES_A_MINUTE);

    let wall = describe_step(step.wall_forward_ms);
    let cluster = describe_step(step.cluster_forward_ms);
    let keys = format_key_count(step.expired);
    LOG.warn(format_args!(
        "a step of the clock has expired {keys}: this pod's clock {wall}, and the time by which \
         keys expire {cluster}"
    ));
}

fn describe_step(forward_ms: i64) -> String {
    match nearest_seconds(forward_ms) {
        0 => "did not jump".to_owned(),
        seconds if forward_ms > 0 => format!("jumped {seconds} s forward"),
        seconds => format!("jumped {seconds} s back"),
    }
}

/// Rounding down would turn a measured hour into 3599 s.
fn nearest_seconds(ms: i64) -> u64 {
    (ms.unsigned_abs() + 500) / 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_holds_for_a_minute_from_the_first_deletion() {
        let mut log = DeletionLog::default();
        for number in 0..=MAX_LINES_A_MINUTE {
            log.note("a", 1, 1_000 + u64::from(number));
        }

        log.tend(1_000 + MINUTE_MS - 1);
        assert_eq!((log.lines, log.unlogged.deletions), (MAX_LINES_A_MINUTE, 1));

        log.tend(1_000 + MINUTE_MS);
        log.note("a", 1, 1_000 + MINUTE_MS);
        assert_eq!((log.lines, log.unlogged.deletions), (1, 0));
    }
}
