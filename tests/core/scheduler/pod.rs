//! A scheduler together with the state that it works on, as a pod's gossip loop has them.

use super::{HOUR_MS, KNEW_IT, OWN};
use crate::simulator::addresses::{to_address, to_addresses, to_numbers};
use fastrand::Rng;
use gossip_sidecar::internals::core::exchange::{Claimed, Completeness, Summary};
use gossip_sidecar::internals::core::gossip::{
    Action, Awaited, Discovery, Environment, Event, Failure, Members, NameKind, Outcome,
    Resolution, Scheduler, SyncDemand,
};
use gossip_sidecar::internals::core::push::Outbox;

pub struct Pod {
    pub scheduler: Scheduler,
    pub members: Members,
    pub outbox: Outbox,
    pub waiting: SyncDemand,
    pub awaited: Awaited,
    pub now_ms: u64,
}

impl Pod {
    /// A pod that knows no address yet, not even its own.
    pub fn new(interval_ms: u64, seed: u64) -> Self {
        Self {
            scheduler: Scheduler::new(interval_ms, 0, Rng::with_seed(seed)),
            members: Members::default(),
            outbox: Outbox::default(),
            waiting: SyncDemand::None,
            awaited: Awaited::default(),
            now_ms: 0,
        }
    }

    /// A pod at the address [`OWN`], for which DNS has listed these addresses.
    pub fn listing(addresses: &[u32]) -> Self {
        let members = Members::new(Discovery::new(&[NameKind::Dns], 1_000, Environment::Pod));
        let mut pod = Self { members, ..Self::new(HOUR_MS, 1) };
        pod.set_own_address(OWN);
        pod.look_up(addresses);
        pod
    }

    pub fn set_own_address(&mut self, address: u32) {
        self.members.add_own_address(to_address(address));
    }

    /// DNS answers with these addresses.
    pub fn look_up(&mut self, addresses: &[u32]) {
        self.members.record_look_up(0, Resolution::Complete(to_addresses(addresses)), self.now_ms);
        self.update_members();
    }

    /// Makes these addresses the listed ones.
    pub fn set_peers(&mut self, mut addresses: Vec<u32>, now_ms: u64) {
        addresses.sort_unstable();
        self.now_ms = now_ms;
        self.members.set_listed(&to_addresses(&addresses), now_ms);
        self.update_members();
    }

    pub fn update_members(&mut self) {
        self.scheduler.update_members(&mut self.members, &mut self.outbox, self.now_ms);
    }

    /// The addresses that the pod contacts now.
    pub fn peers(&mut self) -> Vec<u32> {
        self.update_members();
        to_numbers(self.members.addresses())
    }

    pub fn handle(&mut self, event: Event) {
        self.scheduler.handle(event, &mut self.members, &mut self.outbox, self.now_ms);
    }

    /// What the scheduler says to do at this time.
    pub fn next(&mut self, now_ms: u64) -> Action {
        self.now_ms = now_ms;
        self.update_members();

        let Self { scheduler, members, outbox, .. } = self;
        scheduler.set_sync_demand(self.waiting, self.awaited, members, now_ms);
        scheduler.step(members, outbox, now_ms)
    }

    /// A peer asks the pod to pass a write on to all levels of its tree.
    pub fn repair_all(&mut self) {
        self.handle(Event::Repair(u8::MAX));
    }

    /// The process with the same id as its address calls the pod.
    pub fn is_called_by(&mut self, address: u32) {
        let summary = Summary {
            claimed: Claimed { node: Some(address), ..Claimed::default() },
            ..Summary::default()
        };
        self.members.record_caller(to_address(address), &summary, self.now_ms);
    }

    /// A call to this address ends. If it has succeeded, its connection is a link.
    pub fn exchange_ended(&mut self, address: u32, outcome: Outcome, now_ms: u64) {
        self.now_ms = now_ms;
        if outcome == Outcome::Failed {
            return self.fails(address);
        }

        if outcome.is_success() {
            let summary = Summary {
                has_agreed_on_push: true,
                claimed: Claimed { node: Some(address), ..Claimed::default() },
                ..Summary::default()
            };
            self.members.record_exchange(Some(to_address(address)), &summary, now_ms);
        }
        self.handle(Event::Ended(to_address(address), Ok(outcome)));
    }

    /// A call to this address ends in a complete exchange. The responder's node id is the same as
    /// its address, unless `summary` gives another.
    pub fn succeeds_with(&mut self, address: u32, summary: Summary) {
        let summary = Summary {
            completeness: Completeness::Complete,
            claimed: Claimed { node: summary.claimed.node.or(Some(address)), ..summary.claimed },
            ..summary
        };
        self.members.record_exchange(Some(to_address(address)), &summary, self.now_ms);
        self.handle(Event::Ended(to_address(address), Ok(KNEW_IT)));
    }

    /// A call to this address fails.
    pub fn fails(&mut self, address: u32) {
        self.handle(Event::Ended(to_address(address), Err(Failure::default())));
    }
}
