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
    /// Maximum number of responses from a peer that has the data of another ensemble
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub foreign_responses: u8,
    /// Maximum number of times that one server changes between its first disk and a second one
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub swaps: u8,
    /// Start the second disk as a copy of the next server's disk, and also check ensembles that
    /// have started from copies of one disk or without one server
    #[arg(long)]
    pub copied_disk: bool,
    /// Maximum number of times that a disk completes no more saves until its server restarts
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub hangs: u8,
    /// Maximum number of saves that a hung disk still completes, each in a step of its own
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub late_saves: u8,
    /// Maximum number of responses for which the sender or the recipient has other settings
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub misconfigurations: u8,
    /// Maximum number of times that all servers restart without lineages, as from ZooKeeper's files
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub imports: u8,
    /// Maximum number of epochs that the lineages omit, as after a rollback to ZooKeeper
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub rollbacks: u8,
    /// In each state, also try responses that describe any history
    #[arg(long)]
    pub forged_responses: bool,
    /// Let a DIFF have more than one transaction
    #[arg(long)]
    pub long_diffs: bool,
    /// Start epochs without ids, and number the servers from 0
    #[arg(long, conflicts_with_all = ["swaps", "copied_disk", "foreign_responses"])]
    pub unnamed_epochs: bool,
    /// Add one observer to the servers
    #[arg(long)]
    pub with_observer: bool,
    /// Give server 1 two votes, so that exactly half of the votes can log a write
    #[arg(long)]
    pub even_votes: bool,
}

/// The servers, and the number of steps of each kind that a run may take. A timeout starts an
/// election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Bounds {
    pub servers: u8,
    pub writes: u8,
    pub timeouts: u8,
    pub crashes: u8,
    pub corruptions: u8,
    pub snapshots: u8,
    pub late_responses: u8,
    pub empty_responses: u8,
    pub foreign_responses: u8,
    pub swaps: u8,
    pub copied_disk: bool,
    pub hangs: u8,
    pub late_saves: u8,
    pub misconfigurations: u8,
    pub imports: u8,
    pub rollbacks: u8,
    pub forged_responses: bool,
    pub long_diffs: bool,
    pub unnamed_epochs: bool,
    pub with_observer: bool,
    pub even_votes: bool,
}

impl Bounds {
    pub fn new(writes: u8, timeouts: u8, crashes: u8, corruptions: u8) -> Self {
        Self {
            servers: 3,
            writes,
            timeouts,
            crashes,
            corruptions,
            ..Self::default()
        }
    }

    /// Returns the command-line options that select these bounds.
    pub fn flags(mut self) -> String {
        let mut flags = vec![format!("--servers {}", self.servers)];
        for (index, (name, value)) in self.budgets().into_iter().enumerate() {
            // The later options are 0 by default.
            flags.extend((index < 4 || *value > 0).then(|| format!("--{name} {value}")));
        }
        flags.extend(self.copied_disk.then(|| "--copied-disk".to_owned()));
        flags.extend(self.switches().map(|(option, _)| format!("--{option}")));
        flags.join(" ")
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

    /// Returns the option and the label of each switch that is on.
    fn switches(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let all = [
            self.even_votes.then_some(("even-votes", "even")),
            self.with_observer.then_some(("with-observer", "observer")),
            self.forged_responses
                .then_some(("forged-responses", "forged")),
            self.long_diffs.then_some(("long-diffs", "long")),
            self.unnamed_epochs.then_some(("unnamed-epochs", "unnamed")),
        ];
        all.into_iter().flatten()
    }

    fn budgets(&mut self) -> [(&'static str, &mut u8); 14] {
        [
            ("writes", &mut self.writes),
            ("timeouts", &mut self.timeouts),
            ("crashes", &mut self.crashes),
            ("corruptions", &mut self.corruptions),
            ("snapshots", &mut self.snapshots),
            ("late-responses", &mut self.late_responses),
            ("empty-responses", &mut self.empty_responses),
            ("foreign-responses", &mut self.foreign_responses),
            ("swaps", &mut self.swaps),
            ("hangs", &mut self.hangs),
            ("late-saves", &mut self.late_saves),
            ("misconfigurations", &mut self.misconfigurations),
            ("imports", &mut self.imports),
            ("rollbacks", &mut self.rollbacks),
        ]
    }
}

impl Display for Bounds {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "({},{},{},{})",
            self.servers, self.writes, self.timeouts, self.crashes
        )?;
        for (_, label) in self.switches() {
            write!(f, " {label}")?;
        }
        let mut bounds = *self;
        let others = bounds.budgets().into_iter().skip(3);
        for (name, value) in others.filter(|(_, value)| **value > 0) {
            write!(f, " {} {value}", name.trim_end_matches("-responses"))?;
        }
        f.write_str(if self.copied_disk { " copied" } else { "" })
    }
}
