//! The one predicate that judges the [evidence](super::proof): a value that a store provably had,
//! and now lacks, was deleted.
//!
//! The *holder* is the store that still has the value, and the *reporter* is the store that lacks
//! it. Either may be a running node or the files that a node has left. So a rejoin, a restore and
//! the merging of another pod's files all decide here.

use super::entry::Entry;
use super::expiry_watermarks::ExpiryWatermarks;
use super::proof::{Checkpoints, Receipts, VectorItem};
use super::version::Version;

/// Which of the holder's entries the reporter has provably had. The default is none.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct SeenVersions {
    by_any_evidence: Versions,
    /// By the evidence that came with expiry watermarks. That in a snapshot comes without.
    by_watermarked_evidence: Versions,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Versions {
    #[default]
    None,
    OlderThan(Version),
    All,
}

impl SeenVersions {
    /// Compares what the reporter has `seen` with the holder's checkpoints and receipts.
    /// `last_revision_of` knows the processes whose store the holder continues.
    pub fn new(
        seen: &[VectorItem],
        checkpoints: &Checkpoints,
        receipts: &Receipts,
        last_revision_of: impl Fn(u32) -> Option<u64>,
    ) -> Self {
        let mut versions = Self::default();
        for item in seen {
            // Beyond its last saved revision, a former process has counted other changes.
            let revision = last_revision_of(item.node).map(|last| item.revision.min(last));
            if let Some(checkpoint) = revision.and_then(|revision| checkpoints.at(revision)) {
                versions.add(checkpoint.oldest_since, item.has_watermarks);
            }

            if let Some(receipt) = receipts.implied_by(item.process()) {
                versions.add(receipt.oldest_since, item.has_watermarks && receipt.has_watermarks);
            }
        }
        versions
    }

    /// Adds the entries that existed at a checkpoint or a receipt with this `oldest_since`.
    fn add(&mut self, oldest_since: Option<Version>, has_watermarks: bool) {
        let versions = oldest_since.map_or(Versions::All, Versions::OlderThan);

        self.by_any_evidence = self.by_any_evidence.max(versions);
        if has_watermarks {
            self.by_watermarked_evidence = self.by_watermarked_evidence.max(versions);
        }
    }

    /// Whether the reporter has had the holder's entry with this version.
    pub fn includes(self, version: Version) -> bool {
        self.by_any_evidence.include(version)
    }

    /// Whether the reporter can lack the holder's entry only because of a later write or deletion.
    /// If its watermarks are unknown, any value that expires may have gone by its clock.
    pub fn proves_deletion(
        self,
        entry: &Entry,
        holder_watermarks: &ExpiryWatermarks,
        reporter_watermarks: Option<&ExpiryWatermarks>,
    ) -> bool {
        let Some(expires_at) = entry.value_expiry() else {
            return self.includes(entry.version);
        };

        // The holder's watermarks count too. A holder that had expired the value may have been
        // given a receipt without it, and then have restored the value from its files.
        let may_have_expired = reporter_watermarks
            .is_none_or(|watermarks| watermarks.may_have_removed(expires_at))
            || holder_watermarks.may_have_removed(expires_at);
        self.by_watermarked_evidence.include(entry.version) && !may_have_expired
    }
}

impl Versions {
    fn include(self, version: Version) -> bool {
        Self::OlderThan(version) < self
    }
}
