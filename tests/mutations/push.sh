# shellcheck shell=bash
# The rules of src/core/push that tests/scripts/mutations.sh breaks.

news "a forwarder passes writes on to its own level too" push/tree.rs 'height: level - 1' 'height: level'
news "any peer may be a forwarder" push/tree.rs 'needs_forwarder && may_forward(peer)' 'needs_forwarder && (may_forward(peer) || true)'
news "a forwarder is not asked to answer" push/outbox.rs '!self.is_leaf() || batch' 'batch'
news "a lost link has lost nothing" push/outbox.rs 'self.sent = self.delivered;' ''
news "a new forwarder begins where the old one stopped" push/outbox.rs 'map(|old| old.delivered).min()' 'map(|old| old.sent).min()'
news "what an exchange has brought is not passed on" push/reader.rs 'store.pass_on_again(item, self.height);' 'let _ = item;'
news "a full forwarder acknowledges" push/reader.rs '!is_stored && self.is_passing_on()' '!is_stored && false'
news "a rejoining node takes old values" push/reader.rs 'if params.postpones(' 'if false && params.postpones('
news "a flood is not batched" gossip/gossip_loop.rs '> limit' '> 1_000 * limit'
news "untried addresses get no reserved slot" gossip/schedule/calls.rs 'self.reserved_slots() > 0' 'in_doubt < MAX_IN_DOUBT'
news "untried addresses get the last slot" gossip/schedule/calls.rs '+ self.reserved_slots() <' '+ RESERVED_FOR_DELIVERIES <'
