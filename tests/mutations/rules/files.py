"""What was saved is restored, and no file is removed or overwritten before it has been read and its replacement is synced."""

from ..rule import Rule

RULES = [
    # Saving.
    Rule("a batch is not synced", "disk/saver/own_files.rs",
         "(end, file.sync()?,", "(end, file.id()?,", "journal::power_cuts::whatever_was_saved"),
    Rule("the journal's name is not synced", "disk/saver/own_files.rs",
         "if !self.has_own_batch {", "if false {", "journal::power_cuts::whatever_was_saved"),
    Rule("a snapshot is renamed before it is synced", "disk/saver/writer.rs",
         "let snapshot_id = file.get_mut().sync()?;",
         "let snapshot_id = self.volume.identify(name).map_or_else(|| file.get_mut().sync(), Ok)?;",
         "journal::power_cuts::whatever_was_saved"),
    Rule("the journal is removed before the new snapshot is safe", "disk/saver/writer.rs",
         "self.volume.sync_folder()?;\n        self.host.with_store", "self.host.with_store", "journal::power_cuts::whatever_was_saved"),
    Rule("a failed append forgets its entries", "disk/saver/own_files.rs",
         "host.abort_flush(save.cursor);", "", "journal::a_failed_save_keeps_the"),
    Rule("the version vector is read after the records", "disk/saver/own_files.rs",
         "save.add_seen(self);",
         "host.with_store(&mut |store, _| save.seen = store.vector_including_self()); save.add_seen(self);",
         "journal::power_cuts::the_journal_vouches_for_no"),
    Rule("a snapshot walks on through a rebuilt table", "disk/snapshot.rs", "(&self.cursor) {", "(&self.cursor) && false {", "snapshot::"),

    # Damage.
    Rule("a snapshot is read in spite of its checksum", "disk/snapshot.rs",
         "stated_checksum != Some(checksum)", "stated_checksum.is_none()", "snapshot::every"),
    Rule("a torn batch is believed", "disk/journal.rs",
         "keys.iter().any(|&key| batch.is_valid_after(key))",
         "true", "journal::power_cuts::a_torn_tail", "journal::damage::an_import_refuses"),
    Rule("damage passes for a torn write", "disk/journal.rs",
         "if has_gap || hides_batch ||", "if hides_batch ||", "journal::damage::an_import_refuses_damage_at"),
    Rule("a damaged file is overwritten", "disk/saver/writer.rs",
         "if flaw == Some(Flaw::Damaged) {", "if false {", "journal::damage::damage_at_any_byte_before"),
    Rule("what follows damage proves deletions", "disk/restore.rs",
         "Part::Seen(_) if self.has_gap", "Part::Seen(_) if false", "journal::damage::what_follows_damage"),

    # Pods that share a volume.
    Rule("another's snapshot goes unnoticed", "disk/saver/own_files.rs",
         "if !self.pair.is_unchanged(volume) {", "if false {", "journal::damage::a_journal_without_its_aside"),
    Rule("a pod counts on what the holder has not synced", "disk/saver/standby.rs",
         "if_found(volume.sync(&journal))?;", "", "journal::sharing::a_write_that_the_holder"),
    Rule("files with old writes are replaced", "disk/saver/merge.rs",
         "self.waiting = self.waiting.or(Some(record.item()))", "{}", "journal::healing::old_writes_are_a_problem"),
    Rule("files are removed though they have grown", "disk/saver/inventory.rs",
         "if !pair.is_unchanged(volume) {", "if false {", "journal::races::files_that_grow_during_the"),
    Rule("a hanging pod replaces the files of its successor", "disk/saver/writer.rs",
         "remove_unfinished(if name == CURRENT {", "remove_unfinished(if false {", "journal::races::a_pod_replaces_the_current"),
    Rule("a pod gives up its files for any peer's keys", "gossip/membership/peer_exchange.rs",
         "process.map_status == MapStatus::Whole", "process.map_status == MapStatus::Whole || true", "scenarios::last_copies"),
]
