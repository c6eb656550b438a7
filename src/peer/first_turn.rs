//! Now part of [`crate::core::wire`].

pub use crate::core::wire::is_safe_to_replay;
