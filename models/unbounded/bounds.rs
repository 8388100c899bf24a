//! What an ensemble has, and how much may be alive in it at one moment.

use crate::zab::bounds::{self as budgets, Reconfiguration, Weights};
use crate::zab::state::Budget;
use clap::Args;
use std::fmt;

/// The bounds that the other models do not have, as the command line has them.
#[derive(Args, Clone, Copy, Debug, Default)]
#[command(next_help_heading = "Of the model unbounded")]
#[group(id = "Alive")]
pub struct Options {
    /// Leave out steps after which a server or a datagram knows of more than N epochs at one moment, to be done sooner
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=40))]
    pub epochs: Option<u8>,
    /// Transactions that not every server has, at one moment [default: 1, and 0 with --election]
    #[arg(long = "max-in-flight", value_name = "N", value_parser = clap::value_parser!(u8).range(0..=40))]
    pub max_in_flight: Option<u8>,
    /// Let earlier epochs go on beside later ones, in every order: far more states. It is always so with observers or other members
    #[arg(long, default_value_t = false)]
    pub overlap: bool,
    /// The servers hold their elections themselves. check run explores the election alone then, with any number of rounds; check live everything
    #[arg(long, default_value_t = false, conflicts_with = "overlap")]
    pub election: bool,
}

impl Options {
    /// The bounds for an ensemble like that of a model with budgets.
    pub fn of(self, ensemble: budgets::Bounds) -> Bounds {
        Bounds {
            epochs: self.epochs,
            overlap: self.overlap,
            election: self.election,
            ..Bounds::like(
                ensemble,
                self.max_in_flight.unwrap_or(u8::from(!self.election)),
            )
        }
    }
}

/// The bounds of the model without budgets. None of them is a total for the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    pub servers: u8,
    pub observers: u8,
    pub weights: Weights,
    pub max_in_flight: u8,
    /// If not all.
    pub epochs: Option<u8>,
    /// Whether earlier epochs go on beside later ones even where that leads to nothing else.
    pub overlap: bool,
    pub pending_saves: bool,
    /// Whether services take snapshots, any number of them.
    pub snapshots: bool,
    /// Whether disks fail their saves, any number of times.
    pub disk_errors: bool,
    /// Whether the disks of observers are replaced, any number of times. An empty disk lacks everything: so `max_in_flight` is a total then.
    pub wipes: bool,
    /// The voters that take turns with the first ones, any number of times.
    pub members: Option<Reconfiguration>,
    /// Whether datagrams stay that have no effect on the protocol as it should be.
    pub unreduced: bool,
    /// Whether the servers hold their elections themselves.
    pub election: bool,
}

/// The number of the write that replaces the members. Those before are the two contents that other writes have.
pub const RECONFIG_WRITE: u8 = 3;

impl Bounds {
    /// Three servers that hold their elections.
    pub const ELECTION: Self = Self {
        election: true,
        ..Self::new(3, 0)
    };

    /// Plain servers, all epochs, and saves that are durable at once.
    pub const fn new(servers: u8, max_in_flight: u8) -> Self {
        Self::like(budgets::Bounds::new(servers, 0, 0, 0), max_in_flight)
    }

    /// The ensemble of a model with budgets, in which any number of times may happen what may happen there at all.
    pub const fn like(bounds: budgets::Bounds, max_in_flight: u8) -> Self {
        Self {
            servers: bounds.servers,
            observers: bounds.observers,
            weights: bounds.weights,
            max_in_flight,
            epochs: None,
            overlap: false,
            pending_saves: bounds.pending_saves,
            snapshots: bounds.snapshots > 0,
            disk_errors: bounds.disk_errors > 0,
            wipes: bounds.wipes > 0,
            members: bounds.reconfigure,
            unreduced: bounds.unreduced,
            election: false,
        }
    }

    /// The same with at most so many epochs alive.
    pub const fn with_epochs(self, epochs: u8) -> Self {
        Self {
            epochs: Some(epochs),
            ..self
        }
    }

    /// The same with epochs that overlap.
    pub const fn with_overlap(self) -> Self {
        Self {
            overlap: true,
            ..self
        }
    }

    /// Whether an epoch is over before the next one begins. Any run can be put into that order, if nobody ever goes back to an earlier epoch:
    /// that is, if all have a vote.
    pub fn is_in_order(&self) -> bool {
        self.all_vote() && !self.overlap && !self.unreduced
    }

    fn all_vote(&self) -> bool {
        self.observers == 0 && self.members.is_none() && !self.weights.has_zero()
    }

    /// These bounds, if a search within them can end. An error that says what to change otherwise.
    pub fn sensible(self) -> Result<Self, String> {
        let alone = Self {
            servers: self.servers,
            ..Self::ELECTION
        };
        if self.election && (self != alone || self.servers == 1) {
            Err(
                "--election explores the election alone: it goes with two or more --servers and nothing else"
                    .to_owned(),
            )
        } else if self.epochs.is_none() && (!self.all_vote() || self.unreduced) {
            let why = match self.unreduced {
                true => "with --unreduced no datagram is ever dropped",
                false => "a server without a vote may come back to any epoch",
            };
            Err(format!(
                "{why}, so there is no end to the epochs that are alive: add --epochs 2"
            ))
        } else {
            Ok(self)
        }
    }

    /// The options of the model with budgets that name this ensemble: 1 for what happens.
    pub fn shared(&self) -> budgets::Bounds {
        self.with_budgets(1, 1, budgets::Bounds::new(self.servers, 2, 1, 0))
    }

    /// The bounds of the environment. Its budgets are given back after each step, so that the rules of what is obsolete never change.
    pub fn uncounted(&self) -> budgets::Bounds {
        const ANY: u8 = Budget::UNCOUNTED;
        let rest = budgets::Bounds::new(self.servers, ANY, ANY, ANY);
        self.with_budgets(ANY, RECONFIG_WRITE, rest)
    }

    fn with_budgets(&self, budget: u8, write: u8, rest: budgets::Bounds) -> budgets::Bounds {
        let of = |happens: bool| budget * u8::from(happens);
        budgets::Bounds {
            observers: self.observers,
            weights: self.weights,
            pending_saves: self.pending_saves,
            snapshots: of(self.snapshots),
            disk_errors: of(self.disk_errors),
            wipes: of(self.wipes),
            reconfigure: self.members.map(|members| members.by_write(write)),
            unreduced: self.unreduced,
            ..rest
        }
    }

    /// The bounds as options of the command line.
    pub fn flags(&self) -> String {
        let mut flags = format!(
            "--servers {} --max-in-flight {}",
            self.servers, self.max_in_flight
        );
        if let Some(epochs) = self.epochs {
            flags += &format!(" --epochs {epochs}");
        }
        if self.overlap {
            flags += " --overlap";
        }
        if self.election {
            flags += " --election";
        }
        flags + &self.shared().more_flags()
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} servers", self.servers)?;
        if self.observers > 0 {
            write!(f, ", observers {}", self.observers)?;
        }
        if self.weights != Weights::EQUAL {
            write!(f, ", weights {}", self.weights)?;
        }
        if let Some(members) = self.members {
            write!(f, " or {}", members.ids())?;
        }
        write!(f, "; in flight: {}", self.max_in_flight)?;
        if let Some(epochs) = self.epochs {
            write!(f, ", epochs {epochs}")?;
        }
        let features = [
            (" election", self.election),
            (" overlap", self.overlap),
            (" snapshots", self.snapshots),
            (" disk errors", self.disk_errors),
            (" wipes", self.wipes),
            (" pending", self.pending_saves),
            (" unreduced", self.unreduced),
        ];
        let mut had = features.into_iter().filter(|(_, has)| *has);
        had.try_for_each(|(name, _)| f.write_str(name))
    }
}
