//! All scenarios, by what they break.

mod links;
mod look_ups;
mod dns_cache;
mod processes;
mod power;
mod shared_volume;
mod absences;
mod roll_outs;
mod resources;
mod strangers;
mod steps;
mod nemesis;
mod episodes;

pub use episodes::Episodes;

use crate::scenario::Scenario;

/// The short run: faults that the simulator cannot cause, since they involve the kernel or libc.
pub const SHORT: [&str; 14] = [
    "one-way",
    "small-mtu",
    "slow-link",
    "all-alone",
    "sigstop-long",
    "dns-aaaa",
    "dns-hundred",
    "dns-one-name",
    "dns-cache",
    "power-cut",
    "power-cut-isolated",
    "saver-hangs",
    "saver-cut-off",
    "strangers",
];

pub fn all() -> Vec<Scenario> {
    [
        links::SCENARIOS,
        look_ups::SCENARIOS,
        &[dns_cache::ROLL_OUTS],
        processes::SCENARIOS,
        power::SCENARIOS,
        shared_volume::SCENARIOS,
        absences::SCENARIOS,
        &[absences::CROWD],
        roll_outs::SCENARIOS,
        resources::SCENARIOS,
        strangers::SCENARIOS,
    ]
    .concat()
}
