//! Now part of [`super::admission`].
