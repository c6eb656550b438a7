//! Pure helpers that write text: encodings, JSON, bodies of a known length, and the fields of a log
//! line. They know nothing of the map, so every other folder may use them.

#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

pub mod encoding;
pub mod body;
pub mod json;
pub mod unprintable;
pub mod units;
pub mod log_fields;
