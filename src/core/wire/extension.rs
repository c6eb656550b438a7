//! The optional lines: those that begin with `?`, and that a node skips if it does not know them.
//!
//! This is how the protocol grows. A new line is added to the enum, its parser and its `Display`
//! below, and is then said and heard in [`Exchange`](crate::core::exchange::Exchange).
//! [`Dialect`](super::Dialect) keeps it from peers that would refuse it.

use super::words::Words;
use std::fmt;

/// A line that begins with `?`, other than the attributes of a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Extension {
    /// `?news HEIGHT`: the sender supports news. With a HEIGHT above 0 it also asks the receiver to
    /// call the peers on the receiver's levels of the news tree, up to that height.
    News(u8),
    /// `?name NAME`: the name of the sender's pod. NAME has the form of a cluster name.
    Name(Box<str>),
    /// `?uptime MS`: for how long the responder has been running.
    Uptime(u64),
    /// `?legacy UNTIL`: the responder understands `?expired`, but ignores that attribute until the
    /// Unix millisecond UNTIL, because one of its peers runs an older release.
    Legacy(u64),
    /// A whole line that this node does not know.
    Unknown(Box<str>),
}

impl Extension {
    /// Takes the words of a line that this node knows. Returns the extension if they are valid, and
    /// the grammar to report if they are not; `None` for an unknown `verb`.
    pub(super) fn parse(verb: &str, words: &mut Words<'_>) -> Option<(Option<Self>, &'static str)> {
        Some(match verb {
            "?news" => (words.height().map(Self::News), "?news HEIGHT"),
            "?name" => (words.name().map(Self::Name), "?name NAME"),
            "?uptime" => (words.number().map(Self::Uptime), "?uptime MS"),
            "?legacy" => (words.number().map(Self::Legacy), "?legacy UNTIL"),
            _ => return None,
        })
    }
}

/// The line without its line feed.
impl fmt::Display for Extension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::News(height) => write!(f, "?news {height}"),
            Self::Name(name) => write!(f, "?name {name}"),
            Self::Uptime(ms) => write!(f, "?uptime {ms}"),
            Self::Legacy(until_ms) => write!(f, "?legacy {until_ms}"),
            Self::Unknown(line) => f.write_str(line),
        }
    }
}
