//! What the log and the problem `full` say when the map lacks room.

use crate::api::{ProblemKind, Response};
use crate::core::gossip::{GossipState, LargerPod};
use crate::sys::limiter::Limiter;
use crate::text::units::readable_size;

/// A full map stays full for long, and each line has the whole account.
const LINES_A_MINUTE: u32 = 1;

pub fn warn_of_refused_write(refusal: &Response) {
    static LOG: Limiter = Limiter::new(LINES_A_MINUTE);

    let reason = String::from_utf8_lossy(&refusal.body);
    LOG.warn(format_args!("a write was refused with 507: {}", reason.trim_end()));
}

/// `account` takes the store's lock, and so is called only for a line that is logged.
pub(super) fn warn_of_refused_records(account: impl FnOnce() -> String) {
    static LOG: Limiter = Limiter::new(LINES_A_MINUTE);

    if let Some(suffix) = LOG.admit_line() {
        log::warn!(
            "full: records from peers are refused, and this pod lacks writes that other pods have; \
             {}{suffix}",
            account()
        );
    }
}

/// Warns at once of a stalled roll-out, since a startup probe may soon kill the process.
pub(super) fn warn_of_larger_pod(state: &GossipState) {
    static LOG: Limiter = Limiter::new(LINES_A_MINUTE);

    let Some(seen) = describe_larger_pod(state) else { return };
    let remedy = ProblemKind::Full.remedy();
    LOG.warn(format_args!("{seen}; {remedy}, or set READY_TIMEOUT to go on without those keys"));
}

/// Names the pod that keeps this node from becoming ready by its size, if there is one.
pub(super) fn describe_larger_pod(state: &GossipState) -> Option<String> {
    let LargerPod { address, size, .. } = state.lifecycle.outgrown_by(&state.members)?;
    Some(format!(
        "not ready, since the {} of values at {address}, whose MAX_STORE_BYTES is {}, do not fit \
         into this pod",
        readable_size(size.value_bytes),
        readable_size(size.max_bytes)
    ))
}
