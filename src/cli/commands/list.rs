//! The commands that go through all keys with a prefix, page by page: `list` and `export`.

use super::report::report_key;
use super::scan::scan;
use crate::api::decoding::decode_path;
use crate::cli::client::{ApiClient, with_parameter};
use crate::cli::error::{CommandResult, failed, succeed_if};
use crate::cli::output::print;

/// Prints the keys, and fails if there are none.
pub fn list_keys(client: &ApiClient<'_>, prefix: &str) -> CommandResult {
    let first_page = with_parameter("/keys", "prefix", prefix);
    let mut response = client.get(&first_page)?.require_success()?;
    succeed_if(!response.body.is_empty())?;

    loop {
        // One percent-encoded key per line.
        let page = String::from_utf8_lossy(&response.body);
        if client.command_line.has("null") {
            print_nul_terminated(&page)?;
        } else {
            print(&response.body)?;
        }

        let next_page = match page.lines().last() {
            Some(last_key) if response.has_more => format!("{first_page}&after={last_key}"),
            _ => return Ok(()),
        };
        response = client.get(&next_page)?.require_success()?;
    }
}

/// Prints a page of keys decoded, each followed by a NUL byte.
fn print_nul_terminated(page: &str) -> CommandResult {
    if page.contains("%00") {
        return Err(failed("a key contains a NUL byte: use ls without -0, and --encoded"));
    }

    let terminated = page.replace('\n', "\0");
    let decoded = decode_path(&terminated).map_err(|_| failed("not a list of keys"))?;
    print(decoded.as_bytes())
}

/// Prints the keys with their values, and fails if there are none.
pub fn list_values(client: &ApiClient<'_>, prefix: &str) -> CommandResult {
    let mut found_any = false;
    scan(client, prefix, &mut |text, line| {
        found_any = true;
        if client.command_line.has("json") {
            print(text.as_bytes())
        } else {
            report_key(client.command_line, &line.key, line.value.as_deref())
        }
    })?;
    succeed_if(found_any)
}

pub fn export(client: &ApiClient<'_>, prefix: &str) -> CommandResult {
    let skips_defaults = client.command_line.has("no-defaults");
    scan(client, prefix, &mut |_, line| {
        if line.is_default && skips_defaults {
            return Ok(());
        }
        print(line.to_export_line().as_bytes())
    })
}
