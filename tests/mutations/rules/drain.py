"""Acknowledged writes survive when Kubernetes stops a pod."""

from ..rule import Rule

RULES = [
    Rule("a node exits before others have everything", "gossip/drain.rs",
         "ReplicaAcks::of(members, revision).suffice_for_drain()",
         "(ReplicaAcks::of(members, revision).suffice_for_drain() || elapsed_ms > 0)", "scenarios::promises"),
    Rule("what was received before the drain is not handed over", "store/map.rs",
         "self.hand_over.get_or_insert(self.revision);", "self.hand_over.get_or_insert(0);", "store::writes"),
    Rule("a write while draining is not handed over", "store/map.rs",
         "if self.is_draining() {", "if false && self.is_draining() {", "store::writes"),
    Rule("nodes take writes until their drain ends", "store/map.rs",
         "self.intake = self.intake.max(Intake::ClosedToWrites);", "", "scenarios::promises"),
    Rule("nodes that all drain let each other go", "gossip/membership/confirmations.rs",
         "0 => false,", "0 => members.iter().all(needs_no_more),", "scheduler::members"),
    Rule("the drain counts on what was confirmed before it", "gossip/membership/member/process.rs",
         "self.confirmed_revision = 0;", "", "scheduler::members"),
    Rule("the last copy does not wait for a replacement", "gossip/drain.rs",
         "Some(_) if has_time_left &&", "Some(_) if false && has_time_left &&", "scenarios::drain"),
    Rule("a drain counts a guest", "exchange/mod.rs",
         "store.is_draining() || self.params.is_guest", "store.is_draining()", "scenarios::last_copies"),
    Rule("keys from a draining pod are withheld", "gossip/lifecycle/rejoin.rs",
         "New if summary.claimed.is_draining", "New if false", "scenarios::joining", "scheduler::introductions"),
]
