//! Keeps the files up to date, and decides which pod on a volume does so.
//!
//! The store marks each changed entry as unsaved. A save usually appends the marked entries to the
//! journal. Once the journal has grown long, a new snapshot replaces both files. Whenever the power
//! fails, the volume holds a whole snapshot and a valid beginning of its journal.
//!
//! The [`inventory`] says which files may be replaced. The volume's lock merely says who tries
//! first. Its holder saves to the current files, and sets aside what must be kept there. Any other
//! pod [follows](follower). If it has to give up, it saves to the first place that it may replace,
//! until the writer of an earlier place has all that it has saved, and removes its files.

mod host;
mod schedule;
mod inventory;
mod own_files;
mod writer;
mod follower;

pub use host::{Occasion, SaveOutcome, SaverHost};
pub use inventory::Notice;

use super::file_pair::FilePair;
use super::restore::FoundFiles;
use super::volume::{CURRENT, PLACES, Volume, is_overtaken};
use crate::core::store::{Duty, SaveInterval, Store};
use follower::{Follower, PATIENCE_MS, Sight};
use inventory::{FileFinding, Inventory, SavePlace};
use own_files::OwnFiles;
use schedule::Schedule;
use std::io;
use std::ops::ControlFlow::{self, Break, Continue};
use writer::FileWriter;

/// How long the lock's new holder waits for gossip to bring what only the current files have.
const TAKE_OVER_MS: u64 = 2_000;

/// Sees this pod's changes onto the disk. All times are uptimes.
pub struct Saver {
    cluster: Box<str>,
    claim: Claim,
    /// The files that the next changes are appended to.
    own: Option<OwnFiles>,
    /// Set while other pods save. With neither own files nor a follower, a new snapshot is due.
    follower: Option<Follower>,
    schedule: Schedule,
    inventory: Inventory,
}

/// Who holds the lock of the volume.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum VolumeLock {
    Ours,
    Theirs,
}

/// This pod's claim to the current files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim {
    /// It holds the lock.
    Holder { since_ms: u64 },
    /// It holds the lock, but another pod has written all the same. So locks do not work here.
    Rival,
    /// It does not hold the lock.
    Guest,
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
        host.with_store(&mut |store, _| store.unsaved.track(interval));

        let now_ms = host.uptime_ms();
        let read = found.read.clone();
        let mut saver = Self {
            cluster: cluster.into(),
            claim: Claim::Holder { since_ms: now_ms },
            own: None,
            follower: None,
            schedule: Schedule::new(interval),
            inventory: Inventory::new(cluster, found, now_ms),
        };

        if lock == VolumeLock::Theirs {
            saver.claim = Claim::Guest;
            saver.follow(read, host);
            host.with_store(&mut |store, _| store.unsaved.restart_wait());
        } else if let [pair] = read[..] {
            // If other files were merged in, the current files would not hold the whole map.
            saver.own = pair.can_be_continued().then(|| {
                host.ask(|store, _| {
                    let seen = store.proof.seen_revisions.all().collect();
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
            let times_ms = [self.schedule.writer_due_ms(store), self.inventory.told_at_ms()];
            times_ms.into_iter().flatten().min()
        } else if self.follower.is_some() {
            self.schedule.follower_due_ms(store)
        } else {
            Some(self.schedule.first_snapshot_due_ms())
        }
    }

    /// Brings the files up to date.
    pub fn save(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
        occasion: Occasion,
    ) -> io::Result<SaveOutcome> {
        let began_ms = host.uptime_ms();
        self.schedule.begin_save();

        let outcome = self.write_or_follow(volume, host, occasion);
        self.schedule.end_save(&outcome, began_ms, host.uptime_ms());
        outcome
    }

    /// Records that a save could not even begin.
    pub fn record_failure(&mut self, uptime_ms: u64) {
        self.schedule.record_failure(uptime_ms);
    }

    /// Call this once the volume's lock has passed to this pod.
    pub fn take_over(&mut self, host: &mut dyn SaverHost) {
        let now_ms = host.uptime_ms();
        self.claim = Claim::Holder { since_ms: now_ms };
        self.schedule.start_over(now_ms);
        self.stop_following(host);
    }

    /// What the saves have done since this was last asked.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        self.inventory.take_notices()
    }

    fn write_or_follow(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
        occasion: Occasion,
    ) -> io::Result<SaveOutcome> {
        self.check_own_files(volume, host)?;
        let place = match self.choose_place(volume, host, occasion)? {
            Continue(place) => place,
            Break(outcome) => return Ok(outcome),
        };
        let superfluous = self.inventory.find_superfluous(place.name, volume, host)?;

        self.stop_following(host);
        let Self { cluster, own, schedule, inventory, .. } = self;
        let mut writer = FileWriter::new(cluster, own, schedule, inventory, volume, host);
        let written = writer.write(place, occasion);
        let checked = self.check_own_files(volume, host);

        // Should the lock's holder recover, a pod that cannot save has to notice that.
        let is_holder = matches!(self.claim, Claim::Holder { .. });
        let is_displaced = self.follower.is_some();
        if self.own.is_none() && !is_holder && !is_displaced {
            self.follow(Vec::new(), host);
        }

        if is_displaced || written.as_ref().is_err_and(is_overtaken) {
            self.schedule.look_again_shortly(host.uptime_ms());
            return Ok(SaveOutcome::Awaited);
        }
        let outcome = written?;
        checked?;

        // No lock protects these files, so another pod may remove or replace them at any time.
        if place.name != CURRENT {
            self.schedule.keep_looking(host.uptime_ms());
        }
        if self.own.is_some() {
            let are_all_gone = self.inventory.remove_superfluous(superfluous, volume, host)?;
            if !are_all_gone {
                self.schedule.look_again_shortly(host.uptime_ms());
            }
            self.inventory.note_damage_as_told(volume, host.uptime_ms(), occasion);
        }
        Ok(outcome)
    }

    /// Breaks with the outcome of the save if this pod is not to write now.
    fn choose_place(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
        occasion: Occasion,
    ) -> io::Result<ControlFlow<SaveOutcome, SavePlace>> {
        let own = self.own.as_ref().map(|own| SavePlace { name: own.pair().name(), files: None });
        let has_current = own.is_some_and(|own| own.name == CURRENT);

        if !has_current {
            if let Break(outcome) = self.clear_current(volume, host)? {
                return Ok(own.map_or(Break(outcome), Continue));
            }

            // Release 0.2.0 reads no other file, so a rival returns to it at the exit.
            let is_rival_leaving =
                self.claim == Claim::Rival && own.is_some() && occasion == Occasion::Exit;
            if matches!(self.claim, Claim::Holder { .. }) || is_rival_leaving {
                if let Some(current) = self.inventory.replaceable(CURRENT, volume, host) {
                    return Ok(Continue(current));
                }
            }
        }
        if let Some(own) = own {
            return Ok(Continue(own));
        }

        if let Some(follower) = &mut self.follower {
            match follower.look(&self.cluster, volume, host, occasion) {
                Sight::AllSaved => return Ok(Break(SaveOutcome::LeftToAnother)),
                Sight::LookAgainAt(at_ms) => {
                    self.schedule.look_again_at(at_ms);
                    return Ok(Break(SaveOutcome::Awaited));
                }
                Sight::Overdue => {}
            }
        }

        let names = if self.claim == Claim::Guest { &PLACES[1..] } else { &PLACES };
        let place = names.iter().find_map(|name| self.inventory.replaceable(name, volume, host));
        place.map(Continue).ok_or_else(|| {
            io::Error::other("all four .aside files hold what this pod lacks, or cannot be read")
        })
    }

    /// Lets the lock's holder move away what must be kept of the current files. Breaks while it waits
    /// for gossip to make that unnecessary.
    fn clear_current(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn SaverHost,
    ) -> io::Result<ControlFlow<SaveOutcome>> {
        let Claim::Holder { since_ms } = &mut self.claim else { return Ok(Continue(())) };

        // A pod that is still looking for its peers has nothing better to save than those files.
        let is_in_no_hurry = !host.is_ready() && host.ask(|store, _| store.unsaved.bytes() == 0);
        if is_in_no_hurry {
            *since_ms = host.uptime_ms();
        }

        // Its own writes may have waited for the previous holder already.
        let has_patience = host.ask(|store, _| store.unsaved.overdue_ms()) < PATIENCE_MS;
        let may_wait = has_patience && host.uptime_ms() < *since_ms + TAKE_OVER_MS;
        match self.inventory.examine(CURRENT, volume, host) {
            FileFinding::Unmerged { .. } if may_wait => {
                self.schedule.look_again_shortly(host.uptime_ms());
                let outcome =
                    if is_in_no_hurry { SaveOutcome::LeftToAnother } else { SaveOutcome::Awaited };
                return Ok(Break(outcome));
            }
            FileFinding::Unmerged { .. } => self.inventory.set_aside(volume, host)?,
            FileFinding::Unusable(why) if why.is_worth_retrying() => {
                self.inventory.set_aside(volume, host)?
            }
            FileFinding::Unusable(_) => self.inventory.reject_both(CURRENT, volume, host)?,
            FileFinding::NoFiles | FileFinding::Known(_) => {}
        }
        Ok(Continue(()))
    }

    /// Gives up the own files if somebody else has changed them, and follows if that was a pod.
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
            FileFinding::Known(found) => {
                if own.accept_if_same(*found) {
                    return Ok(());
                }
                found.writer() != own.pair().writer()
            }
            FileFinding::Unmerged { writer, .. } => *writer != own.pair().writer(),
            FileFinding::NoFiles => name != CURRENT,
            FileFinding::Unusable(_) => false,
        };

        self.own = None;
        if !is_by_pod {
            return Ok(());
        }

        // The lock covers no other place, so a change there does not show that it fails.
        self.inventory.add_notice(Notice::Displaced(name));
        if name == CURRENT && self.claim != Claim::Guest {
            self.claim = Claim::Rival;
        }
        self.follow(Vec::new(), host);
        host.with_store(&mut |store, _| store.unsaved.restart_wait());
        Ok(())
    }

    /// Leaves the saving to other pods. None of this pod's unsaved writes are in `read`.
    fn follow(&mut self, read: Vec<FilePair>, host: &mut dyn SaverHost) {
        let duty = match self.claim {
            Claim::Guest => Duty::WatchWritesOf(host.ask(|store, _| store.node())),
            // No other pod may feel responsible for writes that come from pods without this volume.
            Claim::Holder { .. } | Claim::Rival => Duty::WatchAll,
        };
        self.follower = Some(Follower::begin(host, duty, read));
    }

    fn stop_following(&mut self, host: &mut dyn SaverHost) {
        if let Some(follower) = self.follower.take() {
            follower.end(host);
        }
    }
}
