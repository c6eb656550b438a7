//! Waiting for changes. In a *long poll* the client sends the ETag that it has, and the sidecar
//! holds back its response until there is something newer or the time is up.

use crate::api::MAX_WAIT_MS;
use crate::cli::client::{ApiClient, ClientResponse, map_target};
use crate::cli::command_line::CommandLine;
use crate::cli::error::{CommandResult, failed, usage};
use crate::cli::ndjson::ACCEPT_NDJSON;
use crate::config::parse_duration;
use std::ops::ControlFlow;
use std::thread::sleep;
use std::time::Duration;

/// The pause before a waiting command asks a starting or busy sidecar again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A sidecar that was started together with the command gets this long to begin listening.
const STARTUP_GRACE: Duration = Duration::from_secs(1);

/// Takes the value of a key, or `None` if the key is absent, and decides whether to go on.
type VisitValue<'a> = &'a mut dyn FnMut(Option<&[u8]>) -> CommandResult<ControlFlow<()>>;

/// Returns once the key is present, or fails when `--wait` runs out.
pub fn wait_for_value(client: &ApiClient<'_>, key: &str) -> CommandResult {
    follow_key(client, key, &mut |value| match value {
        Some(_) => Ok(ControlFlow::Break(())),
        None => Ok(ControlFlow::Continue(())),
    })
}

/// Visits the key's current value and each later one, until `visit` breaks or `--wait` runs out.
pub fn follow_key(client: &ApiClient<'_>, key: &str, visit: VisitValue<'_>) -> CommandResult {
    let time_limit = time_limit(client.command_line)?;
    // A command that waits for a value also waits for the sidecar.
    let waits_for_sidecar = client.command_line.has("wait") || client.command_line.has("until");
    let grace = if waits_for_sidecar { time_limit.min(STARTUP_GRACE) } else { Duration::ZERO };

    let target = map_target([key]);
    let mut response = get_with_retries(client, &target, grace)?;
    let mut etag = None;
    loop {
        match response.status {
            200 | 404 => {
                let value = (response.status == 200).then(|| response.value_of(key));
                if visit(value)?.is_break() {
                    return Ok(());
                }
                etag = response.etag;
            }
            304 => {}
            503 if waits_for_sidecar => sleep(RETRY_PAUSE),
            _ => return Err(failed(response.reason())),
        }

        let Some(time_left) = time_limit.checked_sub(client.started_at.elapsed()) else {
            return Err(failed(format!("timed out waiting for {key:?}")));
        };
        response = long_poll(client, &target, etag.as_deref(), time_left)?;
    }
}

/// One long poll of up to `time_limit`, or as long as the sidecar allows. `target` has a query.
pub fn long_poll(
    client: &ApiClient<'_>,
    target: &str,
    etag: Option<&str>,
    time_limit: Duration,
) -> CommandResult<ClientResponse> {
    // Rounded up, so that the limit has passed when the response arrives.
    let limit_ms = time_limit.as_millis() + 1;
    let wait_ms = limit_ms.min(MAX_WAIT_MS.into()) as u64;

    let mut headers = vec![ACCEPT_NDJSON];
    let quoted_etag = etag.map(|etag| format!("\"{etag}\""));
    if let Some(quoted_etag) = &quoted_etag {
        headers.push(("If-None-Match", quoted_etag));
    }
    client.get_with_headers(&format!("{target}&wait={wait_ms}ms"), &headers)
}

/// Without `--wait`, or with a `--wait` that has no duration, there is no limit.
fn time_limit(line: &CommandLine) -> CommandResult<Duration> {
    match line.option("wait") {
        None | Some("") => Ok(Duration::MAX),
        Some(text) => parse_duration(text)
            .ok_or_else(|| usage("--wait is invalid: expected a duration, such as 30s")),
    }
}

/// A GET that is repeated if there is no response, until the command has run for `grace`.
fn get_with_retries(
    client: &ApiClient<'_>,
    target: &str,
    grace: Duration,
) -> CommandResult<ClientResponse> {
    loop {
        match client.get(target) {
            Err(_) if client.started_at.elapsed() < grace => sleep(RETRY_PAUSE),
            result => return result,
        }
    }
}
