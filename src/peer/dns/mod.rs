//! Looking up the names of `SERVICE_DNS_NAME`, which list the peers.
//!
//! The system's resolver comes first, since it knows hosts files and mDNS. But it has no deadline,
//! cannot tell "no such name" from a failure, and walks the search list every time. With musl it
//! also drops a good A reply over a bad AAAA reply, and cuts long lists short without saying so.
//! So the nameservers are asked directly too. Once a question to one of them has worked, later
//! look-ups repeat only that question.

mod look_ups;
mod resolver;
mod platform;
mod system;
mod etc_files;
mod nameservers;
mod message;

pub use look_ups::{look_up_once, start};
pub use platform::Platform;
pub use resolver::Resolver;
