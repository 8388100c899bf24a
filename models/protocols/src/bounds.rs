//! The bounds of a search: the number of servers in each role, and a budget for each kind of event.

use clap::Args;
use stateright::actor::Id;
use std::fmt;

/// The command-line options that apply only to the protocols in this module.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Options for the other protocols (see check list)")]
#[group(id = "Others")]
pub struct Options {
    /// Number of proposers, 1 to 4 [default: 2]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=4))]
    pub proposers: Option<u8>,
    /// Number of acceptors, 1 to 5 [default: 3, for protocols with several]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=5))]
    pub acceptors: Option<u8>,
    /// Number of times that one server is partitioned from all others
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub partitions: u8,
    /// Assume a synchronous network: no timer fires while a message is in flight
    #[arg(long)]
    pub timely: bool,
    /// Search only for the counterexample of this known weakness
    #[arg(long, value_name = "NAME")]
    pub claim: Option<String>,
}

impl Options {
    /// Returns whether none of these options sets a bound.
    pub fn sets_no_bounds(&self) -> bool {
        self.proposers.or(self.acceptors).is_none() && self.partitions == 0 && !self.timely
    }
}

/// The bounds of a search. Each budget is a total for the whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The number of servers, or 0 for a protocol with proposers and acceptors.
    pub servers: u8,
    /// The number of proposers, or 0 for a protocol with servers.
    pub proposers: u8,
    /// The number of acceptors, or 0 for a protocol with servers.
    pub acceptors: u8,
    /// The number of client requests.
    pub writes: u8,
    /// The number of times that a timer may fire.
    pub timeouts: u8,
    /// The number of crashes. A crashed server may restart.
    pub crashes: u8,
    /// The number of times that one server may be partitioned from the others.
    pub partitions: u8,
    /// Whether the network is synchronous, so that no timer fires while a message is in flight.
    pub timely: bool,
}

impl Bounds {
    /// Returns bounds with the given number of servers, one write and no faults.
    pub const fn servers(servers: u8) -> Self {
        Self {
            servers,
            proposers: 0,
            acceptors: 0,
            writes: 1,
            timeouts: 0,
            crashes: 0,
            partitions: 0,
            timely: false,
        }
    }

    /// Returns bounds with proposers that each have one value, acceptors, and no faults.
    pub const fn roles(proposers: u8, acceptors: u8) -> Self {
        Self {
            proposers,
            acceptors,
            writes: proposers,
            ..Self::servers(0)
        }
    }

    /// Sets the number of client requests.
    pub const fn writes(self, writes: u8) -> Self {
        Self { writes, ..self }
    }

    /// Sets the number of timeouts.
    pub const fn timeouts(self, timeouts: u8) -> Self {
        Self { timeouts, ..self }
    }

    /// Sets the number of crashes.
    pub const fn crashes(self, crashes: u8) -> Self {
        Self { crashes, ..self }
    }

    /// Sets the number of partitions.
    pub const fn partitions(self, partitions: u8) -> Self {
        Self { partitions, ..self }
    }

    /// Makes the network synchronous.
    pub const fn timely(self) -> Self {
        Self {
            timely: true,
            ..self
        }
    }

    /// Names the command-line options that set the size of this protocol, for an error message.
    pub fn size_options(&self) -> &'static str {
        match (self.servers, self.acceptors) {
            (0, 1) => "--proposers, and one acceptor",
            (0, _) => "--proposers and --acceptors",
            _ => "--servers and --writes",
        }
    }

    /// Returns the total number of servers in all roles.
    pub fn size(&self) -> usize {
        usize::from(self.servers + self.proposers + self.acceptors)
    }

    /// Returns the ids of all servers. Proposers come before acceptors.
    pub fn ids(&self) -> Vec<Id> {
        (0..self.size()).map(Id::from).collect()
    }

    /// Returns all bounds that result from decrementing one budget.
    pub fn smaller(&self) -> Vec<Self> {
        let less = |value: u8, with: fn(Self, u8) -> Self| Some(with(*self, value.checked_sub(1)?));
        // Each proposer has exactly one value, so its writes cannot be reduced.
        let commands = u8::from(self.servers > 0);
        let all = [
            less(self.writes * commands, Self::writes),
            less(self.timeouts, Self::timeouts),
            less(self.crashes, Self::crashes),
            less(self.partitions, Self::partitions),
        ];
        all.into_iter().flatten().collect()
    }

    /// Iterates over the names and values of the bounds that are not 0.
    fn named(&self) -> impl Iterator<Item = (&'static str, u8)> {
        let all = [
            ("servers", self.servers),
            ("proposers", self.proposers),
            ("acceptors", self.acceptors),
            // With proposers, the number of writes is implied.
            ("writes", self.writes * u8::from(self.servers > 0)),
            ("timeouts", self.timeouts),
            ("crashes", self.crashes),
            ("partitions", self.partitions),
        ];
        all.into_iter().filter(|(_, value)| *value > 0)
    }

    /// Formats the bounds as command-line options.
    pub fn flags(&self) -> String {
        let flag = |(name, value)| format!("--{name} {value}");
        let mut flags: Vec<_> = self.named().map(flag).collect();
        // These two options have a default other than 0.
        for (name, value) in [("writes", self.writes), ("timeouts", self.timeouts)] {
            if value == 0 {
                flags.push(format!("--{name} 0"));
            }
        }
        flags.extend(self.timely.then(|| "--timely".to_owned()));
        flags.join(" ")
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = |(name, value)| format!("{name} {value}");
        let mut words: Vec<_> = self.named().map(word).collect();
        words.extend(self.timely.then(|| "timely".to_owned()));
        write!(f, "{}", words.join(", "))
    }
}
