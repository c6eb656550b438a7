//! Warns, once for each flag, of a value such as `False` that looks like a boolean but is a string.
//!
//! Flags are checked when they are evaluated and not when they are written. That is when they do
//! harm, it covers defaults and other pods' writes, and it costs a write nothing.

use crate::api::flags::boolean_meant_by;
use crate::core::store::{Entry, key_hash};
use crate::sys::logger::abridged;
use crate::sys::sync::lock;
use std::sync::Mutex;

/// The most flags that a process warns of.
const MAX_WARNINGS: usize = 32;

#[derive(Default)]
pub struct FlagWarnings {
    /// The hashes of the keys that the log has named.
    named: Mutex<Vec<u64>>,
}

impl FlagWarnings {
    pub fn check(&self, flag: &Entry) {
        let Some(cure) = flag.value().and_then(boolean_meant_by) else { return };

        let hash = key_hash(flag.key());
        let mut named = lock(&self.named);
        if named.len() == MAX_WARNINGS || named.contains(&hash) {
            return;
        }
        named.push(hash);

        let ending = if named.len() == MAX_WARNINGS { "; no further flags are named" } else { "" };
        log::warn!(
            "the flag {} is a string, so an application that asks for a boolean gets its own \
             default: write {cure} in lower case, or put the value in double quotes if it is meant \
             as a string{ending}",
            abridged(flag.key())
        );
    }
}
