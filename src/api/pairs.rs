//! The body of `POST /map`: several keys and their values, as a form or as a JSON object.

use crate::api::decoding::{
    decode_binary_field, decode_field, split_fields, without_byte_order_mark,
};
use crate::api::json_input::Json;
use crate::api::request::{checked_key, invalid};
use crate::api::response::Response;
use crate::core::store::Pairs;
use std::borrow::Cow;
use std::fmt::Display;

/// The keys of a body are written under one lock, so this bounds how long other requests wait.
pub const MAX_FORM_KEYS: usize = 1_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PairsFormat {
    /// `KEY=VALUE&KEY=VALUE`, percent-encoded.
    Form,
    /// `{"KEY":"VALUE"}`.
    Json,
}

/// Takes one decoded key and its value, or refuses the request.
type AddPair<'a> = &'a mut dyn FnMut(Cow<'_, str>, Vec<u8>) -> Result<(), Response>;

impl PairsFormat {
    /// Decodes a body. Its keys must be distinct.
    pub fn read(self, body: &[u8], max_key_bytes: usize) -> Result<Pairs, Response> {
        let mut pairs = Pairs::new();
        let add = &mut |key: Cow<'_, str>, value| {
            if pairs.len() == MAX_FORM_KEYS {
                return Err(too_many_keys());
            }
            pairs.push((checked_key(key, max_key_bytes)?, value));
            Ok(())
        };
        match self {
            Self::Form => read_form(body, add)?,
            Self::Json => read_object(body, add)?,
        }

        if has_repeated_key(&pairs) {
            return Err(invalid("a key occurs more than once in the form"));
        }
        // Only an empty form is refused. `{}` is what a read by prefix returns if it finds no keys,
        // and a client may post that result back.
        if pairs.is_empty() && self == Self::Form {
            return Err(invalid("the form is empty: KEY=VALUE&KEY=VALUE"));
        }
        Ok(pairs)
    }
}

fn read_form(body: &[u8], add: AddPair<'_>) -> Result<(), Response> {
    let Ok(form) = std::str::from_utf8(body) else {
        return Err(Response::problem(400, "the form is not UTF-8: encode its bytes as %XX"));
    };

    // `curl -d` declares every body a form, even JSON or a bare value. Storing such a body as a key
    // would hide the mistake.
    if begins_like_json(without_byte_order_mark(form)) {
        return Err(invalid(
            "the form is JSON: send an object with Content-Type: application/json, or PUT one \
             value to /map/KEY",
        ));
    }
    if form.split('&').any(|field| !field.is_empty() && !field.contains('=')) {
        return Err(invalid(
            "a field of the form has no =: POST KEY=VALUE&KEY=VALUE to /map, or PUT one value to \
             /map/KEY",
        ));
    }

    for (key, value) in split_fields(form) {
        add(decode_field(key)?, decode_binary_field(value)?)?;
    }
    Ok(())
}

fn read_object(body: &[u8], add: AddPair<'_>) -> Result<(), Response> {
    let text = std::str::from_utf8(body).map_err(|error| not_json(&error))?;
    let object = Json::parse(without_byte_order_mark(text)).map_err(|error| not_json(&error))?;
    if !object.is_object() {
        return Err(invalid(r#"the body must be an object of keys and values: {"KEY":"VALUE"}"#));
    }

    object.for_each(|name, value| {
        let Some(key) = name.and_then(Json::string) else {
            return Err(not_json(&"a key has half of a surrogate pair"));
        };
        let value = value.to_value().map_err(|why| invalid(format_args!("a value {why}")))?;
        add(key.into(), value)
    })
}

fn has_repeated_key(pairs: &Pairs) -> bool {
    let mut keys: Vec<&str> = pairs.iter().map(|(key, _)| &**key).collect();
    keys.sort_unstable();
    keys.windows(2).any(|neighbours| neighbours[0] == neighbours[1])
}

/// Whether the text starts with opening brackets and then a quote, as JSON does, valid or not. In
/// a real form the quote would be percent-encoded.
fn begins_like_json(text: &str) -> bool {
    let Some(inside) = text.trim_start().strip_prefix(['{', '[']) else { return false };

    let is_bracket_or_blank = |char: char| matches!(char, '{' | '[') || char.is_whitespace();
    inside.trim_start_matches(is_bracket_or_blank).starts_with(['"', '\''])
}

fn too_many_keys() -> Response {
    let reason = format!("the form has more than {MAX_FORM_KEYS} keys: send several forms");
    Response::problem(413, reason)
}

fn not_json(why: &dyn Display) -> Response {
    Response::problem(400, format_args!("the body is not JSON: {why}"))
}
