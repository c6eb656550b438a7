//! The command line.

use crate::scenarios::Episodes;
use lexopt::prelude::*;
use std::path::PathBuf;
use std::time::Duration;

pub const HELP: &str = "Usage: faults [OPTION]... [SCENARIO]...
       faults [OPTION]... --history [--seconds N] [--episodes KIND]
       faults --list | --clean

  SCENARIO    only these, instead of all
  --history   episodes of random faults, instead of the scenarios
  --seconds   for how long                                 [each episode once]
  --episodes  faults, absences, or both                    [both]
  --seed      of all randomness                            [drawn, and printed]
  --binary    the program                                  [target/release/gossip-sidecar]
  --keep      a folder for the logs and histories of failures
  --list      show all scenarios
  --clean     only remove what killed runs have left behind

Needs root, for network namespaces. Exit code 1 if a scenario fails, 2 if something is missing.
";

/// What the program is asked to do.
pub enum Task {
    Run(Options),
    List,
    Clean,
    Help,
}

/// See [`HELP`].
pub struct Options {
    /// The names of the scenarios to run; empty for all.
    pub only: Vec<String>,
    pub is_history: bool,
    /// How long the history lasts; `None` if it has each episode once.
    pub duration: Option<Duration>,
    pub episodes: Episodes,
    pub seed: u64,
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
                Value(name) => options.only.push(name.string()?),
                Long("history") => options.is_history = true,
                Long("seconds") => {
                    options.duration = Some(Duration::from_secs(parser.value()?.parse()?))
                }
                Long("episodes") => options.episodes = parser.value()?.parse()?,
                Long("seed") => options.seed = parser.value()?.parse()?,
                Long("keep") => options.evidence = Some(parser.value()?.into()),
                Long("binary") => options.binary = parser.value()?.into(),
                Long("clean") => return Ok(Self::Clean),
                Long("list") => return Ok(Self::List),
                Long("help") => return Ok(Self::Help),
                _ => return Err(argument.unexpected()),
            }
        }

        Ok(Self::Run(options))
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            only: Vec::new(),
            is_history: false,
            duration: None,
            episodes: Episodes::Both,
            seed: fastrand::u64(..1 << 32),
            evidence: None,
            binary: "target/release/gossip-sidecar".into(),
        }
    }
}
