# shellcheck shell=bash
# The rules of src/api, src/http and src/node/memory that tests/scripts/mutations.sh breaks.

mutation "a deletion by prefix fails halfway" src/api/map.rs \
    'values.max_by_key(|entry| entry.version)' 'values.min_by_key(|entry| entry.version)' --lib api::map::
mutation "growing requests take all memory and wait for each other" src/node/memory/requests.rs \
    'need.now <= free_to_grow' 'need.now <= free_for_long.max(free_to_grow)' --lib memory::requests::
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
    'count: change.number }' 'count: store.changes.count().min(change.number + 1) }'
feed "a poll that returns a part goes on behind the rest" src/api/prefix.rs \
    'position.count = change.number - 1;' \
    'position.count = change.number;'
mutation "requests that pass a waiting one take what it needs" src/node/memory/queue.rs \
    'amount.saturating_add(most) <= room_to_pass' 'most <= room_to_pass.max(most)' --test node_tests fairness::uploads
mutation "a page is read again while it waits for memory" src/http/handler.rs \
    'self.connection.response_memory().resume()?;' '' --test node_tests fairness::a_page
mutation "long work never queues" src/http/worker.rs \
    'if is_busy { TimeSlice::Short }' 'if is_busy && false { TimeSlice::Short }' --test node_tests fairness::a_short
mutation "a worker keeps all connections" src/node/workers.rs \
    'HAND_OVER_AT_LEAD: usize = 3' 'HAND_OVER_AT_LEAD: usize = 3000' --test node_tests fairness::connections
mutation "a withdrawn token wakes nobody" src/daemon/reload.rs \
    'node.workers().wake_all_watchers();' '' --test node_tests authorization::what_waits
mutation "a stored write is refused when its token is withdrawn" src/http/request.rs \
    '(Some(_), Some(watch)) =>' '(Some(_), Some(watch)) if false =>' --test node_tests authorization::what_waits
mutation "an earlier expiry does not wake the thread that purges" src/node/shared_store.rs \
    '.filter(|_| is_expiry_unplanned)' '.filter(|_| is_expiry_unplanned && false)' --test node_tests feeds::a_feed_of_changed
mutation "sockets are counted without their buffers" src/node/memory/budget.rs \
    'CONNECTION_BYTES + CLIENT_BUFFER_BYTES as u64;' '2 * CONNECTION_BYTES;' --lib memory::budget::
mutation "a stall of the worker counts against its clients" src/node/memory/rate.rs \
    '.min(CHECK_INTERVAL)' '' --test node_tests slow_clients::a_freeze
mutation "a change outside LOG_CHANGES is logged with those inside" src/http/logged_client.rs \
    'if !is_chosen {' 'if !is_chosen && false {' --test node_tests api::changes
mutation "a deletion of a shorter prefix is not logged" src/http/logged_client.rs \
    ' || logged.starts_with(prefix)' '' --test node_tests api::changes
mutation "any text opens a feed" src/api/accept.rs \
    'is_named && preferred(' '(is_named || true) && preferred(' --test node_tests api::text
