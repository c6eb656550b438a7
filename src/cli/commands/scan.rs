//! Reading all keys with a prefix, page by page.

use super::long_poll::Poller;
use crate::api::decoding::decode_path;
use crate::cli::client::{ApiClient, ClientResponse, map_target, with_parameter};
use crate::cli::error::{CommandResult, failed};
use crate::cli::ndjson::{ACCEPT_NDJSON, JsonLine, VisitLine, visit_lines};

/// A way to send a GET: once, or until it is answered.
pub trait Reader {
    fn read(&self, target: &str) -> CommandResult<ClientResponse>;
}

impl Reader for ApiClient<'_> {
    fn read(&self, target: &str) -> CommandResult<ClientResponse> {
        self.get_with_headers(target, &[ACCEPT_NDJSON])
    }
}

impl Reader for Poller<'_> {
    fn read(&self, target: &str) -> CommandResult<ClientResponse> {
        self.get(target)
    }
}

/// Visits every key with the prefix. Pages have the sidecar's default size, because larger ones
/// would keep other requests waiting.
pub fn scan(reader: &dyn Reader, prefix: &str, visit: VisitLine<'_>) -> CommandResult {
    let first_page = with_parameter("/map", "prefix", prefix);
    let mut target = first_page.clone();
    loop {
        let response = reader.read(&target)?;

        let mut last_key = String::new();
        if response.status == 413 {
            last_key = key_too_large_for_a_page(&response)?;
            if let Some(line) = read_key(reader, &last_key)? {
                visit(&line.to_export_line(), line)?;
            }
        } else {
            let page = response.require_success()?;
            visit_lines(&page.body, &mut |text, line| {
                last_key.clone_from(&line.key);
                visit(text, line)
            })?;

            if !page.has_more {
                return Ok(());
            }
        }

        target = with_parameter(&first_page, "after", &last_key);
    }
}

/// Reads one key, which works for a value of any size; `None` if the key is absent.
pub fn read_key(reader: &dyn Reader, key: &str) -> CommandResult<Option<JsonLine>> {
    let response = reader.read(&map_target([key]))?;
    if response.status == 404 {
        return Ok(None);
    }

    let response = response.require_success()?;
    Ok(Some(JsonLine {
        key: key.to_owned(),
        value: Some(response.value_of(key).to_vec()),
        version: response.etag.unwrap_or_default(),
        ttl: response.ttl,
        is_default: response.is_default,
    }))
}

/// The key that a 413 names. A pod with a higher `MAX_VALUE_BYTES` has written its value.
fn key_too_large_for_a_page(response: &ClientResponse) -> CommandResult<String> {
    let reason = response.reason();
    let encoded = reason.split([' ', ',']).find_map(|word| word.strip_prefix("after="));

    match encoded.map(decode_path) {
        Some(Ok(key)) => Ok(key.into_owned()),
        _ => Err(failed(&reason)),
    }
}
