//! A worker thread must never block on one client. So a call that cannot continue returns a
//! [`Pause`], much like `WouldBlock`, which says what the call waits for.

use crate::api::Response;
use crate::node::memory::{InQueue, NoMemory};

/// What a call waits for. Repeating it too early does no harm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pause {
    /// For more bytes from the client.
    Input,
    /// For the client to read.
    Output,
    /// For its turn at memory, or at a connection slot.
    Queue,
    /// For what its [`Watch`](super::watch::Watch) names.
    Watch,
    /// For the other connections to have their time slices: it has much to do.
    Others,
}

/// How much a session may do now. While its worker is busy, long work has to queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeSlice {
    Short,
    Long,
}

impl TimeSlice {
    /// Pauses the session before long work, if its time slice is short.
    pub fn allow(self, is_long: impl FnOnce() -> bool) -> Result<(), Pause> {
        if self == Self::Short && is_long() { Err(Pause::Others) } else { Ok(()) }
    }
}

/// Why reading or handling a request has ended early.
#[derive(Debug)]
pub enum Interrupt {
    /// The call is to be repeated after the pause.
    Paused(Pause),
    /// The request gets this response.
    Refused(Response),
}

impl From<InQueue> for Pause {
    fn from(_: InQueue) -> Self {
        Self::Queue
    }
}

impl From<Pause> for Interrupt {
    fn from(pause: Pause) -> Self {
        Self::Paused(pause)
    }
}

impl From<Response> for Interrupt {
    fn from(refusal: Response) -> Self {
        Self::Refused(refusal)
    }
}

impl From<NoMemory> for Interrupt {
    fn from(no_memory: NoMemory) -> Self {
        let reason = "too many responses are being written: try again later";
        match no_memory {
            NoMemory::InQueue => Self::Paused(Pause::Queue),
            NoMemory::TimedOut => Self::Refused(Response::problem(503, reason)),
        }
    }
}
