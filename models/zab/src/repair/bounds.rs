//! The bounds of the repair model.

use clap::Args;
use std::fmt::{self, Display, Formatter};

/// The command-line options for bounds that only the repair model has.
#[derive(Args, Clone, Copy)]
#[command(next_help_heading = "Repair model")]
#[group(id = "repair")]
pub struct Options {
    /// Maximum number of times that a server restarts with unreadable parts of its history
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub corruptions: u8,
    /// Maximum number of responses that arrive late, and any number of times
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub late_responses: u8,
    /// Maximum number of responses without a copy
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub empty_responses: u8,
    /// Give server 1 two of four votes, so that exactly half of the votes can log a write
    #[arg(long)]
    pub even_votes: bool,
}

/// The number of steps of each kind that a run may take. A timeout starts an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Bounds {
    pub writes: u8,
    pub timeouts: u8,
    pub crashes: u8,
    pub corruptions: u8,
    pub snapshots: u8,
    pub late_responses: u8,
    pub empty_responses: u8,
    pub even_votes: bool,
}

impl Bounds {
    pub const fn new(writes: u8, timeouts: u8, crashes: u8, corruptions: u8) -> Self {
        Self {
            writes,
            timeouts,
            crashes,
            corruptions,
            snapshots: 0,
            late_responses: 0,
            empty_responses: 0,
            even_votes: false,
        }
    }

    pub const fn snapshots(self, snapshots: u8) -> Self {
        Self { snapshots, ..self }
    }

    pub const fn late_responses(self, late_responses: u8) -> Self {
        Self {
            late_responses,
            ..self
        }
    }

    pub const fn empty_responses(self, empty_responses: u8) -> Self {
        Self {
            empty_responses,
            ..self
        }
    }

    pub const fn even_votes(mut self) -> Self {
        self.even_votes = true;
        self
    }

    /// Returns the command-line options that select these bounds.
    pub fn flags(mut self) -> String {
        let flags = self
            .budgets()
            .map(|(name, value)| format!("--{name} {value}"));
        flags.join(" ") + if self.even_votes { " --even-votes" } else { "" }
    }

    /// Returns all bounds in which exactly one budget is one lower.
    pub fn smaller(mut self) -> Vec<Self> {
        let indices = 0..self.budgets().len();
        let lower = |index: usize| {
            let mut bounds = self;
            let (_, value) = bounds.budgets().into_iter().nth(index)?;
            *value = value.checked_sub(1)?;
            Some(bounds)
        };
        indices.filter_map(lower).collect()
    }

    fn budgets(&mut self) -> [(&'static str, &mut u8); 7] {
        [
            ("writes", &mut self.writes),
            ("timeouts", &mut self.timeouts),
            ("crashes", &mut self.crashes),
            ("corruptions", &mut self.corruptions),
            ("snapshots", &mut self.snapshots),
            ("late-responses", &mut self.late_responses),
            ("empty-responses", &mut self.empty_responses),
        ]
    }
}

impl Display for Bounds {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "(3,{},{},{})", self.writes, self.timeouts, self.crashes)?;
        if self.even_votes {
            f.write_str(" even")?;
        }
        let others = [
            ("corruptions", self.corruptions),
            ("snapshots", self.snapshots),
            ("late", self.late_responses),
            ("empty", self.empty_responses),
        ];
        let mut used = others.into_iter().filter(|(_, value)| *value > 0);
        used.try_for_each(|(name, value)| write!(f, " {name} {value}"))
    }
}
