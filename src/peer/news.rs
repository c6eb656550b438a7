//! Now part of [`super::responder`].

pub use crate::peer::responder::NewsSink;
