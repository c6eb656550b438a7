//! The command line.

use lexopt::prelude::*;

pub const HELP: &str = "Usage: cluster [--nodes N] [--dead N] [--writes N] [--gap-ms MS] [--keys N]
               [--storm WRITES_A_SECOND] [--idle SECONDS] [--binary PATH]
       cluster [--table SECONDS [--table-rate WRITES_A_SECOND]...] [--binary PATH]
       cluster --feeds N [--rate N] [--seconds N] [--binary PATH]
       cluster --encrypted ROUNDS [--binary PATH]

  --table    a table for 3 and 12 nodes, so many seconds for each rate; [10]
             what happens without any of the options below
  --encrypted
             what encryption adds to a newcomer's first exchange and to a
             write's way to all of 3 nodes; 10 s or more for each round
  --nodes    processes started                                          [3]
  --dead     addresses more, at which connections are not even refused  [0]
  --writes   writes to random nodes, one at a time                      [200]
  --gap-ms   the mean time between two of them                          [300]
  --keys     keys of 100 bytes written beforehand                       [0]
  --storm    then 5 s of so many writes a second to one node            [0]
  --idle     then seconds at rest; CPU time is known to 10 ms           [0]
  --feeds    feeds of one node: from a record's arrival to the event
  --rate     records a second for them                                  [50]
  --seconds  and for how long                                           [20]
  --binary   the program                        [target/release/gossip-sidecar]
";

/// See [`HELP`].
pub struct Options {
    pub nodes: usize,
    pub dead: usize,
    pub writes: usize,
    pub gap_ms: u64,
    pub keys: usize,
    pub storm_rate: u64,
    pub idle_seconds: u64,
    pub table_seconds: Option<u64>,
    pub table_rates: Vec<u64>,
    pub feeds: usize,
    pub feed_rate: u64,
    pub feed_seconds: u64,
    pub encrypted_rounds: Option<usize>,
    pub binary: String,
}

impl Options {
    pub fn parse() -> Result<Self, lexopt::Error> {
        let has_no_arguments = std::env::args().count() == 1;
        let mut options = Self {
            nodes: 3,
            dead: 0,
            writes: 200,
            gap_ms: 300,
            keys: 0,
            storm_rate: 0,
            idle_seconds: 0,
            table_seconds: has_no_arguments.then_some(10),
            table_rates: Vec::new(),
            feeds: 0,
            feed_rate: 50,
            feed_seconds: 20,
            encrypted_rounds: None,
            binary: "target/release/gossip-sidecar".into(),
        };

        let mut parser = lexopt::Parser::from_env();
        while let Some(argument) = parser.next()? {
            match argument {
                Long("nodes") => options.nodes = parser.value()?.parse()?,
                Long("dead") => options.dead = parser.value()?.parse()?,
                Long("writes") => options.writes = parser.value()?.parse()?,
                Long("gap-ms") => options.gap_ms = parser.value()?.parse()?,
                Long("keys") => options.keys = parser.value()?.parse()?,
                Long("storm") => options.storm_rate = parser.value()?.parse()?,
                Long("idle") => options.idle_seconds = parser.value()?.parse()?,
                Long("table") => options.table_seconds = Some(parser.value()?.parse()?),
                Long("table-rate") => options.table_rates.push(parser.value()?.parse()?),
                Long("feeds") => options.feeds = parser.value()?.parse()?,
                Long("rate") => options.feed_rate = parser.value()?.parse()?,
                Long("seconds") => options.feed_seconds = parser.value()?.parse()?,
                Long("encrypted") => options.encrypted_rounds = Some(parser.value()?.parse()?),
                Long("binary") => options.binary = parser.value()?.string()?,
                Long("help") => {
                    print!("{HELP}");
                    std::process::exit(0);
                }
                _ => return Err(argument.unexpected()),
            }
        }
        Ok(options)
    }
}
