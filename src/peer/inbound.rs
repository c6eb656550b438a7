//! Now part of [`super::responder`].
