//! The snapshot and journal that this pod writes, and how it appends the dirty entries to the
//! journal.
//!
//! The store is locked only for short steps, and may change between them. The journal's metadata
//! must not claim entries that the journal lacks. So the version vector (the `seen` lines) is read
//! from the store before the first record, and written after the last. The store's own revision is
//! read after the last record, so that it also counts the records that arrived during the save.

use super::host::SaverHost;
use crate::core::disk::contents::only_records;
use crate::core::disk::file_pair::FilePair;
use crate::core::disk::journal::{FULL_BATCH_BYTES, JournalEnd};
use crate::core::disk::progress::{
    checkpoint_lines, checkpoint_revision, evidence_lines, node_lines,
};
use crate::core::disk::snapshot::{SNAPSHOT_STEP_BYTES, SnapshotWriter};
use crate::core::disk::volume::{Volume, WrittenFile, journal_of};
use crate::core::store::{DirtyCursor, Entry, Receipt, SHARDS, VectorItem};
use crate::core::wire::{write_record, write_seen};
use std::io::{self, Write};

/// A snapshot and its journal that hold the whole map, except for the dirty entries.
#[derive(Clone)]
pub(super) struct OwnFiles {
    pair: FilePair,
    /// The `seen` revisions that the files hold already, so that a save need not repeat them.
    seen: Vec<VectorItem>,
    /// The receipts that the files hold.
    receipts: Vec<Receipt>,
    /// Whether this process has appended to the journal yet.
    has_own_batch: bool,
}

/// A new snapshot that is being written in the background. It needs the appended records too,
/// because it will replace the journal, and may have copied their shards already.
pub(super) struct OpenSnapshot<'a> {
    pub writer: &'a mut SnapshotWriter,
    pub file: &'a mut dyn Write,
}

/// A save between its first record and its progress lines.
struct OpenSave {
    node: u32,
    cursor: DirtyCursor,
    /// The store's `seen` revisions before the first record.
    seen: Vec<VectorItem>,
    /// The `node` and `out-of-touch` lines as of that same moment.
    node_lines: String,
    /// The batch that is being filled.
    batch: Vec<u8>,
}

impl OwnFiles {
    /// Files that hold these `seen` revisions and receipts.
    pub fn new(pair: FilePair, seen: Vec<VectorItem>, receipts: Vec<Receipt>) -> Self {
        Self { pair, seen, receipts, has_own_batch: false }
    }

    pub fn pair(&self) -> FilePair {
        self.pair
    }

    /// Whether the files are as this pod has left them. If so, it completes a renaming that a crash
    /// has interrupted.
    pub fn verify(&mut self, volume: &mut dyn Volume) -> io::Result<bool> {
        if !self.pair.is_unchanged(volume) {
            return Ok(false);
        }

        self.pair.finish_renaming(volume)?;
        Ok(true)
    }

    /// Keeps using the files as they were `found`, if their content is unchanged. Network file
    /// systems may change the modification time of a file after it was written.
    pub fn accept_if_same(&mut self, found: FilePair) -> bool {
        let is_same = found.has_same_content(&self.pair);
        if is_same {
            self.pair = found;
        }
        is_same
    }

    /// Takes over the files of another process, and appends all that they lack. The store must have
    /// everything that they hold.
    pub fn adopt(
        pair: FilePair,
        cluster: &str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> Option<Self> {
        for shard in 0..SHARDS {
            host.with_store(&mut |store, _| store.mark_all_dirty(shard));
        }

        // A journal cannot record a deletion whose tombstone was purged. So files that still hold
        // such a key cannot be taken over.
        let mut has_deleted_key = false;
        let compare = |record: &Entry| {
            host.with_store(&mut |store, wall| {
                has_deleted_key |= store.lacks(record, wall);
                store.mark_saved(record);
                if store.entry(record.key()).is_none() {
                    store.note_only_on_disk(record, wall);
                }
            });
        };
        let is_read = pair.read_again(volume, cluster, &mut only_records(compare));
        if !is_read || has_deleted_key || !pair.can_be_continued() {
            return None;
        }

        let mut own = Self::new(pair, Vec::new(), Vec::new());
        (own.verify(volume).ok()? && own.append(volume, host, None).is_ok()).then_some(own)
    }

    /// Appends the dirty entries and the progress lines to the journal, and syncs it. After a
    /// failure, the entries are dirty as before, and can be appended again.
    pub fn append(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
        snapshot: Option<OpenSnapshot<'_>>,
    ) -> io::Result<()> {
        self.append_to(&journal_of(self.pair.name()), volume, host, snapshot)?;
        host.with_store(&mut |store, _| store.dirty.note_saved());
        Ok(())
    }

    /// Appends to the journal, whose present name is `name`.
    pub fn append_to(
        &mut self,
        name: &str,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
        snapshot: Option<OpenSnapshot<'_>>,
    ) -> io::Result<()> {
        let file = &mut *self.pair.open_for_appending(name, volume)?;
        let mut save = OpenSave::begin(host);

        self.write_save(&mut save, file, volume, host, snapshot).inspect_err(|_| {
            host.abort_flush(save.cursor);

            // The next append would cut the torn batch off too, but its room may be needed sooner.
            self.pair.undo_append(file);
        })
    }

    /// Changes `self` only once the journal is synced.
    fn write_save(
        &mut self,
        save: &mut OpenSave,
        file: &mut dyn WrittenFile,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
        snapshot: Option<OpenSnapshot<'_>>,
    ) -> io::Result<()> {
        let mut end = self.pair.journal_end();
        write_records(save, host, &mut end, file, snapshot)?;
        save.add_seen(self);
        let receipts = save.add_progress(host, self);
        end.append(file, &save.batch)?;

        self.pair.note_append(end, file.sync()?, save.node);
        self.seen = std::mem::take(&mut save.seen);
        self.receipts = receipts;

        // Each process syncs the journal's name once: the process that created the file may have
        // died before it could do so.
        if !self.has_own_batch {
            volume.sync_folder()?;
        }
        self.has_own_batch = true;
        Ok(())
    }
}

/// Flushes all dirty entries. Full batches are written; the last stays open.
fn write_records(
    save: &mut OpenSave,
    host: &mut dyn SaverHost,
    journal_end: &mut JournalEnd,
    journal: &mut dyn WrittenFile,
    mut snapshot: Option<OpenSnapshot<'_>>,
) -> io::Result<()> {
    let OpenSave { cursor, batch, .. } = save;
    let mut has_more = true;
    while has_more {
        let step_start = batch.len();
        let mut step_records = 0;
        host.with_store(&mut |store, _| {
            has_more = store.flush_dirty(cursor, &mut |entry| {
                write_record(batch, entry);
                step_records += 1;

                // Returning false ends the step, and so releases the store.
                batch.len() - step_start < SNAPSHOT_STEP_BYTES
            });
        });

        if let Some(OpenSnapshot { writer, file }) = &mut snapshot {
            writer.add_records(*file, &batch[step_start..], step_records)?;
        }
        if batch.len() >= FULL_BATCH_BYTES {
            journal_end.append(journal, &std::mem::take(batch))?;
        }
    }
    Ok(())
}

impl OpenSave {
    fn begin(host: &mut dyn SaverHost) -> Self {
        host.ask(|store, wall| Self {
            node: store.node(),
            seen: store.vector_including_self(),
            node_lines: node_lines(store, wall),
            cursor: store.begin_saving(),
            batch: Vec::new(),
        })
    }

    /// Adds the `seen` revisions that the files do not hold yet.
    fn add_seen(&mut self, own: &OwnFiles) {
        let is_dirty = |item: &VectorItem| !own.seen.contains(item);
        let dirty: Vec<VectorItem> = self.seen.iter().copied().filter(is_dirty).collect();
        write_seen(&mut self.batch, &dirty);
    }

    /// Adds the empty line that ends the records, and the progress lines. Returns the receipts that
    /// the files hold with those lines.
    fn add_progress(&mut self, host: &mut dyn SaverHost, own: &OwnFiles) -> Vec<Receipt> {
        self.batch.push(b'\n');
        self.batch.extend(self.node_lines.bytes());

        // Only the first save of a process has its predecessors and its checkpoints.
        let former_ids = if own.has_own_batch { Vec::new() } else { host.former_ids() };

        host.ask(|store, wall| {
            let receipts = store.proof.receipts.all().to_vec();
            let mut dirty = receipts.clone();
            dirty.retain(|receipt| !own.receipts.contains(receipt));

            self.batch.extend(evidence_lines(store, &dirty).bytes());
            self.batch.extend(checkpoint_revision(store, &former_ids, wall).bytes());
            if !own.has_own_batch {
                self.batch.extend(checkpoint_lines(store).bytes());
            }
            receipts
        })
    }
}
