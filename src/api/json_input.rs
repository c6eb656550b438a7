//! Reading JSON (RFC 8259), with `serde_json`.
//!
//! The text is validated once. Then each object or array is split, one level at a time, into slices
//! of the original text. No tree is built, so numbers keep their exact text, and a deep or large
//! document takes no extra memory.

use crate::text::encoding::base64;
use serde_core::Deserializer as _;
use serde_core::de::{MapAccess, SeqAccess, Visitor};
use serde_json::Deserializer;
use serde_json::value::RawValue;
use std::fmt;
use std::ops::ControlFlow;

pub use serde_json::Error as SyntaxError;

/// The text of one valid value, without the whitespace around it.
#[derive(Clone, Copy, Debug)]
pub struct Json<'a> {
    text: &'a str,
}

/// Why a JSON value cannot be stored in the map. It is displayed as the rest of a sentence that
/// begins with "a value".
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unstorable {
    Null,
    LoneSurrogate,
    NotBase64,
}

impl fmt::Display for Unstorable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Null => r#"is null: leave it out, or write "" or "null""#,
            Self::LoneSurrogate => r#"has half of a surrogate pair: write bytes as {"base64":"…"}"#,
            Self::NotBase64 => "has a base64 member that is not standard base64 with padding",
        })
    }
}

impl<'a> Json<'a> {
    pub fn parse(text: &'a str) -> Result<Self, SyntaxError> {
        serde_json::from_str(text).map(Self::from_raw)
    }

    /// Parses a text in which any number of values follow each other, such as NDJSON.
    pub fn parse_all(text: &'a str) -> impl Iterator<Item = Result<Self, SyntaxError>> {
        let values = Deserializer::from_str(text).into_iter::<&RawValue>();
        values.map(|value| value.map(Self::from_raw))
    }

    fn from_raw(value: &'a RawValue) -> Self {
        Self { text: value.get() }
    }

    /// The value as it was written: a slice of the text that was parsed.
    pub fn text(self) -> &'a str {
        self.text
    }

    pub fn is_null(self) -> bool {
        self.text == "null"
    }

    pub fn is_object(self) -> bool {
        self.text.starts_with('{')
    }

    pub fn is_array(self) -> bool {
        self.text.starts_with('[')
    }

    pub fn is_string(self) -> bool {
        self.text.starts_with('"')
    }

    pub fn is_number(self) -> bool {
        self.text.starts_with(|first: char| first == '-' || first.is_ascii_digit())
    }

    /// `None` for any other value, and for a number that is too large for a float.
    pub fn number(self) -> Option<f64> {
        serde_json::from_str(self.text).ok()
    }

    /// The content of a string. `None` for any other value, and for a string with half of a
    /// surrogate pair, which is valid JSON but not valid Unicode.
    pub fn string(self) -> Option<String> {
        if !self.is_string() {
            return None;
        }
        serde_json::from_str(self.text).ok()
    }

    /// The bytes to store in the map: the content of a string, the bytes of `{"base64":"…"}`, or
    /// the JSON text of anything else.
    pub fn to_value(self) -> Result<Vec<u8>, Unstorable> {
        if self.is_null() {
            return Err(Unstorable::Null);
        }
        if self.is_string() {
            return self.string().map(String::into_bytes).ok_or(Unstorable::LoneSurrogate);
        }

        match self.members_and_other(["base64"]) {
            ([Some(encoded)], None) => encoded.base64().ok_or(Unstorable::NotBase64),
            _ => Ok(self.without_whitespace()),
        }
    }

    /// Decodes a string that holds base64.
    pub fn base64(self) -> Option<Vec<u8>> {
        base64::decode(&self.string()?)
    }

    /// Compacts the text, so that a stored value does not depend on how its file was indented.
    fn without_whitespace(self) -> Vec<u8> {
        let mut compact = Vec::with_capacity(self.text.len());
        let mut is_in_string = false;
        let mut bytes = self.text.bytes();
        while let Some(byte) = bytes.next() {
            if byte == b'"' {
                is_in_string = !is_in_string;
            }
            if is_in_string || !byte.is_ascii_whitespace() {
                compact.push(byte);
            }
            // An escaped quote does not end the string.
            if byte == b'\\' {
                compact.extend(bytes.next());
            }
        }
        compact
    }

    /// The values of an object's members with these names. If a name is repeated, the last counts.
    pub fn members<const N: usize>(self, names: [&str; N]) -> [Option<Self>; N] {
        let (values, _) = self.members_and_other(names);
        values
    }

    pub fn has_member(self, name: &str) -> bool {
        let [value] = self.members([name]);
        value.is_some()
    }

    /// Like [`Json::members`], but also returns the name of the first member not among `names`.
    pub fn members_and_other<const N: usize>(
        self,
        names: [&str; N],
    ) -> ([Option<Self>; N], Option<Self>) {
        let mut values = [None; N];
        let mut first_other_name = None;
        self.visit_children(&mut |name, value| {
            // The elements of an array have no names.
            let Some(name) = name else { return ControlFlow::Break(()) };

            let decoded_name = name.string();
            match names.iter().position(|wanted| Some(*wanted) == decoded_name.as_deref()) {
                Some(index) => values[index] = Some(value),
                None => first_other_name = first_other_name.or(Some(name)),
            }
            ControlFlow::Continue(())
        });
        (values, first_other_name)
    }

    /// Calls `visit` with the name and value of each member of an object, or with `None` and each
    /// element of an array. Stops at the first error.
    pub fn for_each<E>(
        self,
        mut visit: impl FnMut(Option<Self>, Self) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut result = Ok(());
        self.visit_children(&mut |name, value| {
            result = visit(name, value);
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        result
    }

    /// `None` for an empty array, and for anything that is not an array.
    pub fn first_element(self) -> Option<Self> {
        if !self.is_array() {
            return None;
        }

        let mut first = None;
        self.visit_children(&mut |_, element| {
            first = Some(element);
            ControlFlow::Break(())
        });
        first
    }

    fn visit_children(self, visit: VisitChild<'a, '_>) {
        // The text is valid, so deserializing fails only if `visit` has stopped early.
        let mut input = Deserializer::from_str(self.text);
        if self.is_object() {
            let _ = input.deserialize_map(ChildVisitor { visit });
        } else if self.is_array() {
            let _ = input.deserialize_seq(ChildVisitor { visit });
        }
    }
}

/// Takes the name (in an object) and the value of a child.
type VisitChild<'a, 'v> = &'v mut dyn FnMut(Option<Json<'a>>, Json<'a>) -> ControlFlow<()>;

/// Adapts a [`VisitChild`] to serde.
struct ChildVisitor<'a, 'v> {
    visit: VisitChild<'a, 'v>,
}

impl<'a> Visitor<'a> for ChildVisitor<'a, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut members: A) -> Result<(), A::Error> {
        while let Some((name, value)) = members.next_entry()? {
            if (self.visit)(Some(Json::from_raw(name)), Json::from_raw(value)).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element()? {
            if (self.visit)(None, Json::from_raw(element)).is_break() {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_told_from_other_text() {
        let is_valid = |text: &str| Json::parse(text).is_ok();
        let document =
            r#"{ "a" : [1, -0.5e+3, 2E9, true, null, {}, [ ]], "\u00e9\n\"é": {"b": ""}}"#;
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);

        for text in [document, &deep, "0", " false\r\n", "\"\"", "1e999", r#"{"\ud800":"\udc00"}"#]
        {
            assert!(is_valid(text), "{text}");
        }

        for (end, _) in document.char_indices() {
            assert!(!is_valid(&document[..end]), "{end}");
        }

        let scalars = ["on", "truex", "01", "1.", ".5", "+1", "-", "1e"];
        let strings = [r#""\x""#, r#""\u12g4""#, "'a'", "\"\n\""];
        let arrays = ["[1,]", "[,]", "[}", "[]]", "[1 2]"];
        let objects = [r#"{"a"}"#, r#"{"a":1,}"#, "{1:2}"];
        let with_extra_text = ["1,2", "1 2", "\u{feff}1", "\u{c}1"];
        for text in [&scalars[..], &strings, &arrays, &objects, &with_extra_text].concat() {
            assert!(!is_valid(text), "{text}");
        }
    }

    #[test]
    fn a_value_is_a_string_or_bytes_or_keeps_its_text() {
        let value = |text| Json::parse(text).unwrap().to_value();
        for (text, stored) in [
            (r#""\ud83e\udd80\/\n""#, "🦀/\n"),
            (r#"{ "base64": "b24=" }"#, "on"),
            (r#"{"base64":"b24=","a":1}"#, r#"{"base64":"b24=","a":1}"#),
            (" 1.50 ", "1.50"),
            ("12345678901234567890123", "12345678901234567890123"),
            ("[ true,\r\n\t\"a \\\" b\\\\\" , {} ]", r#"[true,"a \" b\\",{}]"#),
        ] {
            assert_eq!(value(text), Ok(stored.into()), "{text}");
        }

        assert_eq!(value("null"), Err(Unstorable::Null));
        assert_eq!(value(r#""\ud83e""#), Err(Unstorable::LoneSurrogate));
        assert_eq!(value(r#"{"base64":"A"}"#), Err(Unstorable::NotBase64));
    }
}
