//! The bounds of a search, and the options that select them.

use clap::Args;
use std::fmt::{self, Display, Formatter};

#[derive(Clone, Copy)]
pub struct Bounds {
    pub servers: u8,
    pub options: Options,
}

#[derive(Args, Clone, Copy, Default)]
#[group(id = "election_ends")]
#[command(next_help_heading = "Election model")]
pub struct Options {
    /// Reconfigurations to any voters, which any servers can have missed
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub membership_changes: u8,
    /// Writes that any servers can have missed
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=8))]
    pub lag: u8,
    /// Disks that are slow, stalled or wiped
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub faulty_disks: u8,
    /// Let the configuration files of some servers have one more voter
    #[arg(long, conflicts_with = "membership_changes")]
    pub edited_files: bool,
    /// Also start from states in which servers have named arbitrary successors
    #[arg(long)]
    pub any_successor: bool,
}

impl Bounds {
    pub fn new(membership_changes: u8, lag: u8, faulty_disks: u8) -> Self {
        let options = Options {
            membership_changes,
            lag,
            faulty_disks,
            ..Options::default()
        };
        Self {
            servers: 3,
            options,
        }
    }

    pub fn with_edited_files(mut self) -> Self {
        self.options.edited_files = true;
        self
    }

    pub fn with_any_successor(mut self) -> Self {
        self.options.any_successor = true;
        self
    }

    /// Returns the command-line options that select these bounds.
    pub fn flags(self) -> String {
        format!("--servers {}", self.servers) + &self.other_flags()
    }

    fn other_flags(self) -> String {
        let options = self.options;
        let counts = [
            ("membership-changes", options.membership_changes),
            ("lag", options.lag),
            ("faulty-disks", options.faulty_disks),
        ];
        let counts = counts.into_iter().filter(|(_, count)| *count > 0);
        let mut text = String::from_iter(counts.map(|(name, count)| format!(" --{name} {count}")));
        text.extend(options.edited_files.then_some(" --edited-files"));
        text.extend(options.any_successor.then_some(" --any-successor"));
        text
    }
}

impl Display for Bounds {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let words = self.other_flags().replace("--", "").replace('-', " ");
        write!(f, "({}){words}", self.servers)
    }
}
