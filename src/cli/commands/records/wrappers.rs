//! Recognizes the records of other stores among the values of an import.
//!
//! Many dumps wrap each value, as in `{"type":"string","value":"on","ttl":30}`. `import` stores
//! such a wrapper whole, so the application gets another value than before, and the key never
//! expires. Ordinary JSON values may look the same, so a wrapper only earns a warning.

use crate::api::json_input::Json;

pub const WRAPPER_WARNING: &str = "the values look like another store's records, with a type or \
    an expiry, which are stored as JSON text and not applied; if so, use jq to make a line \
    {\"key\":\"…\",\"value\":\"…\",\"ttl\":\"30s\"} of each record";

/// How far below a value a wrapper is looked for. DynamoDB's are in an array of items.
const MAX_DEPTH: usize = 2;

/// What stores call their types. Other words, as in `{"type":"percent","value":10}`, are more
/// likely an application's own.
const TYPE_NAMES: &str = "string str securestring stringlist hash list set zset stream json \
    rejson-rl bool boolean number int integer float double binary bytes object array map";

/// DynamoDB and Firestore give the type as the name of a sole member: `{"S":"on"}`.
const TYPE_TAGS: [&str; 9] = ["S", "N", "B", "BOOL", "M", "L", "SS", "NS", "stringValue"];

/// A string is never a wrapper, whatever it holds. So the output of `export` has none.
pub fn has_wrapper(value: Json<'_>) -> bool {
    has_wrapper_within(value, MAX_DEPTH)
}

fn has_wrapper_within(json: Json<'_>, depth: usize) -> bool {
    let mut child_count = 0;
    let mut has_content = false;
    let mut has_type_or_expiry = false;
    let mut has_type_tag = false;

    // An `Err` ends the search, because a wrapper has been found.
    let search = json.for_each(|name, child| {
        child_count += 1;

        let name = name.map_or("", Json::text).trim_matches('"');
        match name.to_ascii_lowercase().as_str() {
            "value" | "val" | "v" | "data" | "defaultvalue" => has_content = true,
            _ if TYPE_TAGS.contains(&name) => has_type_tag = !child.is_number(),
            // These give away a record of etcd 2, and the metadata of a secret in Vault.
            "modifiedindex" | "deletion_time" => return Err(()),
            name => has_type_or_expiry |= is_type(name, child) || is_expiry(name),
        }

        if depth > 0 && has_wrapper_within(child, depth - 1) { Err(()) } else { Ok(()) }
    });

    search.is_err() || (has_content && has_type_or_expiry) || (has_type_tag && child_count == 1)
}

fn is_type(name: &str, value: Json<'_>) -> bool {
    let is_named = |known: &str| known.eq_ignore_ascii_case(value.text().trim_matches('"'));
    name.ends_with("type") && TYPE_NAMES.split(' ').any(is_named)
}

fn is_expiry(name: &str) -> bool {
    name.starts_with("ttl") || name.ends_with("ttl") || name == "exp" || name.contains("expir")
}
