//! `put` and `del`.

use super::dry_run;
use super::read::suggest_decoding;
use crate::api::encoding::format_key_count;
use crate::api::request::MAX_KEYS_TARGET_BYTES;
use crate::cli::client::{ApiClient, ClientResponse, map_target, with_parameter};
use crate::cli::error::{CommandResult, failed, succeed_if, usage};
use crate::cli::flag_check::FlagCheck;
use crate::cli::input::read_value;
use crate::cli::output::note;

pub fn put(client: &ApiClient<'_>, key: &str, value: &[u8]) -> CommandResult {
    let line = client.command_line;
    let response = client.put(map_target([key]), line.option("ttl"), value)?;
    if response.status == 412 && line.has("if-absent") {
        return Err(failed(format!("{key:?} has a value already (412)")));
    }
    response.require_success()?;

    if let Some(warning) = FlagCheck::new(line).warning(key, value) {
        note(&warning);
    }
    Ok(())
}

pub fn put_from_stdin(client: &ApiClient<'_>, key: &str) -> CommandResult {
    let value = read_value(client)?;

    // Empty input usually comes from a command that failed earlier in the pipeline.
    if value.is_empty() && !client.command_line.has("empty") {
        let advice = "give the value as an argument, or --empty to write an empty one";
        return Err(usage(format!("no value: standard input is empty; {advice}")));
    }
    put(client, key, &value)
}

/// Succeeds if at least one of the keys was present.
pub fn delete(client: &ApiClient<'_>, keys: &[&str]) -> CommandResult {
    if client.command_line.has("dry-run") {
        return dry_run::delete(client, keys);
    }

    let mut counts = Vec::new();
    let mut not_found_reason = String::new();
    for batch in split_into_requests(keys) {
        let response = client.delete(map_target(batch.iter().copied()))?;

        let found_none = response.status == 404;
        let found_only_some = response.deleted.is_some_and(|count| count < batch.len());
        if found_none || found_only_some {
            suggest_decoding(client, batch);
        }

        if found_none {
            not_found_reason = response.reason();
        } else {
            counts.push(deleted_count(&response.require_success()?, batch));
        }
    }

    if counts.is_empty() {
        return Err(failed(not_found_reason));
    }

    // For a single key, the exit code says all there is to say.
    if keys.len() == 1 {
        return Ok(());
    }

    // The total is unknown if any of the counts is.
    let total: Option<usize> = counts.into_iter().sum();
    if let Some(total) = total {
        note_deleted(total);
    }
    Ok(())
}

/// How many keys a successful request has deleted; `None` if the sidecar is too old to say.
fn deleted_count(response: &ClientResponse, batch: &[&str]) -> Option<usize> {
    match response.deleted {
        // No sidecar sends a count for a single key.
        None if batch.len() == 1 => Some(1),
        count => count,
    }
}

/// Halves the keys until each part fits in a request target. `xargs` passes more than fit in one.
fn split_into_requests<'a>(keys: &'a [&'a str]) -> Vec<&'a [&'a str]> {
    if keys.len() == 1 || map_target(keys.iter().copied()).len() <= MAX_KEYS_TARGET_BYTES {
        return vec![keys];
    }

    let (first, second) = keys.split_at(keys.len() / 2);
    [split_into_requests(first), split_into_requests(second)].concat()
}

/// Succeeds if at least one key had the prefix.
pub fn delete_prefix(client: &ApiClient<'_>, prefix: &str) -> CommandResult {
    let target = match prefix {
        "" if client.command_line.has("all") => "/map?all=true".to_owned(),
        "" => return Err(usage("an empty --prefix deletes every key; confirm with --all")),
        _ => with_parameter("/map", "prefix", prefix),
    };

    if client.command_line.has("dry-run") {
        return dry_run::delete_prefix(client, prefix);
    }

    let response = client.delete(target)?.require_success()?;
    let count = response.deleted.unwrap_or(0);
    note_deleted(count);
    succeed_if(count > 0)
}

fn note_deleted(count: usize) {
    note(&format!("deleted {}", format_key_count(count)));
}
