//! Bounds of the unbounded model. They limit the contents of one state, not the length of a run.

use crate::bounded::bounds::{self as budgets, BoundsError, Weights};
use crate::bounded::state::{Budget, Process};
use clap::Args;
use std::fmt;
use types::Zxid;

/// The command-line options that apply only to the unbounded model.
#[derive(Args, Clone, Copy, Debug, Default, PartialEq)]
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
        let max_in_flight = self.max_in_flight.unwrap_or(u8::from(!self.election));
        Bounds {
            epochs: self.epochs,
            overlap: self.overlap,
            election: self.election,
            ..Bounds::like(ensemble, max_in_flight)
        }
    }
}

/// The bounds of the unbounded model. None of them limits the total number of events in a run, with
/// one exception: a wiped disk lacks every transaction, so with wipes, `max_in_flight` limits the
/// total number of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The options that the bounded model also has. A budget of 1 for snapshots, disk errors or
    /// wipes allows any number of them, and the membership alternates any number of times between
    /// the initial voters and those of the reconfiguration. The other budgets have their default
    /// values and no effect.
    pub shared: budgets::Bounds,
    /// The maximum number of transactions in a history that some server does not have yet.
    pub max_in_flight: u8,
    /// The maximum number of epochs that one state may refer to, or `None` for no limit.
    pub epochs: Option<u8>,
    /// Whether steps of different epochs are interleaved even if sorting them by epoch would be
    /// sound.
    pub overlap: bool,
    /// Whether the servers run the real election instead of the oracle.
    pub election: bool,
}

/// The number of the write that is a reconfiguration. Numbers 1 and 2 are the two payloads of
/// ordinary writes.
pub(super) const RECONFIG_WRITE: u8 = 3;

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
        let mut shared = budgets::Bounds {
            observers: bounds.observers,
            weights: bounds.weights,
            pending_saves: bounds.pending_saves,
            snapshots: (bounds.snapshots > 0) as u8,
            disk_errors: (bounds.disk_errors > 0) as u8,
            wipes: (bounds.wipes > 0) as u8,
            unreduced: bounds.unreduced,
            ..budgets::Bounds::new(bounds.servers, 2, 1, 0)
        };
        if let Some(members) = bounds.reconfigure {
            shared.reconfigure = Some(members.by_write(1));
        }
        Self {
            shared,
            max_in_flight,
            epochs: None,
            overlap: false,
            election: false,
        }
    }

    /// Adds the `features` of [`budgets::Bounds::with`].
    pub const fn with(mut self, features: u16) -> Self {
        self.shared = self.shared.with(features);
        self
    }

    /// Limits the number of epochs that one state may refer to.
    pub const fn with_epochs(mut self, epochs: u8) -> Self {
        self.epochs = Some(epochs);
        self
    }

    /// Interleaves the steps of different epochs.
    pub const fn with_overlap(mut self) -> Self {
        self.overlap = true;
        self
    }

    /// Lets the voters alternate between the initial ones and the servers `first..=last`.
    pub const fn with_members(mut self, first: u8, last: u8) -> Self {
        self.shared = self.shared.with_reconfiguration(1, first, last);
        self
    }

    /// Returns whether the model explores only runs that are sorted by epoch. Every run can be
    /// sorted if no server returns to an earlier epoch, which is true when all servers are voters.
    pub fn sorts_by_epoch(&self) -> bool {
        self.all_vote() && !self.overlap && !self.shared.unreduced
    }

    /// Returns whether a leader has fewer transactions in flight than the limit.
    pub(crate) fn can_write(&self, leader: &Process) -> bool {
        leader.state.as_ref().is_some_and(|state| {
            let history = &state.storage().history;
            let snapshot = history.snapshot();
            let old = snapshot.state.iter().filter(|old| old.zxid > Zxid::ZERO);
            old.count() + history.after(snapshot.zxid).count() < self.max_in_flight.into()
        })
    }

    fn all_vote(&self) -> bool {
        let shared = self.shared;
        shared.observers == 0 && shared.reconfigure.is_none() && !shared.weights.has_zero()
    }

    /// Returns these bounds if they are valid.
    ///
    /// # Errors
    ///
    /// Fails if the options conflict, or if they need a limit on epochs that is missing.
    pub fn validate(self) -> Result<Self, BoundsError> {
        let mut alone = Self::ELECTION;
        alone.shared.servers = self.shared.servers;
        if self.election && (self != alone || self.shared.servers == 1) {
            Err(BoundsError::ElectionBounds)
        } else if self.epochs.is_none() && self.shared.unreduced {
            Err(BoundsError::UnreducedWithoutEpochLimit)
        } else if self.epochs.is_none() && !self.all_vote() {
            Err(BoundsError::NonVoterWithoutEpochLimit)
        } else {
            Ok(self)
        }
    }

    /// Returns the bounds of the underlying bounded model. Its budgets are restored after each
    /// step, so the obsolete-message rule always assumes that more faults can follow.
    pub(super) fn uncounted(&self) -> budgets::Bounds {
        const ANY: u8 = Budget::UNCOUNTED;
        let mut bounds = self.shared;
        (bounds.writes, bounds.timeouts, bounds.crashes) = (ANY, ANY, ANY);
        bounds.snapshots *= ANY;
        bounds.disk_errors *= ANY;
        bounds.wipes *= ANY;
        bounds.reconfigure = bounds.reconfigure.map(|new| new.by_write(RECONFIG_WRITE));
        bounds
    }

    /// Formats the bounds as command-line flags.
    pub fn flags(&self) -> String {
        let servers = self.shared.servers;
        let max_in_flight = self.max_in_flight;
        let mut flags = format!("--servers {servers} --max-in-flight {max_in_flight}");
        if let Some(epochs) = self.epochs {
            flags += &format!(" --epochs {epochs}");
        }
        if self.overlap {
            flags += " --overlap";
        }
        if self.election {
            flags += " --election";
        }
        flags + &self.shared.more_flags()
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shared = self.shared;
        write!(f, "{} servers", shared.servers)?;
        if shared.observers > 0 {
            write!(f, ", observers {}", shared.observers)?;
        }
        if shared.weights != Weights::EQUAL {
            write!(f, ", weights {}", shared.weights)?;
        }
        if let Some(members) = shared.reconfigure {
            write!(f, " or {}", members.ids())?;
        }
        write!(f, "; in flight: {}", self.max_in_flight)?;
        if let Some(epochs) = self.epochs {
            write!(f, ", epochs {epochs}")?;
        }
        let features = [
            (" election", self.election),
            (" overlap", self.overlap),
            (" snapshots", shared.snapshots > 0),
            (" disk errors", shared.disk_errors > 0),
            (" wipes", shared.wipes > 0),
            (" pending", shared.pending_saves),
            (" unreduced", shared.unreduced),
        ];
        let mut had = features.into_iter().filter(|(_, has)| *has);
        had.try_for_each(|(name, _)| f.write_str(name))
    }
}
