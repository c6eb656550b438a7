//! `del --dry-run`: lists the keys that `del` would delete, as `ls` prints them.

use super::scan::{read_key, scan};
use crate::api::encoding::{format_key_count, percent_encode};
use crate::cli::client::ApiClient;
use crate::cli::error::{CommandResult, succeed_if};
use crate::cli::ndjson::JsonLine;
use crate::cli::output::{note, print};
use std::collections::BTreeSet;

pub fn delete(client: &ApiClient<'_>, keys: &[&str]) -> CommandResult {
    let mut count = 0;
    for key in BTreeSet::from_iter(keys.iter().copied()) {
        if let Some(state) = read_key(client, key)? {
            list_if_deletable(&state, &mut count)?;
        }
    }
    conclude(count)
}

pub fn delete_prefix(client: &ApiClient<'_>, prefix: &str) -> CommandResult {
    let mut count = 0;
    scan(client, prefix, &mut |_, state| list_if_deletable(&state, &mut count))?;
    conclude(count)
}

fn list_if_deletable(state: &JsonLine, count: &mut usize) -> CommandResult {
    if state.is_default {
        return Ok(());
    }

    *count += 1;
    let mut line = String::new();
    percent_encode(&mut line, &state.key);
    print((line + "\n").as_bytes())
}

/// Fails if nothing would be deleted, as `del` does.
fn conclude(count: usize) -> CommandResult {
    note(&format!("would delete {}", format_key_count(count)));
    succeed_if(count > 0)
}
