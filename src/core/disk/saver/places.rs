//! Where a pod saves, if it has to, and what becomes of the files that it finds there.
//!
//! There is one rule: files are replaced or removed only if they hold nothing that this pod lacks.
//! The volume's lock merely says who tries first. Its holder saves to the current files, and sets
//! aside what must be kept there. Any other pod [follows](super::follower). If it has to give up, it
//! saves to the first place that it may replace, until the writer of an earlier place has all that
//! it has saved, and removes its files.

use super::follower::{Follower, PATIENCE_MS, Sight};
use super::survey::Finding;
use super::{
    Claim, Host, LOOK_AGAIN_MS, Notice, Occasion, Place, SaveOutcome, Saver, TOLD_AFTER_MS,
};
use crate::core::disk::Rejection;
use crate::core::disk::aside::{Moved, UNTOLD_DAMAGE, free_aside_name, move_files, reject};
use crate::core::disk::sources::{Flaw, Source, Stray};
use crate::core::disk::volume::{
    ASIDE, CURRENT, PLACES, Volume, if_found, journal_of, next_journal_of, put_new_journal_in_place,
};
use crate::core::store::Duty;
use std::io;
use std::ops::ControlFlow::{self, Break, Continue};

/// How long the lock's new holder waits for gossip to bring what only the current files have.
const TAKE_OVER_MS: u64 = 2_000;

impl Saver {
    /// Breaks with the outcome of the save if this pod is not to write now.
    pub(super) fn choose_place(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
        occasion: Occasion,
    ) -> io::Result<ControlFlow<SaveOutcome, Place>> {
        let own = self.base.as_ref().map(|base| Place { name: base.files.name, files: None });
        let has_current = own.is_some_and(|own| own.name == CURRENT);

        if !has_current {
            if let Break(outcome) = self.clear_current(volume, host)? {
                return Ok(own.map_or(Break(outcome), Continue));
            }

            // Release 0.2.0 reads no other file, so a rival returns to it at the exit.
            let is_rival_leaving =
                self.claim == Claim::Rival && own.is_some() && occasion == Occasion::Exit;
            if matches!(self.claim, Claim::Holder { .. }) || is_rival_leaving {
                if let Some(current) = self.replaceable(CURRENT, volume, host) {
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
                    self.look_again_ms = Some(at_ms);
                    return Ok(Break(SaveOutcome::Awaited));
                }
                Sight::Overdue => {}
            }
        }

        let names = if self.claim == Claim::Guest { &PLACES[1..] } else { &PLACES };
        let place = names.iter().find_map(|name| self.replaceable(name, volume, host));
        place.map(Continue).ok_or_else(|| {
            io::Error::other("all four .aside files hold what this pod lacks, or cannot be read")
        })
    }

    /// Lets the lock's holder move away what must be kept of the current files. Breaks while it waits
    /// for gossip to make that unnecessary.
    fn clear_current(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<ControlFlow<SaveOutcome>> {
        let Claim::Holder { since_ms } = &mut self.claim else { return Ok(Continue(())) };

        // A pod that is still looking for its peers has nothing better to save than those files.
        let is_in_no_hurry = !host.is_ready() && host.ask(|store, _| store.unsaved.bytes == 0);
        if is_in_no_hurry {
            *since_ms = host.uptime_ms();
        }

        // Its own writes may have waited for the previous holder already.
        let has_patience = host.ask(|store, _| store.unsaved.overdue_ms()) < PATIENCE_MS;
        let may_wait = has_patience && host.uptime_ms() < *since_ms + TAKE_OVER_MS;
        match self.survey.examine(CURRENT, volume, host) {
            Finding::News { .. } if may_wait => {
                self.look_again_ms = Some(host.uptime_ms() + LOOK_AGAIN_MS);
                let outcome =
                    if is_in_no_hurry { SaveOutcome::LeftToAnother } else { SaveOutcome::Awaited };
                return Ok(Break(outcome));
            }
            Finding::News { .. } => self.set_aside(volume, host)?,
            Finding::Unusable(why) if why.is_worth_retrying() => self.set_aside(volume, host)?,
            Finding::Unusable(_) => self.reject_both(CURRENT, volume, host)?,
            Finding::NoFiles | Finding::Known(_) => {}
        }
        Ok(Continue(()))
    }

    fn replaceable(
        &mut self,
        name: &'static str,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> Option<Place> {
        match self.survey.examine(name, volume, host) {
            Finding::NoFiles => Some(Place { name, files: None }),
            Finding::Known(files) => Some(Place { name, files: Some(*files) }),
            Finding::News { .. } | Finding::Unusable(_) => None,
        }
    }

    /// Sets the current files aside. If no name is free, the last files of another cluster make room,
    /// since the first are the map from before a series of mistakes. Failing that, nothing is moved.
    fn set_aside(&mut self, volume: &mut dyn Volume, host: &mut dyn Host) -> io::Result<()> {
        if free_aside_name(volume).is_none() {
            let is_of_other_cluster = |name: &&'static str| {
                let finding = self.survey.examine(name, volume, host);
                matches!(finding, Finding::Unusable(Rejection::OtherCluster))
            };
            if let Some(name) = ASIDE.into_iter().rfind(is_of_other_cluster) {
                remove_files(volume, name)?;
                self.notices.push(Notice::Discarded(name));
            }
        }
        let Some(to) = free_aside_name(volume) else { return Ok(()) };

        move_files(volume, CURRENT, to, Moved::Both)?;
        let why = self.survey.forget(CURRENT);
        self.notices.push(Notice::Moved { name: CURRENT, to: to.to_owned(), why });
        Ok(())
    }

    fn reject_both(
        &mut self,
        name: &'static str,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<()> {
        self.told_at_ms = Some(host.uptime_ms() + TOLD_AFTER_MS);
        let to = reject(volume, name, Moved::Both)?;
        self.notices.push(Notice::Moved { name, to, why: self.survey.forget(name) });
        Ok(())
    }

    pub(super) fn reject_journal(
        &mut self,
        name: &'static str,
        flaw: Flaw,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<()> {
        self.told_at_ms = Some(host.uptime_ms() + TOLD_AFTER_MS);
        let to = reject(volume, name, Moved::Journal)?;
        self.notices.push(Notice::Moved { name, to, why: flaw.into() });
        Ok(())
    }

    /// Gives up the base if somebody else has changed its files, and follows if that was a pod.
    pub(super) fn check_base(
        &mut self,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<()> {
        let Some(files) = self.base.as_mut().map(|base| &mut base.files) else { return Ok(()) };

        if files.is_unchanged(volume) {
            // The next rewrite would overwrite a journal that still has its first name.
            if files.stray == Some(Stray::Next) {
                // Its snapshot must be in place for good before the previous journal goes.
                volume.sync_folder()?;
                put_new_journal_in_place(volume, files.name)?;
                files.journal = volume.identify(&journal_of(files.name));
                files.stray = None;
            }
            return Ok(());
        }

        let name = files.name;
        let is_by_pod = match self.survey.examine(name, volume, host) {
            // Network file systems may change the time of a file after it was written.
            Finding::Known(found) if found.has_same_content(files) => {
                *files = *found;
                return Ok(());
            }
            Finding::Known(Source { writer, .. }) | Finding::News { writer, .. } => {
                *writer != files.writer
            }
            Finding::NoFiles => name != CURRENT,
            Finding::Unusable(_) => false,
        };

        self.base = None;
        if !is_by_pod {
            return Ok(());
        }

        // The lock covers no other place, so a change there does not show that it fails.
        self.notices.push(Notice::Displaced(name));
        if name == CURRENT && self.claim != Claim::Guest {
            self.claim = Claim::Rival;
        }
        self.follow(Vec::new(), host);
        host.with_store(&mut |store, _| store.unsaved.restart_wait());
        Ok(())
    }

    /// Leaves the saving to other pods. None of this pod's unsaved writes are in `read`.
    pub(super) fn follow(&mut self, read: Vec<Source>, host: &mut dyn Host) {
        let duty = match self.claim {
            Claim::Guest => Duty::WatchWritesOf(host.ask(|store, _| store.node())),
            // No other pod may feel responsible for writes that come from pods without this volume.
            Claim::Holder { .. } | Claim::Rival => Duty::WatchAll,
        };
        self.follower = Some(Follower::begin(host, duty, read));
    }

    /// The files in later places than this one that will be superfluous once this pod has saved all
    /// that it has now. Only later ones, or two pods could remove each other's at the same time.
    pub(super) fn find_superfluous(
        &mut self,
        own: &str,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<Vec<Source>> {
        let mut superfluous = Vec::new();
        for name in PLACES.into_iter().skip_while(|&name| name != own).skip(1) {
            if volume.identify(name).is_none() && volume.identify(&journal_of(name)).is_none() {
                continue;
            }

            match self.survey.examine(name, volume, host) {
                Finding::Known(files) => superfluous.push(*files),
                Finding::Unusable(why) if !why.is_worth_retrying() => {
                    self.reject_both(name, volume, host)?;
                }
                _ => {}
            }
        }
        Ok(superfluous)
    }

    pub(super) fn remove_superfluous(
        &mut self,
        superfluous: Vec<Source>,
        volume: &mut dyn Volume,
        host: &mut dyn Host,
    ) -> io::Result<()> {
        for files in superfluous {
            if !files.is_unchanged(volume) {
                self.look_again_ms = Some(host.uptime_ms() + LOOK_AGAIN_MS);
                continue;
            }

            if let Some(flaw) = files.flaw {
                self.reject_journal(files.name, flaw, volume, host)?;
            }
            remove_files(volume, files.name)?;
            self.notices.push(Notice::Absorbed(files.name));
        }
        Ok(())
    }

    /// Removes the sign of [untold damage](UNTOLD_DAMAGE) once this process has had time to tell.
    pub(super) fn note_damage_as_told(
        &mut self,
        volume: &mut dyn Volume,
        uptime_ms: u64,
        occasion: Occasion,
    ) {
        let Some(told_at_ms) = self.told_at_ms else { return };
        if occasion == Occasion::Exit || uptime_ms >= told_at_ms {
            // Should this fail, the next process tells it once more.
            let _ = volume.remove(UNTOLD_DAMAGE);
            self.told_at_ms = None;
        }
    }
}

/// The snapshot goes first, since without its journal it would bring back what was deleted since.
fn remove_files(volume: &mut dyn Volume, name: &str) -> io::Result<()> {
    if_found(volume.remove(name))?;
    volume.sync_folder()?;

    if_found(volume.remove(&journal_of(name)))?;
    if_found(volume.remove(&next_journal_of(name)))?;
    volume.sync_folder()
}
