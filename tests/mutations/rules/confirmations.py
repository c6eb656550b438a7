"""A write with `replicas` is on that many other pods, or on every ready pod, when it succeeds."""

from ..rule import Rule

RULES = [
    Rule("the responder takes an exchange for a confirmation", "exchange/conclusions.rs",
         "self.summary.counted.given = self.summary.counted.sent;",
         "self.summary.counted.given = self.summary.counted.sent; self.summary.verified.is_confirmed_by_peer = true;",
         "exchange::confirmation"),
    Rule("a peer that drains confirms", "exchange/conclusions.rs",
         "is_replica && !self.gaps.peer_will_lack;", "!self.gaps.peer_will_lack;", "exchange::confirmation"),
    Rule("an exchange that left something out confirms", "exchange/conclusions.rs",
         "is_replica && !self.gaps.peer_will_lack;", "is_replica;", "exchange::turns"),
    Rule("what a peer refuses for lack of room counts as held there", "exchange/turn.rs",
         "self.gaps.peer_will_lack = true;\n        self.gaps.is_cut_short = true;", "", "exchange::full"),
    Rule("a node counts once for each of its addresses", "gossip/membership/confirmations.rs", "nodes.dedup();", "", "scheduler::members"),
    Rule("a replica that no longer responds counts", "gossip/membership/member/mod.rs",
         "self.health.record_failure(failure, now_ms);",
         "if !self.is_alive() { self.health.record_failure(failure, now_ms); }", "scheduler::members"),
    Rule("a replica need not respond again after a newcomer", "gossip/membership/members.rs",
         "has_responded_since(self.newcomer_response)", "has_responded_since(0)", "scheduler::members"),
    Rule("a replica counts before it has confirmed", "gossip/membership/confirmations.rs",
         "process.confirmed_revision >= self.revision;", "true;", "scheduler::members"),
    Rule("replicas=all goes by a stale list", "gossip/membership/confirmations.rs",
         "discovery.is_fresh(now_ms)", "discovery.is_fresh(now_ms * 0)", "scheduler::discovery"),
    Rule("a ready pod that is out of reach is not waited for", "gossip/membership/confirmations.rs",
         "\n        members.may_be_serving(member, now_ms)\n", " false ", "scenarios::serving_pods"),
    Rule("a pod that reaches nobody confirms a write alone", "gossip/membership/confirmations.rs",
         "if reaches_peer ||", "if reaches_peer || true ||", "scenarios::serving_pods"),
    Rule("a confirmation does not cover the earlier writes", "gossip/membership/confirmations.rs",
         "sync_point: SyncPoint { call: 0, revision }, needs_peer: false",
         "sync_point: SyncPoint { call: 0, revision: revision.min(1) }, needs_peer: false", "scenarios::earlier_writes"),
    Rule("a new pod is no member", "gossip/membership/members.rs", "if is_new_pod {", "if false {", "scenarios::joining"),

    # A DELETE first fetches the key from the replicas.
    Rule("a replica counts without being asked", "gossip/membership/confirmations.rs",
         "process.fetched_call >= self.first_call", "true", "scenarios::confirmed_deletes"),
    Rule("the deletion needs no confirmation", "gossip/membership/deletion.rs",
         "= false;\n            self.revision = store.revision();", "= false;", "scenarios::confirmed_deletes"),
    Rule("the tombstone of an absent key needs no confirmation", "gossip/membership/deletion.rs",
         "fill(false);\n        self.revision = store.revision();", "fill(false);", "scenarios::confirmed_deletes"),
    Rule("a degraded pod confirms that a key is absent", "gossip/membership/confirmations.rs",
         " && !self.needs_peer", "", "scenarios::small_sites"),
]
