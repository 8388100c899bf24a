//! The bounds of the service model: a scenario, and a budget for each kind of event.

use super::script::{self, Scenario};
use clap::Args;
use std::fmt;

/// The command-line options for bounds that only the service model has.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Service model")]
pub struct Options {
    /// Client scenario to explore (see `check list`)
    #[arg(long, value_name = "NAME", default_value = "moves")]
    pub scenario: String,
    /// Maximum number of operations that each client performs
    #[arg(long, value_name = "N", default_value_t = u8::MAX, hide_default_value = true)]
    pub operations: u8,
    /// Maximum number of times that a running leader is replaced or a follower loses its leader
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub elections: u8,
    /// Maximum number of client reconnects
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub reconnects: u8,
    /// Maximum number of session expirations
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub expirations: u8,
    /// Maximum number of sweeps for unused container and TTL znodes
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub sweeps: u8,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            scenario: "moves".to_owned(),
            operations: u8::MAX,
            elections: 0,
            reconnects: 0,
            expirations: 0,
            sweeps: 0,
        }
    }
}

/// A kind of event that has a budget.
#[derive(Clone, Copy)]
pub(super) enum Fault {
    Election,
    Crash,
    Reconnect,
    Expiration,
    Snapshot,
    Sweep,
}

/// The bounds of the service model. Each budget is a total for the whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The clients and their scripts.
    pub scenario: &'static Scenario,
    /// The number of servers.
    pub servers: u8,
    /// The maximum number of operations that each client performs.
    pub operations: u8,
    /// The number of times that a running leader may be replaced or a follower may lose its leader.
    pub elections: u8,
    /// The number of server crashes. A crashed server may always restart.
    pub crashes: u8,
    /// The number of client reconnects.
    pub reconnects: u8,
    /// The number of session expirations.
    pub expirations: u8,
    /// The number of snapshots that followers may install.
    pub snapshots: u8,
    /// The number of times that the clock advances and the leader sweeps for unused znodes.
    pub sweeps: u8,
    /// Whether the state-space reductions are disabled.
    pub unreduced: bool,
}

impl Bounds {
    /// Returns bounds with three servers, the whole scenario and no faults.
    pub const fn new(scenario: &'static Scenario) -> Self {
        Self {
            scenario,
            servers: 3,
            operations: u8::MAX,
            elections: 0,
            crashes: 0,
            reconnects: 0,
            expirations: 0,
            snapshots: 0,
            sweeps: 0,
            unreduced: false,
        }
    }

    /// Returns bounds for the scenario called `scenario` that allow exactly the listed faults.
    pub(super) const fn of(scenario: &str, mut faults: &[Fault]) -> Self {
        let mut bounds = Self::new(script::named(scenario));
        while let [fault, rest @ ..] = faults {
            *bounds.budget_mut(*fault) += 1;
            faults = rest;
        }
        bounds
    }

    /// Returns these bounds with the given number of servers.
    pub(super) const fn on(self, servers: u8) -> Self {
        Self { servers, ..self }
    }

    /// Returns these bounds with at most `operations` operations for each client.
    pub(super) const fn sending(self, operations: u8) -> Self {
        Self { operations, ..self }
    }

    const fn budget_mut(&mut self, fault: Fault) -> &mut u8 {
        match fault {
            Fault::Election => &mut self.elections,
            Fault::Crash => &mut self.crashes,
            Fault::Reconnect => &mut self.reconnects,
            Fault::Expiration => &mut self.expirations,
            Fault::Snapshot => &mut self.snapshots,
            Fault::Sweep => &mut self.sweeps,
        }
    }

    /// Returns these bounds with the given budgets.
    pub const fn with(self, elections: u8, crashes: u8, reconnects: u8, expirations: u8) -> Self {
        Self {
            elections,
            crashes,
            reconnects,
            expirations,
            ..self
        }
    }

    /// Returns the number of clients.
    pub fn clients(&self) -> usize {
        self.scenario.clients.len()
    }

    /// Returns all bounds in which exactly one budget is one lower.
    pub(super) fn smaller(self) -> impl Iterator<Item = Self> {
        use Fault::{Crash, Election, Expiration, Reconnect, Snapshot, Sweep};
        let all = [Election, Crash, Reconnect, Expiration, Snapshot, Sweep];
        all.into_iter().filter_map(move |fault| {
            let mut smaller = self;
            let budget = smaller.budget_mut(fault);
            *budget = budget.checked_sub(1)?;
            Some(smaller)
        })
    }

    /// Formats the bounds as command-line options.
    pub fn flags(&self) -> String {
        let mut flags = format!("--scenario {}", self.scenario.name);
        let budgets = [
            ("--servers", self.servers, 3),
            ("--operations", self.operations, u8::MAX),
            ("--elections", self.elections, 0),
            ("--crashes", self.crashes, 0),
            ("--reconnects", self.reconnects, 0),
            ("--expirations", self.expirations, 0),
            ("--snapshots", self.snapshots, 0),
            ("--sweeps", self.sweeps, 0),
        ];
        for (flag, value, usual) in budgets {
            if value != usual {
                flags.push_str(&format!(" {flag} {value}"));
            }
        }
        if self.unreduced {
            flags.push_str(" --unreduced");
        }
        flags
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.scenario.name;
        let servers = self.servers;
        let elections = self.elections;
        let crashes = self.crashes;
        let reconnects = self.reconnects;
        let expirations = self.expirations;
        write!(
            f,
            "{name} ({servers},{elections},{crashes},{reconnects},{expirations})"
        )?;
        if self.operations != u8::MAX {
            write!(f, " operations {}", self.operations)?;
        }
        if self.snapshots > 0 {
            write!(f, " snapshots {}", self.snapshots)?;
        }
        if self.sweeps > 0 {
            write!(f, " sweeps {}", self.sweeps)?;
        }
        if self.unreduced {
            write!(f, " unreduced")?;
        }
        Ok(())
    }
}
