# shellcheck shell=bash
# The rules of src/core/news that ../mutations.sh breaks.

news "a head passes it on to its own level too" news/tree.rs 'height: level - 1' 'height: level'
news "any peer may be a head" news/tree.rs 'needs_head && may_forward(peer)' 'needs_head && (may_forward(peer) || true)'
news "a head is not asked to answer" news/branch.rs '!self.is_leaf() || batch' 'batch'
news "a lost link has lost nothing" news/branch.rs 'self.sent = self.delivered;' ''
news "a new head begins where the old one stopped" news/outbox.rs 'map(|old| old.delivered).min()' 'map(|old| old.sent).min()'
news "what an exchange has brought is not passed on" news/reader.rs 'store.pass_on_again(item, self.height);' 'let _ = item;'
news "a full head acknowledges" news/reader.rs '!is_stored && self.is_passing_on()' '!is_stored && false'
news "a returning node takes old values" news/reader.rs 'if identity.postpones(' 'if false && identity.postpones('
news "a flood is not batched" news/batching.rs '> limit' '> 1_000 * limit'
