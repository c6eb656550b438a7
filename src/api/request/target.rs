//! Limits on the length of a request target, and so on the number of keys that it can name.

use crate::api::head::Head;
use crate::api::parameters::Parameters;
use crate::api::response::Response;
use crate::core::wire::MAX_KEY_BYTES;

/// Enough for the longest key, percent-encoded, and other parameters.
pub const MAX_TARGET_BYTES: usize = 4 * MAX_KEY_BYTES;

/// The longest target with several keys. Keys may repeat, so only this bounds their number.
pub const MAX_KEYS_TARGET_BYTES: usize = 64 * 1024;

/// The keys that a GET or DELETE names in its `k` parameters.
pub fn named_keys(
    head: &Head<'_>,
    parameters: &mut Parameters<'_>,
) -> Result<Vec<String>, Response> {
    let allows_several = head.target.len() <= MAX_KEYS_TARGET_BYTES;

    // If only one key is allowed, collecting two is enough to notice that there are too many.
    let max_collected = if allows_several { usize::MAX } else { 2 };
    let keys = parameters.keys(MAX_KEY_BYTES, max_collected)?;
    if keys.len() > 1 && !allows_several {
        return Err(target_too_long(MAX_KEYS_TARGET_BYTES));
    }
    Ok(keys)
}

pub fn target_too_long(max_bytes: usize) -> Response {
    let reason = format!("the URL is longer than {max_bytes} bytes: name fewer keys");
    Response::problem(414, reason)
}
