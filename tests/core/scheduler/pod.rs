//! A scheduler together with the state that it works on, as a pod's gossip thread has them.

use super::{HOUR_MS, KNEW_IT, OWN, scheduler};
use gossip_sidecar::news::Outbox;
use gossip_sidecar::{
    Completeness, Discovery, Environment, Event, Failure, Members, NameKind, Resolution, Scheduler,
    Summary,
};

pub struct Pod {
    pub scheduler: Scheduler<u32>,
    pub members: Members<u32>,
    pub outbox: Outbox<u32>,
    pub now_ms: u64,
}

impl Pod {
    /// A pod at the address [`OWN`], for which DNS has listed these addresses.
    pub fn listing(addresses: &[u32]) -> Self {
        let mut pod = Self {
            scheduler: scheduler(HOUR_MS, 1),
            members: Members::new(Discovery::new(&[NameKind::Dns], 1_000, Environment::Pod)),
            outbox: Outbox::default(),
            now_ms: 0,
        };
        pod.scheduler.set_advertise_address(OWN);
        pod.look_up(addresses);
        pod
    }

    /// DNS answers with these addresses.
    pub fn look_up(&mut self, addresses: &[u32]) {
        self.members.record_look_up(0, Resolution::Complete(addresses.to_vec()), self.now_ms);
        self.update_members();
    }

    pub fn update_members(&mut self) {
        self.scheduler.update_members(&mut self.members, self.now_ms);
    }

    pub fn handle(&mut self, event: Event<u32>) {
        self.scheduler.handle(event, &mut self.members, &mut self.outbox, self.now_ms);
    }

    /// A call to this address ends in a complete exchange. The responder's node id is the same as
    /// its address, unless `summary` gives another.
    pub fn succeeds_with(&mut self, address: u32, summary: Summary) {
        let summary = Summary {
            peer: summary.peer.or(Some(address)),
            completeness: Completeness::Complete,
            ..summary
        };
        self.members.record_exchange(Some(address), &summary, self.now_ms);
        self.handle(Event::Ended(address, Ok(KNEW_IT)));
    }

    /// A call to this address fails.
    pub fn fails(&mut self, address: u32) {
        self.handle(Event::Ended(address, Err(Failure::default())));
    }
}
