//! The bounds of a search: a scenario, and a budget for each kind of fault.

use crate::service::scenario::Scenario;
use std::fmt::{self, Write as _};
use std::ops::Index;

/// A kind of event that has a budget.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The oracle replaces a running leader, or a follower loses its leader.
    Election,
    /// A server crashes. It can always restart.
    Crash,
    /// A server is isolated from all others. The partition can always heal.
    Partition,
    /// A replica times out a peer, or its attempt to establish an epoch.
    Timeout,
    /// A client opens another connection.
    Reconnect,
    /// A session is silent for its whole timeout.
    Expiration,
    /// The oracle sends a snapshot to a follower.
    Snapshot,
    /// The clock advances, and the leader sweeps for unused znodes.
    Sweep,
    /// A replica's retransmission timer for forwarded writes fires, or a timer of flow control.
    Retransmit,
    /// The session timer of one replica fires.
    Tick,
}

/// Each kind of fault with its command-line option.
pub const FAULTS: [(Fault, &str); 10] = [
    (Fault::Election, "elections"),
    (Fault::Crash, "crashes"),
    (Fault::Partition, "partitions"),
    (Fault::Timeout, "timeouts"),
    (Fault::Reconnect, "reconnects"),
    (Fault::Expiration, "expirations"),
    (Fault::Snapshot, "snapshots"),
    (Fault::Sweep, "sweeps"),
    (Fault::Retransmit, "resends"),
    (Fault::Tick, "ticks"),
];

/// The number of times that each kind of fault can still occur.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Budget([u8; FAULTS.len()]);

impl Budget {
    pub(crate) fn allows(self, fault: Fault) -> bool {
        self[fault] > 0
    }

    pub(crate) fn spend(&mut self, fault: Fault) {
        self.0[fault as usize] -= 1;
    }

    pub(crate) const fn with(mut self, fault: Fault, count: u8) -> Self {
        self.0[fault as usize] = count;
        self
    }

    /// Returns the faults that can occur, with their options.
    fn allowed(self) -> impl Iterator<Item = (Fault, &'static str)> {
        FAULTS
            .into_iter()
            .filter(move |(fault, _)| self.allows(*fault))
    }
}

impl Index<Fault> for Budget {
    type Output = u8;

    fn index(&self, fault: Fault) -> &u8 {
        &self.0[fault as usize]
    }
}

impl fmt::Display for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = self
            .allowed()
            .map(|(fault, name)| format!("{name} {}", self[fault]));
        match Vec::from_iter(all).as_slice() {
            [] => f.write_str("no faults"),
            all => f.write_str(&all.join(", ")),
        }
    }
}

/// The bounds of one search.
#[derive(Clone, Copy)]
pub struct Bounds {
    /// The replication layer, the network and the clients.
    pub scenario: &'static Scenario,
    /// The number of servers.
    pub servers: u8,
    /// The maximum number of operations that each client performs.
    pub operations: u8,
    /// The faults of the whole run.
    pub budget: Budget,
    /// Whether the state-space reductions are disabled.
    pub unreduced: bool,
}

impl Bounds {
    /// Returns bounds with the whole scenario and no faults.
    pub const fn new(scenario: &'static Scenario) -> Self {
        Self {
            scenario,
            servers: scenario.servers,
            operations: u8::MAX,
            budget: Budget([0; FAULTS.len()]),
            unreduced: false,
        }
    }

    /// Returns bounds for the scenario of `all` that is called `name`, with exactly these faults.
    pub(crate) const fn of(all: &'static [Scenario], name: &str, mut faults: &[Fault]) -> Self {
        let mut index = 0;
        while !all[index].name.eq_ignore_ascii_case(name) {
            index += 1;
        }
        let mut bounds = Self::new(&all[index]);
        while let [fault, rest @ ..] = faults {
            bounds.budget.0[*fault as usize] += 1;
            faults = rest;
        }
        bounds
    }

    /// Returns these bounds with the given number of servers.
    pub const fn on(self, servers: u8) -> Self {
        Self { servers, ..self }
    }

    /// Returns these bounds with at most `operations` operations for each client.
    pub const fn sending(self, operations: u8) -> Self {
        Self { operations, ..self }
    }

    /// Returns these bounds with `count` faults of one kind.
    pub const fn with(mut self, fault: Fault, count: u8) -> Self {
        self.budget = self.budget.with(fault, count);
        self
    }

    /// Returns all bounds in which exactly one budget is one lower.
    pub(crate) fn smaller(self) -> Vec<Self> {
        let faults = self.budget.allowed();
        faults
            .map(|(fault, _)| self.with(fault, self.budget[fault] - 1))
            .collect()
    }

    /// Formats the bounds as command-line options.
    pub fn flags(&self) -> String {
        let mut flags = format!("--scenario {}", self.scenario.name);
        if self.servers != self.scenario.servers {
            let _ = write!(flags, " --servers {}", self.servers);
        }
        if self.operations != u8::MAX {
            let _ = write!(flags, " --operations {}", self.operations);
        }
        for (fault, name) in self.budget.allowed() {
            let _ = write!(flags, " --{name} {}", self.budget[fault]);
        }
        if self.unreduced {
            flags.push_str(" --unreduced");
        }
        flags
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} ({}) {}",
            self.scenario.name, self.servers, self.budget
        )?;
        if self.operations != u8::MAX {
            write!(f, ", operations {}", self.operations)?;
        }
        if self.unreduced {
            write!(f, ", unreduced")?;
        }
        Ok(())
    }
}
