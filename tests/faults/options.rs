//! The command line.

use crate::scenarios::Episodes;
use lexopt::prelude::*;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

pub const HELP: &str =
    "Usage: faults [--short] [--scenario NAME]... [--seed N] [--seconds N] [--nodes N]
              [--times N] [--busy] [--history SECONDS] [--episodes KIND] [--fail-fast]
              [--keep FOLDER] [--binary PATH] [--list] [--clean]
       faults soak SECONDS NAME=PID=IP...

  --short     a selection of scenarios, each as short as it can be
  --scenario  only this one; may be given several times
  --times     how often each scenario is run               [1]
  --busy      beside busy neighbours, every other time
  --history   instead: random faults for this many seconds
  --episodes  of the history: faults, absences, or both    [both]
  --fail-fast stop after the first failure
  --keep      the logs and histories of failures here
  --seed      of all randomness                            [drawn, and printed]
  --seconds   how long a fault lasts                       [10, with --short 2]
  --nodes     8 to 40                                      [8]
  --binary    the program                                  [target/release/gossip-sidecar]
  --list      show all scenarios
  --clean     only remove what killed runs have left behind

Needs root, for network namespaces. Exit code 1 if a scenario fails, 2 if something is missing.
";

const NODES: RangeInclusive<usize> = 8..=40;

/// What the program is asked to do.
pub enum Task {
    Run(Options),
    List,
    Clean,
    Help,
}

/// See [`HELP`].
pub struct Options {
    pub is_short: bool,
    /// The names of the scenarios to run; empty for all.
    pub only: Vec<String>,
    pub seed: u64,
    seconds: Option<u64>,
    pub nodes: usize,
    pub times: usize,
    pub is_busy: bool,
    /// How long random episodes are run, in place of the scenarios.
    pub history: Option<Duration>,
    pub episodes: Episodes,
    pub fails_fast: bool,
    /// The folder for the logs and histories of failures.
    pub evidence: Option<PathBuf>,
    pub binary: PathBuf,
}

impl Task {
    pub fn parse() -> Result<Self, lexopt::Error> {
        let mut options = Options::default();
        let mut parser = lexopt::Parser::from_env();

        while let Some(argument) = parser.next()? {
            match argument {
                Long("short") => options.is_short = true,
                Long("scenario") => options.only.push(parser.value()?.string()?),
                Long("seed") => options.seed = parser.value()?.parse()?,
                Long("seconds") => options.seconds = Some(parser.value()?.parse()?),
                Long("nodes") => options.nodes = parser.value()?.parse()?,
                Long("times") => options.times = parser.value()?.parse()?,
                Long("busy") => options.is_busy = true,
                Long("history") => {
                    options.history = Some(Duration::from_secs(parser.value()?.parse()?))
                }
                Long("episodes") => options.episodes = parser.value()?.parse()?,
                Long("keep") => options.evidence = Some(parser.value()?.into()),
                Long("fail-fast") => options.fails_fast = true,
                Long("binary") => options.binary = parser.value()?.into(),
                Long("clean") => return Ok(Self::Clean),
                Long("list") => return Ok(Self::List),
                Long("help") => return Ok(Self::Help),
                _ => return Err(argument.unexpected()),
            }
        }

        let Options { nodes, times, .. } = options;
        if times == 0 || !NODES.contains(&nodes) {
            return Err(format!("--nodes {nodes}: 8 to 40; --times {times}: 1 or more").into());
        }
        Ok(Self::Run(options))
    }
}

impl Options {
    /// How long a fault lasts.
    pub fn fault_time(&self) -> Duration {
        let default_seconds = if self.is_short { 2 } else { 10 };
        Duration::from_secs(self.seconds.unwrap_or(default_seconds))
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            is_short: false,
            only: Vec::new(),
            seed: fastrand::u64(..1 << 32),
            seconds: None,
            nodes: 8,
            times: 1,
            is_busy: false,
            history: None,
            episodes: Episodes::Both,
            fails_fast: false,
            evidence: None,
            binary: "target/release/gossip-sidecar".into(),
        }
    }
}
