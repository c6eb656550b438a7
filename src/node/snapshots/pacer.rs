//! Gives a save access to the node, and slows the save down so that requests are not delayed.
//!
//! With few cores, a request waits for as long as the snapshot thread runs. So a save alternates
//! between short slices of work and of sleep.

use crate::core::disk::SaverHost;
use crate::core::gossip::Recovery;
use crate::core::store::Store;
use crate::node::state::{Node, wall_ms};
use crate::sys::sync::lock;
use std::time::{Duration, Instant};

/// How long a save works before it sleeps, and how long it then sleeps.
const SLICE: Duration = Duration::from_micros(50);

/// After this time a save stops sleeping, since a write is to be on disk within a second.
const MAX_PACING: Duration = Duration::from_millis(150);

pub struct Pacer<'a> {
    node: &'a Node,
    /// [`MAX_PACING`] counts from here: the start of the save, or the end of its latest
    /// [`SaverHost::pause`].
    pacing_since: Instant,
    awake_since: Instant,
}

impl<'a> Pacer<'a> {
    pub fn new(node: &'a Node) -> Self {
        Self { node, pacing_since: Instant::now(), awake_since: Instant::now() }
    }
}

impl SaverHost for Pacer<'_> {
    fn with_store(&mut self, step: &mut dyn FnMut(&mut Store, u64)) {
        let now = Instant::now();
        let is_slice_over = now - self.awake_since > SLICE;
        let may_sleep = now - self.pacing_since < MAX_PACING;
        if is_slice_over && may_sleep {
            std::thread::sleep(SLICE);
            self.awake_since = Instant::now();
        }

        // Not `store_after_others`: a step is as short as a request, and if each one let the
        // waiting threads go first, a busy node would never finish its save.
        step(&mut self.node.store(), wall_ms());
    }

    fn recovery(&self) -> Recovery {
        lock(&self.node.recovery).clone()
    }

    fn uptime_ms(&self) -> u64 {
        self.node.uptime_ms()
    }

    fn is_ready(&self) -> bool {
        self.node.lifecycle().is_ready()
    }

    fn pause(&mut self, ms: u64) {
        std::thread::sleep(Duration::from_millis(ms));
        *self = Self::new(self.node);
    }
}
