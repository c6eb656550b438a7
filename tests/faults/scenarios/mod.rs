//! What is done to the nodes.
//!
//! A scenario causes one fault that the simulator cannot, since it involves the kernel or libc.
//! Partitions, kills, freezes, power cuts, wrong clocks and long absences are left to the random
//! episodes of the history, unless those would meet a case too rarely.

// Scenarios, by what they break.
mod links;
mod look_ups;
mod dns_cache;
mod shared_volume;
mod rollouts;
mod resources;
mod strangers;

// The history.
mod episodes;
mod nemesis;
mod absences;

mod steps;

pub use episodes::Episodes;

use crate::scenario::Scenario;

pub fn all() -> Vec<Scenario> {
    [
        links::SCENARIOS,
        look_ups::SCENARIOS,
        &[dns_cache::ROLLOUTS, dns_cache::DISTANT_JOINS],
        shared_volume::SCENARIOS,
        rollouts::SCENARIOS,
        resources::SCENARIOS,
        strangers::SCENARIOS,
    ]
    .concat()
}
