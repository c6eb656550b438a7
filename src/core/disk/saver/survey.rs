//! Finds out whether files hold anything that this pod lacks. Only if they do not, may it replace or
//! remove them.
//!
//! The answer comes from comparing their records with the store. A value that the store lacks does
//! not count if the store has [provably had it](crate::core::disk::history): it was deleted since.

use super::host::Host;
use crate::core::disk::contents::only_records;
use crate::core::disk::sources::{Rejected, Source, Sources};
use crate::core::disk::volume::journal_of;
use crate::core::disk::{FileId, Rejection, Volume};
use crate::core::store::{Entry, Item};

/// Files that must be kept are read again after this time, even if nothing hints at a change.
const EXAMINE_AGAIN_MS: u64 = 300_000;

/// What the files of one name hold.
pub(super) enum Finding {
    NoFiles,
    /// Nothing that this pod lacks.
    Known(Source),
    /// Something that this pod lacks, such as this entry.
    News {
        example: Item,
        writer: Option<u32>,
    },
    Unusable(Rejection),
}

/// The latest finding for each name, so that large files are not read again and again.
pub(super) struct Survey {
    cluster: Box<str>,
    examined: Vec<Examined>,
}

struct Examined {
    name: &'static str,
    finding: Finding,
    snapshot: Option<FileId>,
    at_ms: u64,
}

/// The records of some files that the store lacks.
#[derive(Default)]
struct Lack {
    /// One of those for whose keys the store has older entries.
    newer: Option<Item>,
    /// The newest of those whose keys are absent.
    absent: Option<Item>,
}

impl Survey {
    /// Begins with the files that the store was restored from, or could not be.
    pub fn new(cluster: &str, sources: Sources, at_ms: u64) -> Self {
        let read = sources.read.into_iter().map(|source| {
            let Source { name, snapshot, .. } = source;
            Examined { name, finding: Finding::Known(source), snapshot: Some(snapshot), at_ms }
        });
        let rejected = sources.rejected.into_iter().map(|Rejected { name, snapshot, why }| {
            Examined { name, finding: Finding::Unusable(why), snapshot, at_ms }
        });
        Self { cluster: cluster.into(), examined: read.chain(rejected).collect() }
    }

    pub fn examine(
        &mut self,
        name: &'static str,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> &Finding {
        let snapshot = volume.identify(name);
        let earlier = self.take(name).filter(|earlier| earlier.snapshot == snapshot);

        let examined =
            earlier.and_then(|earlier| earlier.update(volume, host)).unwrap_or_else(|| {
                let finding = read_whole(name, &self.cluster, volume, host);
                Examined { name, finding, snapshot, at_ms: host.uptime_ms() }
            });
        self.examined.insert(0, examined);
        &self.examined[0].finding
    }

    /// Forgets files that were moved away, and returns why they had to be kept.
    pub fn forget(&mut self, name: &str) -> Rejection {
        match self.take(name) {
            Some(Examined { finding: Finding::Unusable(why), .. }) => why,
            _ => Rejection::Unmerged,
        }
    }

    fn take(&mut self, name: &str) -> Option<Examined> {
        let index = self.examined.iter().position(|examined| examined.name == name)?;
        Some(self.examined.remove(index))
    }
}

impl Examined {
    /// Brings a finding up to date whose snapshot is still there. `None` if that takes reading it.
    fn update(self, volume: &mut dyn Volume, host: &mut dyn Host) -> Option<Self> {
        let is_recent = host.uptime_ms() < self.at_ms + EXAMINE_AGAIN_MS;
        match self.finding {
            Finding::NoFiles => None,
            Finding::Known(source) => {
                let mut lack = Lack::default();
                let source = source
                    .read_on(volume, &mut only_records(|record| lack.compare(record, host)))?;
                let lacks_nothing = lack.newer.or(lack.absent).is_none();
                lacks_nothing.then_some(Self { finding: Finding::Known(source), ..self })
            }
            Finding::News { example, .. } => {
                let has_arrived = host.ask(|store, _| {
                    store.with_hash(example.hash).any(|entry| entry.version >= example.version)
                });
                (is_recent && !has_arrived).then_some(self)
            }
            Finding::Unusable(Rejection::LoneJournal) => {
                volume.may_exist(&journal_of(self.name)).then_some(self)
            }
            Finding::Unusable(_) => is_recent.then_some(self),
        }
    }
}

fn read_whole(
    name: &'static str,
    cluster: &str,
    volume: &mut dyn Volume,
    host: &mut dyn Host,
) -> Finding {
    let seen = host.ask(|store, _| store.seen_including_self());

    let mut lack = Lack::default();
    let read =
        Source::read(volume, name, cluster, &mut only_records(|record| lack.compare(record, host)));
    let (source, history) = match read {
        Ok(Some(files)) => files,
        Ok(None) => return Finding::NoFiles,
        Err(rejection) => return Finding::Unusable(rejection),
    };

    let had = history.had_by(&seen);
    match lack.newer.or(lack.absent.filter(|newest| !had.covers(newest.version))) {
        Some(example) => Finding::News { example, writer: source.writer },
        None => Finding::Known(source),
    }
}

impl Lack {
    fn compare(&mut self, record: &Entry, host: &mut dyn Host) {
        host.with_store(&mut |store, wall_ms| {
            if !store.lacks(record, wall_ms) {
                return;
            }

            if store.entry(record.key()).is_some() {
                self.newer = Some(record.item());
            } else if self.absent.is_none_or(|newest| newest.version < record.version) {
                self.absent = Some(record.item());
            }
        });
    }
}
