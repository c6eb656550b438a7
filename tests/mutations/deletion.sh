# shellcheck shell=bash
# The rules that tests/scripts/mutations.sh breaks of a DELETE with `replicas`, and of a store that is closed to writes.

deletion "a replica counts without being asked" membership/confirmations.rs 'process.fetched_call >= self.first_call' 'true'
deletion "a call that left entries out counts" membership/member/process.rs 'if verified.has_all_of_peer {' 'if true {'
deletion "a call from before the request counts" membership/deletion.rs 'first_call: members.next_call(),' 'first_call: members.next_call() - 1,'
deletion "the fetch sits out the timer" membership/member/call_plan.rs 'self.call.max(other.call)' 'self.call'
deletion "a key that is present is fetched too" membership/deletion.rs 'if self.missing() > 0 { self.first_call }' 'if true { self.first_call }'
deletion "a key is deleted twice" membership/deletion.rs 'self.is_missing[index] && ' ''
deletion "the deletion needs no confirmation" membership/deletion.rs $'= false;\n            self.revision = store.revision();' '= false;'
deletion "an earlier tombstone needs no confirmation" membership/deletion.rs 'hash != self.tombstones_hash' 'false'
deletion "other keys need a confirmation" membership/deletion.rs 'hash != self.tombstones_hash' 'true'
mutation "confirmed DELETE: an unlisted pod stands in for one that can be asked" src/core/gossip/membership/confirmations.rs \
    'self.revision > 0 && ' '' --test core_tests scheduler::members

closed() {
    mutation "closed store: $1" "${@:2}" --lib api::map::
}
closed "a value is written" src/core/store/map.rs 'return Put::Closed;' ''
closed "a form is written" src/core/store/map.rs $'return Err(Put::Closed);\n        }\n\n        // The dry' $'}\n        // The dry'
closed "keys are deleted" src/core/store/map.rs $'return Err(Put::Closed);\n        }\n\n        // A dry' $'}\n        // A dry'
closed "one key is deleted" src/core/store/map.rs $'return None;\n        }\n        self.delete_observed' $'}\n        self.delete_observed'
closed "412 comes before 503" src/api/map.rs 'if store.is_closed_to_writes() {' 'if false {'
