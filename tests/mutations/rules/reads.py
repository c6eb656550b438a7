"""Reads return what was written, and long polls and feeds reach the latest value."""

from ..rule import Rule

RULES = [
    Rule("an expired value is still readable", "store/map.rs",
         "entry.has_value(self.cluster_time(wall))", "entry.has_value(self.cluster_time(wall).min(Timestamp::BEGINNING))", "store::"),
    Rule("a node that starts says that a key is absent", "gossip/lifecycle/readiness.rs",
         "!self.is_ready() && may_have_peers", "false && may_have_peers", "scheduler::discovery"),
    Rule("the ETag of a list misses a value that is replaced", "store/sorted_index.rs",
         "list_digest(old), list_digest(new)", "list_digest(old), list_digest(old)", "store::sorted_index::walks_levels_and_digests"),
    Rule("a change is dropped at the edge of what is kept", "store/change_log.rs",
         "self.complete_after\n", "self.complete_after.saturating_sub(1)\n", "feeds::whoever_folds"),
    Rule("a value expires without a change", "store/changes.rs", "=> ChangeKind::Expired,", "=> return,", "feeds::whoever_folds"),
    Rule("a deletion from another node is no change", "store/changes.rs",
         "if was_gone && new.is_tombstone() {",
         "if new.is_tombstone() && old.is_none_or(|old| old.version != new.version) {", "feeds::whoever_folds"),
    Rule("a nested prefix is not woken", "store/subscriptions.rs", "list = earlier;", "list = &mut earlier[..0];", "feeds::whoever_folds"),
]
