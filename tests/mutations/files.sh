# shellcheck shell=bash
# What was saved is restored, and no file is removed or overwritten before it has been read and its replacement is synced.

# Saving.
mutation "a batch is not synced" disk/saver/own_files.rs '(end, file.sync()?,' '(end, file.id()?,' journal::
mutation "the journal's name is not synced" disk/saver/own_files.rs 'if !self.has_own_batch {' 'if false {' journal::
mutation "a snapshot is renamed before it is synced" disk/saver/writer.rs \
    'let snapshot_id = file.get_mut().sync()?;' \
    'let snapshot_id = self.volume.identify(name).map_or_else(|| file.get_mut().sync(), Ok)?;' journal::
mutation "the journal is removed before the new snapshot is safe" disk/saver/writer.rs \
    $'self.volume.sync_folder()?;\n        self.host.with_store' 'self.host.with_store' journal::
mutation "a failed append forgets its entries" disk/saver/own_files.rs 'host.abort_flush(save.cursor);' '' journal::
mutation "the version vector is read after the records" disk/saver/own_files.rs \
    'save.add_seen(self);' 'host.with_store(&mut |store, _| save.seen = store.vector_including_self()); save.add_seen(self);' journal::

# Damage.
mutation "a snapshot is read in spite of its checksum" disk/snapshot.rs \
    'stated_checksum != Some(checksum)' 'stated_checksum.is_none()' snapshot::every
mutation "a torn batch is believed" disk/journal.rs 'keys.iter().any(|&key| batch.is_valid_after(key))' 'true' journal::
mutation "damage passes for a torn write" disk/journal.rs 'if has_gap || hides_batch ||' 'if hides_batch ||' journal::
mutation "a damaged file is overwritten" disk/saver/writer.rs 'if flaw == Some(Flaw::Damaged) {' 'if false {' journal::
mutation "what follows damage proves deletions" disk/restore.rs 'Part::Seen(_) if self.has_gap' 'Part::Seen(_) if false' journal::

# Pods that share a volume.
mutation "another's snapshot goes unnoticed" disk/saver/own_files.rs 'if !self.pair.is_unchanged(volume) {' 'if false {' journal::
mutation "files with old writes are replaced" disk/saver/merge.rs 'self.waiting = self.waiting.or(Some(record.item()))' '{}' journal::
mutation "files are removed though they have grown" disk/saver/inventory.rs 'if !pair.is_unchanged(volume) {' 'if false {' journal::
mutation "a hanging pod replaces the files of its successor" disk/saver/writer.rs \
    'remove_unfinished(if name == CURRENT {' 'remove_unfinished(if false {' journal::
mutation "a pod gives up its files for any peer's keys" gossip/membership/peer_exchange.rs \
    'process.map_status == MapStatus::Whole' 'process.map_status == MapStatus::Whole || true' scenarios::last_copies
