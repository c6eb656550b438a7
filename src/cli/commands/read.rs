//! `get KEY…`, and the commands that print a response as it is: `health`, `stats` and `peers`.

use super::follow_key::wait_for_value;
use super::long_poll::{Poller, RetryPolicy};
use super::report::report_key;
use crate::api::decoding::decode_path;
use crate::cli::client::{ApiClient, ClientResponse, map_target};
use crate::cli::error::{Cause, CommandResult, succeed_if};
use crate::cli::output::{note, print};
use crate::cli::terminal::stdout_is_terminal;

pub fn get(client: &ApiClient<'_>, keys: &[&str]) -> CommandResult {
    let is_json = client.command_line.has("json");
    let mut target = map_target(keys.iter().copied());
    if is_json {
        target.push_str("&meta=true");
    }

    let response = if client.command_line.has("wait") {
        read_when_present(client, keys, &target)?
    } else {
        client.get(&target)?
    };
    if response.status == 404 {
        suggest_decoding(client, keys);
    }
    let response = response.require_success()?;

    match keys {
        _ if is_json => print(&response.body),
        [key] if !client.command_line.has("keys") => print_bare_value(response.value_of(key)),
        _ if stdout_is_terminal() => print_one_by_one(client, keys),
        _ => print(&response.body),
    }
}

fn read_when_present(
    client: &ApiClient<'_>,
    keys: &[&str],
    target: &str,
) -> CommandResult<ClientResponse> {
    let poller = Poller::new(client, RetryPolicy::AlsoWhileStarting);
    loop {
        for key in keys {
            wait_for_value(&poller, key)?;
        }

        // The keys may be gone again by now.
        let response = poller.get(target)?;
        if response.status != 404 {
            return Ok(response);
        }
    }
}

/// A pipe gets exactly the value. A terminal also gets a newline, for the prompt that follows.
fn print_bare_value(value: &[u8]) -> CommandResult {
    print(value)?;
    if stdout_is_terminal() {
        print(b"\n")?;
    }
    Ok(())
}

/// Reads each key with a request of its own, so that newlines in values can be escaped. In the
/// response for several keys they cannot be told from the ends of lines.
fn print_one_by_one(client: &ApiClient<'_>, keys: &[&str]) -> CommandResult {
    for &key in keys {
        let response = client.get(&map_target([key]))?;
        if response.status != 404 {
            let response = response.require_success()?;
            report_key(client.command_line, key, Some(response.value_of(key)))?;
        }
    }
    Ok(())
}

/// Points out a key that was probably copied from `ls`, which prints keys percent-encoded.
pub fn suggest_decoding(client: &ApiClient<'_>, keys: &[&str]) {
    for key in keys.iter().filter(|key| key.contains('%')) {
        let Ok(decoded) = decode_path(key) else { continue };

        let response = client.get(&map_target([&*decoded]));
        if response.is_ok_and(|response| response.is_success()) {
            let advice = "add --encoded for keys as ls prints them";
            note(&format!("there is no {key:?}, but there is {decoded:?}: {advice}"));
            return;
        }
    }
}

/// Prints the body of the response, whatever its status, and succeeds if that is 200.
pub fn show(client: &ApiClient<'_>, target: &str) -> CommandResult {
    let response = client.get(target)?;

    match print(&response.body) {
        Err(error) if error.cause != Cause::OutputClosed => Err(error),
        // A closed pipe normally means exit code 0. Here that would make a failed probe succeed.
        _ => succeed_if(response.status == 200),
    }
}
