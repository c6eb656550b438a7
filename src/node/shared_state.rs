//! The lock around the [`GossipState`].
//!
//! A thread that takes the lock twice would hang, and one that goes on to lock the store could.
//! Both mistakes compile, so a debug build panics on them.

use crate::core::gossip::GossipState;
use crate::sys::sync::lock;
use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard};

thread_local!(static IS_HELD: Cell<bool> = const { Cell::new(false) });

pub struct LockedState<'a>(MutexGuard<'a, GossipState>);

impl<'a> LockedState<'a> {
    pub fn new(state: &'a Mutex<GossipState>) -> Self {
        debug_assert!(!IS_HELD.replace(true), "this thread has locked the state already");
        Self(lock(state))
    }

    pub fn is_held_by_this_thread() -> bool {
        IS_HELD.get()
    }
}

impl Drop for LockedState<'_> {
    fn drop(&mut self) {
        IS_HELD.set(false);
    }
}

impl Deref for LockedState<'_> {
    type Target = GossipState;

    fn deref(&self) -> &GossipState {
        &self.0
    }
}

impl DerefMut for LockedState<'_> {
    fn deref_mut(&mut self) -> &mut GossipState {
        &mut self.0
    }
}
