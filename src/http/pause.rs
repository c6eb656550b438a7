//! Why a connection gives its thread back to the pool.

use crate::http::request_memory::Need;

/// What a connection waits for, without a thread. The call that paused is repeated afterwards, and
/// continues where it stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pause {
    /// More bytes from its client.
    Input,
    /// Memory for a long head or body.
    Memory(Need),
    /// Its next turn: the connection could go on, but others have waited longer for a thread.
    Turn,
}
