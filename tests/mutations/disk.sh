# shellcheck shell=bash
# The rules of src/core/disk that tests/scripts/mutations.sh breaks.

mutation "a snapshot is read in spite of its checksum" src/core/disk/snapshot.rs \
    'stated_checksum != Some(checksum)' 'stated_checksum.is_none()' --test core_tests snapshot::every
journal "a batch is not synced" disk/saver/own_files.rs '(end, file.sync()?,' '(end, file.id()?,'
journal "its name is not synced" disk/saver/own_files.rs 'if !self.has_own_batch {' 'if false {'
journal "its name is synced only by its maker" disk/saver/own_files.rs 'if !self.has_own_batch {' 'if end.bytes < save.batch.len() as u64 + 100 {'
journal "a snapshot is renamed before it is synced" disk/saver/writer.rs 'let snapshot_id = file.get_mut().sync()?;' \
    'let snapshot_id = self.volume.identify(name).map_or_else(|| file.get_mut().sync(), Ok)?;'
journal "it is removed before the new snapshot is safe" disk/saver/writer.rs 'self.volume.sync_folder()?;
        self.host.with_store' 'self.host.with_store'
journal "a torn batch is believed" disk/journal.rs 'keys.iter().any(|&key| batch.is_valid_after(key))' 'true'
journal "a torn tail comes back" disk/file_pair.rs 'file.sync()?;' ''
journal "it waits for a large snapshot" disk/saver/writer.rs 'if is_journal_due {' 'if is_journal_due && false {'
journal "the new snapshot lacks its last batches" disk/saver/writer.rs 'Some(snapshot))?;' 'Some(snapshot).filter(|_| false))?;'
journal "the version vector is read after the records" disk/saver/own_files.rs 'save.add_seen(self);' \
    'host.with_store(&mut |store, _| save.seen = store.vector_including_self()); save.add_seen(self);'
journal "a reboot purges kept deletions" disk/progress.rs 'was_out_of_touch = true' 'was_out_of_touch = false'
journal "expired values are replayed" disk/restore.rs '(progress.purged_until,' '(progress.purged_until.min(Timestamp::BEGINNING),'
journal "another's snapshot goes unnoticed" disk/saver/own_files.rs 'if !self.pair.is_unchanged(volume) {' 'if false {'
journal "a failed append forgets its entries" disk/saver/own_files.rs 'host.abort_flush(save.cursor);' ''
journal "a failed snapshot forgets its entries" disk/saver/writer.rs 'self.host.abort_flush(flushing);' 'drop(flushing);'
journal "it takes the room of a growing map" disk/saver/writer.rs '.max(files.bytes() + self.changed_bytes)' ''
journal "a stray one is given up" disk/file_pair.rs 'if self.stray == Some(Stray::Next) {' 'if false {'
journal "damage passes for a torn write" disk/journal.rs 'if has_gap || hides_batch ||' 'if hides_batch ||'
journal "a damaged length passes for a torn write" disk/journal.rs '{ holds_batch(rest)? }' '{ false }'
journal "what follows damage proves deletions" disk/restore.rs 'Part::Seen(_) if self.has_gap' 'Part::Seen(_) if false'
journal "a damaged one is overwritten" disk/saver/writer.rs 'if flaw == Some(Flaw::Damaged) {' 'if false {'
journal "a newer one passes for an older one" disk/file_pair.rs '&& history.precedes(snapshot)' ''
journal "a crash hides that damage was found" disk/saver/inventory.rs 'volume.create(DAMAGE_MARKER)?;' ''
journal "a follower waits for ever" disk/saver/follower.rs 'overdue_at_look_ms >= limit_ms ||' ''
journal "a follower believes what is not synced" disk/saver/follower.rs 'if_found(volume.sync(&journal))?;' ''
journal "files with old writes are replaced" disk/saver/merge.rs 'self.waiting = self.waiting.or(Some(record.item()))' '{}'
journal "old writes are merged" disk/saver/merge.rs '|| store.is_recent(record.version, wall)' '|| true'
journal "old deletions wait for a start" disk/saver/merge.rs 'record.is_tombstone() ||' ''
journal "writes from the future are merged" store/map.rs '(oldest..=newest)' '(oldest..=newest.max(Timestamp::INFINITY))'
journal "provably deleted keys are merged" disk/saver/merge.rs '!was_deleted &&' '(!was_deleted || true) &&'
journal "a part of a file that does not fit is merged" disk/saver/merge.rs 'if lack.added_bytes > lack' 'if 0 > lack'
journal "a cut-off pod loses its files at once" disk/saver/merge.rs 'uptime_ms < merged_ms + IN_USE_MS' 'uptime_ms < merged_ms'
journal "a second pair fills a tight volume" disk/saver/mod.rs 'if room_bytes < 2 *' 'if room_bytes < 0 *'
journal "no difference is appended" disk/saver/mod.rs 'if lacks_room(&error) &&' 'if false &&'
journal "the difference lacks changed values" store/map.rs 'entry.filter(|entry| entry.version <= record.version)' 'entry'
journal "adopted files bring a deleted key back" disk/saver/own_files.rs '|| has_deleted_key' ''
journal "stale current files stay" disk/saver/mod.rs '(self.lock == VolumeLock::Ours && own != CURRENT)' '(false)'
journal "a pod appends to the journal of another" disk/file_pair.rs 'if is_other_journal || (is_in_place &&' 'if false && (is_in_place &&'
journal "a hanging pod replaces the files of its successor" disk/saver/writer.rs 'remove_unfinished(if name == CURRENT {' 'remove_unfinished(if false {'
journal "a bypassed holder never takes over again" disk/saver/mod.rs 'if has_aside &&' 'if false &&'
journal "racing pods mix up their journals" disk/saver/writer.rs 'Replaced::Others => NewJournal::Postponed,' \
    'Replaced::Others => begin_journal_with_receipts(&mut new, self.volume, self.host),'
journal "a left-over journal stays" disk/saver/inventory.rs 'if is_superfluous &&' 'if false &&'
journal "files are removed though they have grown" disk/saver/inventory.rs 'if !pair.is_unchanged(volume) {' 'if false {'
journal "a garbled journal passes for a torn write" disk/journal.rs 'if is_garbled(&line)' 'if false'
journal "an aside journal without its snapshot is overlooked" disk/restore.rs 'if is_lone &&' 'if false &&'
journal "the newer files are left out for lack of room" disk/restore.rs 'min_by_key(written_at)' 'max_by_key(written_at)'
journal "a stale file brings deleted keys back" disk/restore.rs 'if files.len() > 1 {' 'if false {'
journal "a later file decides what was deleted" disk/restore.rs 'if self.reading == Reading::LaterFiles {' 'if false {'
mutation "a snapshot forgets what its node has seen" src/core/disk/restore.rs \
    'store.proof.version_vector.restore(&seen)' 'drop(seen)' --test core_tests power_cuts::
mutation "a snapshot walks on through a rebuilt table" src/core/disk/snapshot.rs \
    '(&self.cursor) {' '(&self.cursor) && false {' --test core_tests snapshot::
absence "receipts are not saved" disk/saver/own_files.rs '|receipt| !own.receipts.contains(receipt)' '|_| false'
journal "the expiry watermarks are not restored" store/proof.rs 'self.watermarks.merge(watermarks);' 'let _ = watermarks;'
journal "a save of an older release leaves the evidence watermarked" disk/restore.rs \
    'restore_watermarks(progress.watermarks.as_ref())' 'restore_watermarks(Some(&progress.watermarks.clone().unwrap_or_default()))'
journal "a receipt of an older release is saved as a watermarked one" disk/progress.rs 'self.watermarks.is_some())?' 'true)?'
journal "a restore ignores the watermarks of the witness" disk/restore.rs 'Some(witness_history.watermarks())' 'Some(history.watermarks())'
journal "a merge ignores the watermarks of the store" disk/saver/merge.rs 'Some(&store.proof.watermarks)' 'Some(&self.watermarks_of_files)'
