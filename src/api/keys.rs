//! The keys that a request names.

use std::ops::Deref;

/// A list of keys. Most requests name one key, for which the list allocates nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Keys {
    #[default]
    None,
    One(String),
    Several(Vec<String>),
}

impl Keys {
    pub(crate) fn push(&mut self, key: String) {
        match self {
            Self::None => *self = Self::One(key),
            Self::One(first) => *self = Self::Several(vec![std::mem::take(first), key]),
            Self::Several(keys) => keys.push(key),
        }
    }
}

impl Deref for Keys {
    type Target = [String];

    fn deref(&self) -> &[String] {
        match self {
            Self::None => &[],
            Self::One(key) => std::slice::from_ref(key),
            Self::Several(keys) => keys,
        }
    }
}
