//! Building request targets: a path and its query.

use crate::api::encoding::percent_encode;

/// The request target for these keys: `/map?k=…&k=…`.
pub fn map_target<'a>(keys: impl IntoIterator<Item = &'a str>) -> String {
    let mut target = "/map".to_owned();
    for key in keys {
        target = with_parameter(&target, "k", key);
    }
    target
}

/// The target with one more parameter, whose value is percent-encoded here.
pub fn with_parameter(target: &str, name: &str, value: &str) -> String {
    let separator = if target.contains('?') { '&' } else { '?' };
    let mut extended = format!("{target}{separator}{name}=");
    percent_encode(&mut extended, value);
    extended
}
