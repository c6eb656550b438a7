//! Following the value of one key.

use super::long_poll::Poller;
use crate::cli::client::map_target;
use crate::cli::error::{CommandResult, failed};
use std::ops::ControlFlow;
use std::time::Duration;

/// Takes the value of a key, or `None` if the key is absent, and decides whether to go on.
type VisitValue<'a> = &'a mut dyn FnMut(Option<&[u8]>) -> CommandResult<ControlFlow<()>>;

/// Returns once the key is present, or fails when `--wait` runs out.
pub fn wait_for_value(poller: &Poller<'_>, key: &str) -> CommandResult {
    follow_key(poller, key, &mut |value| match value {
        Some(_) => Ok(ControlFlow::Break(())),
        None => Ok(ControlFlow::Continue(())),
    })
}

/// Visits the key's current value and each later one, until `visit` breaks or `--wait` runs out.
pub fn follow_key(poller: &Poller<'_>, key: &str, visit: VisitValue<'_>) -> CommandResult {
    let time_limit = poller.client.command_line.duration("wait")?.unwrap_or(Duration::MAX);
    let target = map_target([key]);

    let mut etag = None;
    // The first answer must come at once, even if the key is absent.
    let mut wait = Duration::ZERO;
    loop {
        match poller.poll(&target, etag.as_deref(), wait)? {
            Some(response) if matches!(response.status, 200 | 404) => {
                let value = (response.status == 200).then(|| response.value_of(key));
                if visit(value)?.is_break() {
                    return Ok(());
                }
                etag = response.etag;
            }
            Some(response) if response.status != 304 => return Err(failed(response.reason())),
            _ => {}
        }

        wait = time_limit.saturating_sub(poller.client.started_at.elapsed());
        if wait.is_zero() {
            return Err(failed(format!("timed out waiting for {key:?}")));
        }
    }
}
