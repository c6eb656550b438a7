//! What the daemon's gossip thread does with a node's scheduler, from one wait to the next.

use super::node::Notice;
use super::{Event, Simulator};
use gossip_sidecar::{Action, Failure, Outcome};

/// The longest sleep of the daemon's gossip thread.
const MAX_SLEEP_MS: u64 = 10_000;

impl Simulator {
    /// One run of the gossip thread.
    pub(super) fn run_gossip(&mut self, node: usize) {
        self.handle_notices(node);
        if !self.nodes[node].is_up {
            return;
        }

        let has_exited = self.exit_if_drained(node);
        if has_exited {
            return;
        }

        self.confirm_replicas(node);
        self.poll_readiness(node);
        self.purge_what_is_due(node);

        let uptime_ms = self.uptime_ms(node);
        let process = &mut self.nodes[node];
        process.scheduler.update_tree(&process.members, &mut process.outbox, uptime_ms);
        self.send_unless_held(node);

        let wake_at_ms = self.start_exchanges(node);
        if self.nodes[node].members.discovery.take_rescheduled() {
            self.schedule_look_up(node);
        }

        // Once a round has begun, the next change needs a new notice.
        let process = &mut self.nodes[node];
        process.has_sent_news_notice &= process.scheduler.knows_of_news();
        self.sleep(node, wake_at_ms);
    }

    /// Puts a notice into a node's inbox, and wakes its gossip thread.
    pub(super) fn notify(&mut self, node: usize, notice: Notice) {
        self.nodes[node].inbox.push_back(notice);
        self.run_gossip(node);
    }

    /// Tells the gossip thread how an exchange that the node opened has ended.
    pub(super) fn notify_of_end(&mut self, node: usize, peer: u32, outcome: Outcome) {
        let result = match outcome {
            Outcome::Failed => Err(Failure::default()),
            _ => Ok(outcome),
        };
        self.notify(node, Notice::Ended(peer, result));
    }

    /// Takes in all that has arrived: answers on links, notices, and changes in DNS.
    fn handle_notices(&mut self, node: usize) {
        let unanswered: Vec<_> = self.nodes[node].outbox.unanswered().collect();
        for (peer, _) in unanswered {
            self.read_answers(node, peer);
        }

        let uptime_ms = self.uptime_ms(node);
        let process = &mut self.nodes[node];
        while let Some(notice) = process.inbox.pop_front() {
            process.scheduler.handle(notice, &mut process.members, &mut process.outbox, uptime_ms);
        }

        let have_peers_changed = process.scheduler.update_members(&mut process.members, uptime_ms);
        if have_peers_changed && process.members.is_alone() {
            process.store.peer_clocks.stop_waiting();
        }
    }

    fn purge_what_is_due(&mut self, node: usize) {
        let wall_ms = self.note_time(node).ms;
        let process = &mut self.nodes[node];
        if process.members.is_nobody_else() {
            process.recovery.note_alone();
        }
        process.members.release_tombstones(&mut process.store);

        let purged = process.store.purge_expired(wall_ms);
        if purged > 0 {
            self.check_purged(node, purged);
        }
    }

    /// Starts all exchanges that are due. Returns the uptime at which the scheduler must run again.
    fn start_exchanges(&mut self, node: usize) -> u64 {
        let uptime_ms = self.uptime_ms(node);
        loop {
            let process = &mut self.nodes[node];
            let usual = process.lifecycle.outreach(process.life.awaited.len());
            let outreach = process.recovery.outreach(uptime_ms).unwrap_or(usual);

            let members = &mut process.members;
            match process.scheduler.step(members, &mut process.outbox, outreach, uptime_ms) {
                Action::Exchange { peer, errand } => self.call(node, peer, errand),
                Action::WaitUntil(wake_at_ms) => {
                    assert!(wake_at_ms > uptime_ms, "node {node} waits for the past: a busy loop");
                    return wake_at_ms;
                }
            }
        }
    }

    /// Schedules the next run: when the scheduler, held-back news or an expiry needs it.
    fn sleep(&mut self, node: usize, scheduler_at_ms: u64) {
        let uptime_ms = self.uptime_ms(node);
        let wall_ms = self.wall_ms(node);
        let process = &mut self.nodes[node];

        let send_at_ms = process.batching.holds_until_ms().or(process.outbox.next_batch_at_ms());
        let work_at_ms = scheduler_at_ms.min(send_at_ms.unwrap_or(u64::MAX));
        let expiry_in_ms = process.store.next_expiry_in_ms(wall_ms).unwrap_or(u64::MAX);
        let sleep_ms = work_at_ms.saturating_sub(uptime_ms).min(expiry_in_ms);

        let wake_at_ms = uptime_ms + sleep_ms.clamp(1, MAX_SLEEP_MS);
        let mut wake_at_us = process.started_us + wake_at_ms * 1000;
        if process.sending_until_us > self.now_us {
            wake_at_us = wake_at_us.min(process.sending_until_us);
        }

        process.wait += 1;
        let wake = Event::Wake { node, wait: process.wait };
        self.schedule(wake_at_us - self.now_us, wake);
    }
}
