//! The background writer: keeps the snapshot and the journal up to date, and decides which pod on a
//! shared volume writes them.
//!
//! The store sets a dirty bit on each changed entry. A save usually appends the dirty entries to
//! the journal. Once the journal has grown long, a new snapshot replaces both files (log
//! compaction). After a power cut at any moment, the volume holds a whole snapshot and a valid
//! beginning of its journal.
//!
//! On a shared volume, the pod that holds the volume's lock writes the *current files*:
//! `SNAPSHOT_FILE` and its journal. The other pods are [standbys](standby), which check that
//! their writes appear in those files. A standby whose writes do not appear saves the map itself,
//! under an `.aside-N` name if there is room. Every pod [merges](merge) the files that it finds
//! under such names, and a pod that has saved all of their contents [removes](inventory) those
//! files.

mod host;
mod schedule;
mod merge;
mod inventory;
mod own_files;
mod writer;
mod standby;

pub use host::{SaveOutcome, SaveReason, SaverHost};
pub use inventory::Notice;

use super::contents::Rejection;
use super::file_pair::FilePair;
use super::restore::FoundFiles;
use super::volume::{ASIDE, CURRENT, PLACES, Volume, is_overtaken, lacks_room};
use crate::core::store::{SaveInterval, SaveScope, Store};
use inventory::{Inventory, SavePlace, remove_lone_journal};
use own_files::OwnFiles;
use schedule::Schedule;
use standby::{Standby, WriteStatus};
use std::io;
use writer::FileWriter;

/// The pause between two [surveys](Saver::survey). The saver polls, since a network volume sends no
/// notification when a file appears.
const SURVEY_EVERY_MS: u64 = 5_000;

/// Makes sure that this pod's changes reach the disk, whichever pod writes them. All times are
/// uptimes.
pub struct Saver {
    cluster: Box<str>,
    lock: VolumeLock,
    /// The files that the next changes are appended to.
    own: Option<OwnFiles>,
    /// Set while this pod leaves the saving to other pods. If both `own` and `standby` are `None`,
    /// a new snapshot is due.
    standby: Option<Standby>,
    schedule: Schedule,
    inventory: Inventory,
    survey_due_ms: u64,
}

/// Who holds the lock of the volume.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum VolumeLock {
    Ours,
    /// This pod holds the lock, but the saver has found that another pod writes the files all the
    /// same.
    Bypassed,
    Theirs,
}

impl Saver {
    /// The host's store was restored from the files that were `found`, and has tracked its changes
    /// since.
    pub fn new(
        cluster: &str,
        interval: SaveInterval,
        found: FoundFiles,
        lock: VolumeLock,
        host: &mut dyn SaverHost,
    ) -> Self {
        host.with_store(&mut |store, _| store.dirty.track(interval));

        let now_ms = host.uptime_ms();
        let read = found.read.clone();
        let mut saver = Self {
            cluster: cluster.into(),
            lock,
            own: None,
            standby: None,
            schedule: Schedule::new(interval),
            inventory: Inventory::new(cluster, found, now_ms),
            survey_due_ms: now_ms + SURVEY_EVERY_MS,
        };

        if lock == VolumeLock::Theirs {
            saver.stand_by(read, host);
            host.with_store(&mut |store, _| store.dirty.restart_wait());
        } else if let [pair] = read[..] {
            // If other files were merged in, the current files would not hold the whole map.
            saver.own = (pair.name() == CURRENT && pair.can_be_continued()).then(|| {
                host.ask(|store, _| {
                    let seen = store.proof.version_vector.all().collect();
                    OwnFiles::new(pair, seen, store.proof.receipts.all().to_vec())
                })
            });
        }
        saver
    }

    /// The uptime at which to save next, if there is anything to save.
    pub fn due_ms(&self, store: &Store) -> Option<u64> {
        if let Some(retry_ms) = self.schedule.paused_until_ms() {
            return Some(retry_ms);
        }

        if self.own.is_some() {
            self.schedule.writer_due_ms(store)
        } else if self.standby.is_some() {
            self.schedule.standby_due_ms(store)
        } else {
            Some(self.schedule.first_snapshot_due_ms())
        }
    }

    /// Brings the files up to date.
    pub fn save(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
        reason: SaveReason,
    ) -> io::Result<SaveOutcome> {
        let began_ms = host.uptime_ms();
        self.schedule.begin_save();

        let outcome = self.write_or_stand_by(volume, host, reason);
        self.schedule.end_save(&outcome, began_ms, host.uptime_ms());
        if let Ok(SaveOutcome::LeftToAnother | SaveOutcome::Awaited) | Err(_) = outcome {
            return outcome;
        }

        let tidied = self.tidy(volume, host, reason);
        tidied.inspect_err(|_| self.record_failure(host.uptime_ms())).and(outcome)
    }

    pub fn survey_due_ms(&self) -> u64 {
        self.survey_due_ms
    }

    /// Polls the volume, and merges what other pods have saved under other names. Makes a save due
    /// if files can be removed after that save, or if somebody has changed this pod's own files.
    pub fn survey(&mut self, volume: &mut dyn Volume, host: &mut dyn SaverHost) {
        let own = self.own.as_ref().map(OwnFiles::pair);
        let own_name = own.map(|own| own.name());
        self.inventory.survey(own_name, volume, host);

        let is_own_changed = own.is_some_and(|own| !own.is_unchanged(volume));
        if own_name == Some(CURRENT) && !is_own_changed {
            ASIDE.into_iter().for_each(|name| remove_lone_journal(name, volume, host));
        }

        let now_ms = host.uptime_ms();
        if self.lock == VolumeLock::Bypassed {
            // The pod that has bypassed the lock may have died, and no other pod would remove the
            // `.aside` files.
            let is_aside = |name| own_name == Some(name) || self.inventory.is_untidy(name, now_ms);
            let has_aside = ASIDE.into_iter().any(is_aside);
            if has_aside && !self.inventory.is_in_use(CURRENT, volume, host) {
                self.take_over(host);
            }
        }

        if is_own_changed || !self.untidy_places(now_ms).is_empty() {
            self.schedule.look_again_at(now_ms);
        }
        self.inventory.remove_damage_marker(volume, now_ms, SaveReason::Running);
        self.survey_due_ms = now_ms + SURVEY_EVERY_MS;
    }

    /// Records that a save could not even begin.
    pub fn record_failure(&mut self, uptime_ms: u64) {
        self.schedule.record_failure(uptime_ms);
    }

    pub fn has_lock(&self) -> bool {
        self.lock != VolumeLock::Theirs
    }

    /// Call this once the volume's lock has passed to this pod.
    pub fn take_over(&mut self, host: &mut dyn SaverHost) {
        self.lock = VolumeLock::Ours;
        self.schedule.retry_now(host.uptime_ms());
        self.schedule.look_again_at(host.uptime_ms());
        self.stop_standing_by(host);
    }

    /// The undamaged files on the volume that this pod cannot merge at present, each with the
    /// reason.
    pub fn faults(&self) -> impl Iterator<Item = (&'static str, &Rejection)> {
        self.inventory.faults()
    }

    /// What the saves and surveys have done since the last call.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        self.inventory.take_notices()
    }

    fn write_or_stand_by(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
        reason: SaveReason,
    ) -> io::Result<SaveOutcome> {
        self.check_own_files(volume, host)?;
        if let Some(standby) = &mut self.standby {
            match standby.look(&self.cluster, volume, host, reason) {
                WriteStatus::Saved => return Ok(SaveOutcome::LeftToAnother),
                WriteStatus::Pending { look_again_ms } => {
                    self.schedule.look_again_at(look_again_ms);
                    return Ok(SaveOutcome::Awaited);
                }
                WriteStatus::Overdue => {}
            }
        }

        let place = self.choose_place(volume, host)?;
        self.stop_standing_by(host);
        let written = self.write(place, volume, host, reason);
        let checked = self.check_own_files(volume, host);

        let is_displaced = self.standby.is_some();
        let was_overtaken = written.as_ref().is_err_and(is_overtaken);
        if self.own.is_none() && !is_displaced {
            // If another pod keeps appending to the files, a snapshot that takes long to write
            // could never replace them. So this pod treats the lock as bypassed.
            if was_overtaken && self.inventory.has_grown(place, volume, host) {
                self.note_other_writer();
            }
            // A pod that cannot save becomes a standby, to notice if another pod saves its writes
            // after all.
            if self.lock != VolumeLock::Ours {
                self.stand_by(Vec::new(), host);
            }
        }
        if is_displaced || was_overtaken {
            self.schedule.look_again_shortly(host.uptime_ms());
            return Ok(SaveOutcome::Awaited);
        }

        let outcome = written?;
        checked?;
        Ok(outcome)
    }

    fn choose_place(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<SavePlace> {
        let own = self.own.as_ref().map(OwnFiles::pair);
        let own_name = own.map(|own| own.name());
        let own_place = own_name.map(|name| SavePlace { name, files: None });
        if let Some(current) = own_place.filter(|own| own.name == CURRENT) {
            return Ok(current);
        }

        if self.lock == VolumeLock::Ours {
            self.inventory.clear_current(volume, host)?;
            if let Some(current) = self.inventory.replaceable(CURRENT, volume, host) {
                return Ok(current);
            }
        }

        // This comes before the room is measured, since it may merge files and so enlarge the map.
        let names = if self.lock == VolumeLock::Theirs { &PLACES[1..] } else { &PLACES };
        let unused = |name: &&'static str| {
            let is_in_use = self.inventory.is_in_use(name, volume, host);
            self.inventory.replaceable(name, volume, host).filter(|_| !is_in_use)
        };
        let separate = own_place.or_else(|| names.iter().find_map(unused));

        // A snapshot and its journal need twice the map's size. With less room, a second pair of
        // files would fill the volume for good: neither writer could save the other pair's
        // contents, which it must do before it removes that pair.
        let room_bytes = volume.free_bytes() + own.map_or(0, |own| own.bytes());
        if room_bytes < 2 * host.ask(|store, _| store.bytes()) {
            let mut earlier = PLACES.into_iter().take_while(|&name| Some(name) != own_name);
            let existing = earlier.find_map(|name| {
                self.inventory.replaceable(name, volume, host).filter(|it| it.files.is_some())
            });
            if let Some(place) = existing {
                return Ok(place);
            }
        }

        separate
            .ok_or_else(|| io::Error::other("all four .aside files are in use, or must be kept"))
    }

    fn write(
        &mut self,
        place: SavePlace,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
        reason: SaveReason,
    ) -> io::Result<SaveOutcome> {
        let Self { cluster, own, schedule, inventory, .. } = self;
        let mut writer = FileWriter { cluster, own, schedule, inventory, volume, host };
        let error = match writer.write(place, reason) {
            Err(error) if lacks_room(&error) && self.lock == VolumeLock::Ours => error,
            written => return written,
        };

        // There is no room for a snapshot. So this pod appends to an existing pair of files until
        // that pair has the whole map. The other pairs can then be removed, which may make room.
        let mut others = inventory.fully_merged();
        others
            .retain(|files| own.as_ref().is_none_or(|own| own.pair().name() != files.pair.name()));
        if others.is_empty() {
            return Err(error);
        }

        *own = others.iter().find_map(|files| OwnFiles::adopt(files.pair, cluster, volume, host));
        let Some(adopted) = own else { return Err(error) };

        inventory.add_notice(Notice::Claimed(adopted.pair().name()));
        Ok(SaveOutcome::AppendedInstead(error))
    }

    /// Removes the files that have become redundant, now that this pod's own files hold all that it
    /// has merged.
    fn tidy(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
        reason: SaveReason,
    ) -> io::Result<()> {
        let Some(own) = &self.own else { return Ok(()) };
        if own.pair().name() != CURRENT {
            // No lock protects these files, so another pod may remove them at any time.
            self.schedule.keep_looking(host.uptime_ms());
        } else if self.lock == VolumeLock::Bypassed {
            self.lock = VolumeLock::Ours;
        }

        for name in self.untidy_places(host.uptime_ms()) {
            let has_made_room = self.inventory.tidy(name, volume, host)?;
            if has_made_room {
                self.schedule.retry_now(host.uptime_ms());
            }
        }
        self.inventory.remove_damage_marker(volume, host.uptime_ms(), reason);
        Ok(())
    }

    /// The names of the files that this pod may remove after its next save. A pod removes only
    /// files that come after its own in [`PLACES`], or two pods could remove each other's files at
    /// the same time. The exception is the current files, which the holder of the lock may remove.
    fn untidy_places(&self, uptime_ms: u64) -> Vec<&'static str> {
        let Some(own) = self.own.as_ref().map(|own| own.pair().name()) else { return Vec::new() };

        let later = PLACES.into_iter().skip_while(|&name| name != own).skip(1);
        let current = (self.lock == VolumeLock::Ours && own != CURRENT).then_some(CURRENT);
        later.chain(current).filter(|name| self.inventory.is_untidy(name, uptime_ms)).collect()
    }

    /// Stops writing this pod's own files if somebody else has changed them. If another pod has
    /// changed them, this pod becomes a standby.
    fn check_own_files(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<()> {
        let Some(own) = &mut self.own else { return Ok(()) };
        if own.verify(volume)? {
            return Ok(());
        }

        let name = own.pair().name();
        let is_by_pod = match self.inventory.examine(name, volume, host) {
            Ok(Some(found)) if own.accept_if_same(found.pair) => return Ok(()),
            Ok(Some(found)) => found.pair.writer() != own.pair().writer(),
            Ok(None) => name != CURRENT,
            Err(_) => false,
        };

        self.own = None;
        if is_by_pod {
            self.inventory.add_notice(Notice::Displaced(name));
            self.note_other_writer();
            self.stand_by(Vec::new(), host);
            host.with_store(&mut |store, _| store.dirty.restart_wait());
        }
        Ok(())
    }

    /// Notes that another pod has written the files that this pod has chosen.
    fn note_other_writer(&mut self) {
        if self.lock == VolumeLock::Ours {
            self.lock = VolumeLock::Bypassed;
        }
    }

    /// Makes this pod a standby, which leaves the saving to other pods. `read` are the files that
    /// it has read already, which hold none of its dirty writes.
    fn stand_by(&mut self, read: Vec<FilePair>, host: &mut dyn SaverHost) {
        let scope = if self.lock == VolumeLock::Theirs {
            SaveScope::WatchWritesOf(host.ask(|store, _| store.node()))
        } else {
            // This pod holds the lock, so it checks all changes. Otherwise no pod might check the
            // writes that come from pods without this volume.
            SaveScope::WatchAll
        };
        self.standby = Some(Standby::begin(host, scope, read));
    }

    fn stop_standing_by(&mut self, host: &mut dyn SaverHost) {
        if let Some(standby) = self.standby.take() {
            standby.end(host);
        }
    }
}
