//! The command line.

use crate::simulator::{Settings, View};
use lexopt::prelude::*;

pub const HELP: &str = "\
Simulates clusters of gossip sidecars, and prints how fast one write reaches every node.

Usage: cargo run --release --example simulate -- [OPTIONS]

      --nodes N               nodes in a cluster [100]
      --runs N                clusters, each with a seed of its own [20; 3 from 2000 nodes on]
      --seed N                the first one's seed [7]
      --eager on|off          push writes, or spread by the timer only  [on]
      --interval-ms MS        the timer's interval [1000]
      --rest                  let the interval grow while all agree; waking up counts as a cost
      --step-us US            processor time that a step of an exchange takes [0]
      --one-way-ms MS         how long a packet takes, on average [0.5]
      --fail SHARE            share of exchanges that break somewhere [0]
      --silent SHARE          share of those after which both sides have to time out [0]
      --dead SHARE            share of listed addresses where nothing runs [0]
      --view N                a look-up returns N addresses drawn at random [all]
      --fixed-view N          a look-up returns N addresses, the same each time [all]
      --write-rate R          also write R random keys a second in the whole cluster [0]
      --seconds S             measure the load for S seconds before and after the write [4]
      --warm-up S             let clusters run for S seconds first [2]
      --partition-seconds X   partition the cluster into halves for X seconds after the write [0]
      --svg FILE              plot who has the write over time
      --help                  print this
";

/// What is to be simulated. See [`HELP`].
pub struct Plan {
    pub settings: Settings,
    runs: Option<u64>,
    pub dead_share: f64,
    /// How long the load is measured, both before and after the write.
    pub measure_seconds: f64,
    pub warm_up_seconds: f64,
    pub partition_seconds: f64,
    pub svg: Option<String>,
}

impl Plan {
    /// `None` if only the help is asked for.
    pub fn parse() -> Result<Option<Self>, lexopt::Error> {
        let mut plan = Self {
            settings: Settings { nodes: 100, seed: 7, rests: false, ..Settings::default() },
            runs: None,
            dead_share: 0.0,
            measure_seconds: 4.0,
            warm_up_seconds: 2.0,
            partition_seconds: 0.0,
            svg: None,
        };

        let settings = &mut plan.settings;
        let mut arguments = lexopt::Parser::from_env();
        while let Some(argument) = arguments.next()? {
            match argument {
                Long("nodes") => settings.nodes = arguments.value()?.parse()?,
                Long("runs") => plan.runs = Some(arguments.value()?.parse()?),
                Long("seed") => settings.seed = arguments.value()?.parse()?,
                Long("eager") => {
                    settings.eager = match arguments.value()?.string()?.as_str() {
                        "on" => true,
                        "off" => false,
                        other => {
                            return Err(format!("--eager takes on or off, not {other:?}").into());
                        }
                    };
                }
                Long("interval-ms") => settings.interval_ms = arguments.value()?.parse()?,
                Long("one-way-ms") => {
                    settings.latency_us = (arguments.value()?.parse::<f64>()? * 1000.0) as u64;
                }
                Long("rest") => settings.rests = true,
                Long("step-us") => settings.step_us = arguments.value()?.parse()?,
                Long("fail") => settings.fail = arguments.value()?.parse()?,
                Long("silent") => settings.silent = arguments.value()?.parse()?,
                Long("dead") => plan.dead_share = arguments.value()?.parse()?,
                Long("view") => settings.view = View::Drawn(arguments.value()?.parse()?),
                Long("fixed-view") => settings.view = View::Fixed(arguments.value()?.parse()?),
                Long("write-rate") => settings.writes_a_second = arguments.value()?.parse()?,
                Long("seconds") => plan.measure_seconds = arguments.value()?.parse()?,
                Long("warm-up") => plan.warm_up_seconds = arguments.value()?.parse()?,
                Long("partition-seconds") => plan.partition_seconds = arguments.value()?.parse()?,
                Long("svg") => plan.svg = Some(arguments.value()?.string()?),
                Long("help") | Short('h') => return Ok(None),
                _ => return Err(argument.unexpected()),
            }
        }

        if settings.nodes < 2 || settings.interval_ms == 0 {
            return Err("a cluster has at least 2 nodes, and an interval above 0".into());
        }
        Ok(Some(plan))
    }

    pub fn runs(&self) -> u64 {
        let default_runs = if self.settings.nodes < 2000 { 20 } else { 3 };
        self.runs.unwrap_or(default_runs)
    }

    /// The value of `--eager`.
    pub fn eager(&self) -> &'static str {
        if self.settings.eager { "on" } else { "off" }
    }
}
