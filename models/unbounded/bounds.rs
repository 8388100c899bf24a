//! Bounds of the unbounded model. They limit the contents of one state, not the length of a run.

use crate::zab::bounds::{self as budgets, BoundsError, Reconfiguration, Weights};
use crate::zab::state::Budget;
use clap::Args;
use std::fmt;

/// The command-line options that apply only to the unbounded model.
#[derive(Args, Clone, Copy, Debug, Default)]
#[command(next_help_heading = "Unbounded model")]
#[group(id = "Unbounded")]
pub struct Options {
    /// Skip steps after which the state refers to more than N epochs. This shortens the search
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=40))]
    pub epochs: Option<u8>,
    /// Maximum number of transactions in a history that some server does not have yet [default: 1,
    /// or 0 with --election]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=40))]
    pub max_in_flight: Option<u8>,
    /// Interleave the steps of different epochs in every order, which needs far more states. Always
    /// enabled with observers or a reconfiguration
    #[arg(long, default_value_t = false)]
    pub overlap: bool,
    /// Use the real leader election. `check run` then explores only the election, with any number
    /// of rounds. `check live` explores all phases
    #[arg(long, default_value_t = false, conflicts_with = "overlap")]
    pub election: bool,
}

impl Options {
    /// Combines these options with the servers and features of `ensemble`.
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

/// The bounds of the unbounded model. None of them limits the total number of events in a run,
/// except as described for `wipes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    pub servers: u8,
    pub observers: u8,
    pub weights: Weights,
    /// The maximum number of transactions in a history that some server does not have yet.
    pub max_in_flight: u8,
    /// The maximum number of epochs that one state may refer to, or `None` for no limit.
    pub epochs: Option<u8>,
    /// Whether steps of different epochs are interleaved even if sorting them by epoch would be
    /// sound.
    pub overlap: bool,
    pub pending_saves: bool,
    /// Whether servers can take snapshots, any number of times.
    pub snapshots: bool,
    /// Whether saves can fail, any number of times.
    pub disk_errors: bool,
    /// Whether observers can lose their disks, any number of times. An empty disk lacks every
    /// transaction, so `max_in_flight` then limits the total number of writes.
    pub wipes: bool,
    /// The voters that alternate with the initial voters, any number of times.
    pub members: Option<Reconfiguration>,
    /// Whether the network keeps messages that have no effect on the unmodified protocol.
    pub unreduced: bool,
    /// Whether the servers run the real election instead of the oracle.
    pub election: bool,
}

/// The number of the write that is a reconfiguration. Numbers 1 and 2 are the two payloads of
/// ordinary writes.
pub const RECONFIG_WRITE: u8 = 3;

impl Bounds {
    /// Three servers that run the real election.
    pub const ELECTION: Self = Self {
        election: true,
        ..Self::new(3, 0)
    };

    /// Returns bounds with equal voters, no limit on epochs, and saves that are durable at once.
    pub const fn new(servers: u8, max_in_flight: u8) -> Self {
        Self::like(budgets::Bounds::new(servers, 0, 0, 0), max_in_flight)
    }

    /// Returns bounds with the same servers as a bounded model. Each kind of event that has a
    /// budget there is unlimited here.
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

    /// Limits the number of epochs that one state may refer to.
    pub const fn with_epochs(self, epochs: u8) -> Self {
        Self {
            epochs: Some(epochs),
            ..self
        }
    }

    /// Interleaves the steps of different epochs.
    pub const fn with_overlap(self) -> Self {
        Self {
            overlap: true,
            ..self
        }
    }

    /// Returns whether the model explores only runs that are sorted by epoch. Every run can be
    /// sorted if no server returns to an earlier epoch, which is true when all servers are voters.
    pub fn sorts_by_epoch(&self) -> bool {
        self.all_vote() && !self.overlap && !self.unreduced
    }

    fn all_vote(&self) -> bool {
        self.observers == 0 && self.members.is_none() && !self.weights.has_zero()
    }

    /// Returns these bounds, or an error if the options conflict or need a limit on epochs that is
    /// missing.
    pub fn validate(self) -> Result<Self, BoundsError> {
        let alone = Self {
            servers: self.servers,
            ..Self::ELECTION
        };
        if self.election && (self != alone || self.servers == 1) {
            Err(BoundsError::ElectionBounds)
        } else if self.epochs.is_none() && self.unreduced {
            Err(BoundsError::UnreducedWithoutEpochLimit)
        } else if self.epochs.is_none() && !self.all_vote() {
            Err(BoundsError::NonVoterWithoutEpochLimit)
        } else {
            Ok(self)
        }
    }

    /// Returns the equivalent options of the bounded model, with a budget of 1 for each enabled
    /// kind of event.
    pub fn shared(&self) -> budgets::Bounds {
        self.with_budgets(1, 1, budgets::Bounds::new(self.servers, 2, 1, 0))
    }

    /// Returns the bounds of the underlying bounded model. Its budgets are restored after each
    /// step, so the obsolete-message rule always assumes that more faults can follow.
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

    /// Formats the bounds as command-line flags.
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
