//! Gossip: which peers exist, which to call and when, and whether this node may serve.
//!
//! Each of the three folders answers one of these questions, and owns the state for it. `schedule`
//! and `lifecycle` build on `membership`, and know nothing of each other.
//!
//! The four files beside the folders drive them. [`GossipState`] is all that a node knows besides
//! its store, and all threads share it under one lock. The [`GossipLoop`] runs the [`Scheduler`],
//! and pushes fresh writes to peers.
//!
//! In this folder `now_ms` is the uptime of the process. Waits go by it, and only
//! `lifecycle/isolation.rs` also times one by the wall clock.

mod membership;
mod schedule;
mod lifecycle;

mod state;
mod store_upkeep;
mod gossip_loop;
mod drain;

pub use drain::{Drain, DrainPhase, Exit};
pub use gossip_loop::{Batching, Call, Effects, GossipHost, GossipLoop, LinkClosed, LinkStatus};
pub use lifecycle::{
    DegradedCause, Epoch, FreezeDetector, Frozen, HEARTBEAT_MS, HoldCause, Lifecycle, Loaded,
    MAX_DEGRADED_MS, MAX_FORMER_IDS, MAX_FROZEN_MS, NodeSettings, Now, Ready, ReadyTimeout, Rejoin,
};
pub use membership::{
    Awaited, CLOCK_WARNING_MS, ClockFault, Deletion, Discovery, Environment, Failure, FailureKind,
    LargerPod, Member, Members, NameKind, Process, ReplicaAcks, ReplicaCount, Replication,
    Resolution, SETTLED_MS, SyncPoint, Transition, Transitions, USUAL_CACHE_MS, answer_about_peers,
    dns_lag_ms, group, is_own_address,
};
pub use schedule::{
    Action, Event, MAX_AWAITED, MAX_OPENED, Outcome, Scheduler, SyncDemand, TokenBucket,
};
pub use state::{CallEffects, GossipState};
