//! Graceful shutdown, called the *drain*. Before the process exits, the node hands its last writes
//! over to the remaining peers and saves its last snapshot. A pod with the last copy of its keys
//! may then wait for its replacement. A second signal cuts all steps short.

use crate::core::disk::SaveReason;
use crate::core::gossip::{Drain, DrainPhase, Event, Exit, ReplicaAcks};
use crate::node::{Node, SaveStatus, Snapshots};
use crate::sys::logger;
use crate::sys::signals::Signals;
use crate::sys::sync::lock;
use std::time::{Duration, Instant};

/// How often to look at the deadlines. Peers' answers and the end of a save wake this thread.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long the exit waits for the last snapshot. Together with a pod's hand-over, this stays well
/// within the 30 s that Kubernetes allows.
const MAX_WAIT_FOR_SNAPSHOT: Duration = Duration::from_secs(10);

/// Drains the node. The last line of the log reports the outcome.
pub fn drain(node: &Node, snapshots: Option<&Snapshots>, signals: &Signals) {
    let drain = begin_hand_over(node);

    // A node whose volume has hung since the start has taken no writes.
    let snapshots = snapshots.filter(|_| !node.state().lifecycle.is_loading());

    // An extra snapshot is saved before the hand-over. When all pods stop together, the hand-over
    // takes its full time, and a SIGKILL may come before the last snapshot is saved.
    if let Some(snapshots) = snapshots {
        snapshots.save_now(SaveReason::Running);
    }
    let mut waiter = DrainWaiter { node, signals, has_second_signal: false };
    let mut phase = waiter.wait_until(&drain, |phase| phase != DrainPhase::HandingOver);

    // The store refuses writes from here on, since one after the last snapshot would be lost.
    node.store().close_to_writes();
    let saving = snapshots.map(|snapshots| waiter.save_last_snapshot(snapshots));
    lock(&node.deletion_log).end_minute();

    // Kubernetes does not say how much of the grace period is left. So this wait comes last, when
    // a SIGKILL can cost neither a file nor the warning.
    if phase == DrainPhase::AwaitingReplacement {
        log::warn!("waiting for a replacement to take the map: {}", describe_loss(node));
        phase = waiter.wait_until(&drain, |phase| matches!(phase, DrainPhase::Over(_)));
    }

    logger::silence_other_threads();
    log_exit(node, phase, saving);
}

fn begin_hand_over(node: &Node) -> Drain {
    let timeout_ms = node.config.drain_timeout.as_millis() as u64;
    let drain = Drain::begin(&mut node.store(), &mut node.state(), node.uptime_ms(), timeout_ms);

    // This ends the clients' feeds.
    node.workers().wake_all_watchers();
    drain
}

/// Does the waiting of a drain. A second signal ends the current wait and all later ones.
struct DrainWaiter<'a> {
    node: &'a Node,
    signals: &'a Signals,
    has_second_signal: bool,
}

impl DrainWaiter<'_> {
    /// Returns the phase that was waited for or, after a second signal, the current phase.
    fn wait_until(&mut self, drain: &Drain, is_awaited: fn(DrainPhase) -> bool) -> DrainPhase {
        let node = self.node;
        loop {
            let phase = drain.poll(&mut node.store(), &node.state().members, node.uptime_ms());

            // This has the peers called, and asked about the writes that have come since.
            node.send_event(Event::Changed);
            if is_awaited(phase) || self.wait_for_second_signal() {
                return phase;
            }
        }
    }

    fn save_last_snapshot(&mut self, snapshots: &Snapshots) -> SaveStatus {
        snapshots.save_now(SaveReason::Exit);

        let began = Instant::now();
        while snapshots.save_status() == SaveStatus::Unfinished {
            let is_out_of_time = began.elapsed() > MAX_WAIT_FOR_SNAPSHOT;
            if is_out_of_time || self.wait_for_second_signal() {
                log::warn!("the last snapshot is unfinished; SNAPSHOT_FILE keeps the previous one");
                break;
            }
        }
        snapshots.save_status()
    }

    /// Waits for at most [`POLL_INTERVAL`]. Returns whether a second signal has arrived.
    fn wait_for_second_signal(&mut self) -> bool {
        if !self.has_second_signal {
            let signal = self.signals.wait(POLL_INTERVAL);
            self.has_second_signal = signal.is_some_and(|signal| signal.is_second);
            self.node.heartbeat();
        }
        self.has_second_signal
    }
}

fn log_exit(node: &Node, phase: DrainPhase, saving: Option<SaveStatus>) {
    let is_alone = node.state().members.all().is_empty();
    let warn_of_loss = |reason: &str| log::warn!("exiting {reason}: {}", describe_loss(node));

    match phase {
        DrainPhase::Over(Exit::NothingToHandOver) => log::info!("exiting: nothing to hand over"),
        DrainPhase::Over(Exit::HandedOver) => log::info!("exiting: peers have everything"),
        _ if is_alone && saving == Some(SaveStatus::InSnapshot) => {
            log::info!("exiting without a peer: the snapshot has everything");
        }
        _ if is_alone && saving == Some(SaveStatus::InJournal) => {
            log::info!("exiting without a peer: the snapshot and its journal have everything");
        }
        DrainPhase::Over(Exit::Alone) if node.config.is_solitary && saving.is_none() => {
            log::info!("exiting: the map is lost, since SNAPSHOT_FILE is not set");
        }
        DrainPhase::Over(Exit::Alone) => warn_of_loss("without a peer"),
        DrainPhase::Over(Exit::TimedOut) => warn_of_loss("after DRAIN_TIMEOUT"),
        DrainPhase::HandingOver | DrainPhase::AwaitingReplacement => {
            warn_of_loss("at once after a second signal");
        }
    }
}

/// Says what may be lost with this process.
fn describe_loss(node: &Node) -> String {
    let store = node.store();
    // A revision is a number of changes, so it can be compared with the unconfirmed ones.
    let revision = store.hand_over_revision();
    let keys = store.live();
    drop(store);

    let unconfirmed = ReplicaAcks::of(&node.state().members, revision).unconfirmed();
    let writes_are = match unconfirmed {
        0 => return "only one peer has everything".to_owned(),
        1 => "1 write is".to_owned(),
        _ => format!("{unconfirmed} writes are"),
    };

    if unconfirmed == revision {
        // No peer has confirmed anything, so this may be the last copy of the map.
        format!("{writes_are} not confirmed by any peer (keys in this pod: {keys})")
    } else {
        format!("{writes_are} not confirmed by any peer")
    }
}
