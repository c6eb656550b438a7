# shellcheck shell=bash
# The rules of src/api, src/http and src/node/memory that ../mutations.sh breaks.

mutation "a deletion by prefix fails halfway" src/api/map.rs \
    'values.max_by_key(|entry| entry.version)' 'values.min_by_key(|entry| entry.version)' --lib api::map::
mutation "growing requests take all memory and wait for each other" src/node/memory/requests.rs \
    'need.now <= free_to_grow' 'need.now <= free.max(free_to_grow)' --lib memory::requests::
everywhere "a feed resumes one change too late" src/api/feed.rs \
    '(FeedStage::Synced, position.count)' \
    '(FeedStage::Synced, (position.count + 1).min(store.changes.count()))'
feed "a position of another process is taken for ours" src/api/position.rs \
    'let is_ours = self.node == store.node();' 'let is_ours = self.node == store.node() || self.count > 0;'
mutation "a reset leaves a client with the id of another process" src/api/feed.rs \
    'position.node != store.node()' 'position.node == store.node()' --test core_tests feeds::a_client
mutation "the state counts from its end" src/api/feed.rs \
    'out.push_str("event: synced\n");' 'self.seen = store.changes.count();
        out.push_str("event: synced\n");' --test core_tests feeds::a_state
mutation "what changes while the state is sent is told at its end only" src/api/feed.rs \
    'if !self.sends_state_first() {' 'if !self.sends_state_first() && self.is_synced() {' \
    --test core_tests feeds::a_state
mutation "changes that never end starve the state" src/api/feed.rs \
    'self.let_state_go_first();' 'if fit == Fit::Written { self.let_state_go_first(); }' --test core_tests feeds::a_state
feed "an event has the position behind the next change" src/api/feed.rs \
    'count: number }' 'count: store.changes.count().min(number + 1) }'
feed "a poll that returns a part goes on behind the rest" src/api/prefix.rs \
    'position.count = number - 1;' \
    'position.count = number;'
