//! Which peers exist, which to contact and when, and what they are known to hold. The modules are
//! in reading order.

pub mod discovery;

pub mod members;

pub mod lifecycle;

pub mod peers;

pub mod pacing;

pub mod relay_trees;

pub mod rumors;

pub mod scheduler;
