"""Nothing live is dropped: a node drops only what a peer has provably had and deleted, or what has expired."""

from ..rule import Rule

RULES = [
    # The proof of deletion.
    Rule("a peer that never had an entry makes an isolated node drop it", "store/seen_versions.rs",
         "let mut versions = Self::default();", "let mut versions = Self::default(); versions.add(None, true);", "isolation::"),
    Rule("whoever contacts an isolated node can make it purge", "exchange/mod.rs",
         "if self.params.trusts_peer() {\n            debug_assert!(self.side == Side::Initiator",
         "if self.params.trusts_peer() || true {\n            debug_assert!(true", "exchange::isolation"),
    Rule("an exchange that left something out counts as seen", "exchange/conclusions.rs",
         "if self.gaps.we_will_lack {", "if false {", "exchange::isolation"),
    Rule("an old entry that came late counts as seen", "store/proof.rs",
         "oldest <= version", "oldest != version", "exchange::isolation", "exchange::rejoining"),
    Rule("what was seen after a snapshot counts for the next process", "store/seen_versions.rs",
         "revision.min(last)", "revision.max(last)", "snapshot::what"),
    Rule("a full peer gives a receipt", "exchange/conclusions.rs",
         "final_revision.filter(|_| is_confirmed)", "final_revision", "exchange::rejoining"),
    Rule("any revision honours a receipt", "store/proof.rs",
         "&& receipt.revision <= seen.revision", "&& seen.revision < u64::MAX", "exchange::rejoining"),
    Rule("a receipt covers what came later", "store/proof.rs", "self.receipts.note_stored(entry.version);", "", "exchange::rejoining"),
    Rule("a reverted process drops what nobody has confirmed", "exchange/isolation.rs",
         "|| !was_confirmed ||", "|| (!was_confirmed && false) ||", "scenarios::mishaps"),
    Rule("a clock that is set back makes a write look old", "store/clock.rs",
         "self.last = self.last.max(time_at(earliest));", "let _ = earliest;", "exchange::isolation"),

    # Wrong clocks.
    Rule("a value that a fast clock has expired counts as deleted", "store/expiry_watermarks.rs",
         "expires_at <= self.watermarks[index])", "expires_at <= self.watermarks[index] && false)", "scenarios::mishaps"),
    Rule("a purged tombstone raises no watermark", "store/map.rs",
         "self.proof.watermarks.raise(start);", "let _ = start;", "exchange::watermarks"),
    Rule("values expire by the local clock alone", "store/peer_clocks.rs",
         "wall.uncorrected().saturating_add_signed(self.ahead_ms)",
         "wall.uncorrected().saturating_add_signed(self.ahead_ms * 0)", "scenarios::hundred_nodes"),
    Rule("a clock that comes late is believed", "exchange/conclusions.rs",
         "if took_ms >= MAX_CLOCK_AGE_MS {", "if took_ms >= MAX_CLOCK_AGE_MS.max(u64::MAX) {", "exchange::clocks"),
    Rule("an expiry by one clock alone is final", "store/peer_clocks.rs",
         "!self.least_ahead_ms.is_some_and(is_close)", "self.least_ahead_ms.is_some_and(is_close) && false", "scenarios::mishaps"),
    Rule("an expiry travels as a deletion", "wire/write.rs",
         "entry.tombstone_start() };", "entry.tombstone_start().filter(|_| false) };", "scenarios::expiry"),

    # A map that outgrows the memory of its pods gets them all killed.
    Rule("a resize leaves the size as it was", "store/map.rs", "self.capacity = capacity;", "", "store::quota"),
    Rule("a guest takes what a shrunk pod holds for its size", "exchange/room.rs",
         "if taken_bytes < size.max_bytes {", "if false {", "scenarios::full"),
    Rule("a lack of memory sets the snapshot aside", "disk/restore.rs",
         "if lacks_memory && (", "if false && lacks_memory && (", "journal::set_aside"),
    Rule("a guest writes more than a pod takes", "gossip/store_upkeep.rs",
         "store.limit_writes_to_pods(bytes);", "let _ = (store, bytes);", "scenarios::full"),
]
