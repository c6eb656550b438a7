//! What `import` and `restore` share: reading keys from JSON or a snapshot, in a file or on standard
//! input, and sending them to the sidecar.
//!
//! A [`Source`](source::Source) reads the input, and passes its keys in batches to a
//! [`Destination`](writer::Destination). Each command has a destination of its own.

// Counting the keys, and telling the user.
pub mod report;
pub mod census;

// Sending the keys.
pub mod item;
pub mod requests;

// Reading the input.
mod splitter;
mod added_prefix;
mod wrappers;
mod shapes;
pub mod options;
pub mod writer;
mod snapshot;
mod json;
pub mod source;
