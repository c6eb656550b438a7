//! Which scenarios `--history` runs, and in which order. Each of them is an *episode*.

use super::{absences, nemesis};
use crate::scenario::Scenario;
use std::str::FromStr;

/// One in so many absences is [`absences::CROWD`]. A short history never gets that far.
const CROWD_EVERY: usize = 40;

/// Which episodes a history has.
#[derive(Clone, Copy)]
pub enum Episodes {
    /// Those of [`nemesis`].
    Faults,
    /// Those of [`absences`].
    Absences,
    /// One of each in turn.
    Both,
}

impl Episodes {
    pub fn each_once(self) -> Vec<Scenario> {
        match self {
            Self::Faults => nemesis::EPISODES.to_vec(),
            Self::Absences => [absences::SCENARIOS, &[absences::CROWD]].concat(),
            Self::Both => [Self::Faults.each_once(), Self::Absences.each_once()].concat(),
        }
    }

    /// The episode with this number, and how many of its kind came before it.
    pub fn nth(self, number: usize, seed: u64) -> (Scenario, usize) {
        match self {
            Self::Faults => (nemesis::EPISODES[number % nemesis::EPISODES.len()], number),
            Self::Absences if (number + 1).is_multiple_of(CROWD_EVERY) => (absences::CROWD, number),
            // The seed chooses the first, so that short histories differ and long ones have all.
            Self::Absences => {
                let index = (seed + number as u64) % absences::SCENARIOS.len() as u64;
                (absences::SCENARIOS[index as usize], number)
            }
            Self::Both if number.is_multiple_of(2) => Self::Absences.nth(number / 2, seed),
            Self::Both => Self::Faults.nth(number / 2, seed),
        }
    }
}

impl FromStr for Episodes {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "faults" => Ok(Self::Faults),
            "absences" => Ok(Self::Absences),
            "both" => Ok(Self::Both),
            _ => Err("must be faults, absences or both"),
        }
    }
}
