//! The bounds of a search: a life, its servers and the number of deviations.

use super::life::{self, Life};
use keepright_engine::explore::Error;
use std::fmt;

/// The name of the model on the command line.
pub const NAME: &str = "lifecycle";

/// The bounds of one search.
#[derive(Clone, Copy)]
pub struct Bounds {
    pub life: &'static Life,
    pub voters: u8,
    pub observers: u8,
    /// The number of times that a run may deviate from the fair schedule.
    pub deviations: u8,
    /// The number of [drawn](super::draw) runs that begin at each major step, or 0 for all runs.
    pub samples: u16,
}

impl Bounds {
    /// Returns the bounds of the life called `name`, which must exist.
    pub fn new(name: &str, voters: u8, observers: u8, deviations: u8) -> Self {
        Self {
            life: find(name).expect("the life exists"),
            voters,
            observers,
            deviations,
            samples: 0,
        }
    }

    /// Returns the same bounds for a search that only draws runs.
    pub fn with_samples(self, samples: u16) -> Self {
        Self { samples, ..self }
    }

    /// Returns the number of servers in the first membership.
    pub fn members(self) -> u8 {
        self.voters + self.observers
    }

    /// Returns the command-line options that select these bounds.
    pub fn flags(self) -> String {
        let flags = format!(
            "--life {} --servers {} --observers {} --deviations {}",
            self.life.name, self.voters, self.observers, self.deviations
        );
        match self.samples {
            0 => flags,
            samples => format!("{flags} --samples {samples}"),
        }
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.life.name, self.voters)?;
        if self.observers > 0 {
            write!(f, " observers {}", self.observers)?;
        }
        match self.samples {
            0 => write!(f, " deviations {}", self.deviations),
            samples => write!(f, " samples {samples} depth {}", self.deviations),
        }
    }
}

/// Returns the life with this name.
pub fn find(name: &str) -> Result<&'static Life, Error> {
    let unknown = || Error::unknown("life", name, life::ALL.iter().map(|it| it.name));
    life::ALL
        .iter()
        .find(|it| it.name == name)
        .ok_or_else(unknown)
}
