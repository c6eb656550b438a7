//! News: how a write reaches all nodes at once, ahead of the periodic exchanges.
//!
//! A record travels one way on a *link*: a connection that is kept open after an exchange in which
//! both sides agreed to use it for news. The links form a [tree] over the addresses, so each
//! node gets a record once. Whatever a link cannot carry goes by an exchange instead.
//!
//! News only adds speed. It never shows that two maps are equal, and the periodic exchanges repair
//! whatever it misses.

mod tree;
mod batching;
mod outbox;
mod branch;
mod sender;
mod reader;

pub use batching::Batching;
pub use branch::{Backlog, Batch, Delivery, MAX_NEWS_RECORD_BYTES};
pub use outbox::{HeadVerdict, Outbox};
pub use reader::NewsReader;
pub use sender::{LinkHost, LinkStatus, NewsSender};
pub use tree::{Address, Fork, MAX_DIRECT_PEERS, connections_to_keep, forks};
