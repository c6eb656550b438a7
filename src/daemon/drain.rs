//! Graceful shutdown, called the *drain*. Before the process exits, the node hands its last writes
//! over to the remaining peers and saves its last snapshot. A second signal cuts both steps short.

use crate::core::disk::SaveReason;
use crate::core::gossip::{Drain, Event, Exit, Holders};
use crate::node::{Node, SaveStatus, Snapshots};
use crate::sys::logger;
use crate::sys::signals::Signals;
use crate::sys::sync::lock;
use std::time::{Duration, Instant};

/// How often to look at the deadlines. Peers' answers and the end of a save wake this thread.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long the exit waits for the last snapshot. With the default `DRAIN_TIMEOUT`, this stays well
/// within the 30 s that Kubernetes allows.
const MAX_WAIT_FOR_SNAPSHOT: Duration = Duration::from_secs(10);

/// Drains the node. The last line of the log reports the outcome.
pub fn drain(node: &Node, snapshots: Option<&Snapshots>, signals: &Signals) {
    let drain = begin_hand_over(node);

    // A node whose volume has hung since the start has taken no writes.
    let snapshots = snapshots.filter(|_| !node.lifecycle().is_loading());

    // An extra snapshot is saved before the hand-over. When all pods stop together, the hand-over
    // takes its full time, and a SIGKILL may come before the last snapshot is saved.
    if let Some(snapshots) = snapshots {
        snapshots.save_now(SaveReason::Running);
    }
    let exit = wait_for_hand_over(node, &drain, signals);

    // The store refuses writes from here on, since one after the last snapshot would be lost.
    node.store().close_to_writes();
    let saving = snapshots.map(|snapshots| save_last_snapshot(snapshots, exit, signals));

    lock(&node.deletion_log).end_minute();
    logger::silence_other_threads();
    log_exit(node, exit, saving);
}

fn begin_hand_over(node: &Node) -> Drain {
    let timeout_ms = node.config.drain_timeout.as_millis() as u64;

    let drain = Drain::begin(
        &mut node.store(),
        &mut node.members(),
        &mut node.lifecycle(),
        node.uptime_ms(),
        timeout_ms,
    );

    // This ends the clients' feeds.
    node.workers().wake_all_watchers();
    drain
}

/// Returns how the hand-over has ended, or `None` if a second signal has interrupted it.
fn wait_for_hand_over(node: &Node, drain: &Drain, signals: &Signals) -> Option<Exit> {
    loop {
        let exit = drain.poll(&mut node.store(), &node.members(), node.uptime_ms());

        // This has the peers called, and asked about the writes that have come since.
        node.send_event(Event::Changed);
        if exit.is_some() {
            return exit;
        }
        if wait_for_second_signal(signals) {
            return None;
        }
        node.heartbeat();
    }
}

fn save_last_snapshot(snapshots: &Snapshots, exit: Option<Exit>, signals: &Signals) -> SaveStatus {
    snapshots.save_now(SaveReason::Exit);

    let was_interrupted = exit.is_none();
    let began = Instant::now();
    while snapshots.save_status() == SaveStatus::Unfinished {
        let is_out_of_time = began.elapsed() > MAX_WAIT_FOR_SNAPSHOT;
        if was_interrupted || is_out_of_time || wait_for_second_signal(signals) {
            log::warn!("the last snapshot is unfinished; SNAPSHOT_FILE keeps the previous one");
            break;
        }
    }
    snapshots.save_status()
}

/// Waits for at most [`POLL_INTERVAL`]. Returns whether a second signal has arrived.
fn wait_for_second_signal(signals: &Signals) -> bool {
    signals.wait(POLL_INTERVAL).is_some_and(|signal| signal.is_second)
}

fn log_exit(node: &Node, exit: Option<Exit>, saving: Option<SaveStatus>) {
    let is_alone = node.members().all().is_empty();
    let warn_of_loss = |reason: &str| log::warn!("exiting {reason}: {}", describe_loss(node));

    match exit {
        Some(Exit::NothingToHandOver) => log::info!("exiting: nothing to hand over"),
        Some(Exit::HandedOver) => log::info!("exiting: peers have everything"),
        _ if is_alone && saving == Some(SaveStatus::InSnapshot) => {
            log::info!("exiting without a peer: the snapshot has everything");
        }
        _ if is_alone && saving == Some(SaveStatus::InJournal) => {
            log::info!("exiting without a peer: the snapshot and its journal have everything");
        }
        Some(Exit::Alone) if node.config.is_solitary && saving.is_none() => {
            log::info!("exiting: the map is lost, since SNAPSHOT_FILE is not set");
        }
        Some(Exit::Alone) => warn_of_loss("without a peer"),
        Some(Exit::TimedOut) => warn_of_loss("after DRAIN_TIMEOUT"),
        None => warn_of_loss("at once after a second signal"),
    }
}

/// Says what may be lost with this process.
fn describe_loss(node: &Node) -> String {
    let store = node.store();
    // A revision is a number of changes, so it can be compared with the unconfirmed ones.
    let revision = store.hand_over_revision();
    let keys = store.live();
    drop(store);

    let unconfirmed = Holders::of(&node.members(), revision).unconfirmed();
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
