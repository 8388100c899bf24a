//! The bounds of the lease model, and its registration with the checker.

use super::invariants;
use super::model::{Model, NAME};
use super::node::{Bug, Code};
use clap::{Args, ValueEnum, value_parser};
use keepright_engine::explore::Error;
use keepright_engine::explore::erased::AnyModel;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::registry::{Case, Definition, Description, Entry};
use std::fmt::{self, Display, Formatter};

/// Returns the entry of the model `lease` in the registry.
pub fn entry() -> Entry {
    Entry::of(LeaseModel)
}

/// The command-line options for bounds that only the lease model has.
#[derive(Args)]
#[group(id = "lease")]
#[command(next_help_heading = "Lease model")]
struct Options {
    /// Session timeout in milliseconds. A session tick lasts 1000
    #[arg(long, value_name = "MS", default_value_t = 4000,
          value_parser = value_parser!(u16).range(4000..=40_000))]
    session_ms: u16,
    /// Number of session ticks after which a run ends
    #[arg(long, value_name = "N", default_value_t = 8)]
    last_tick: u8,
    /// Faults of a run, separated by commas. Each can occur as often as it is listed
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    faults: Vec<Fault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, ValueEnum)]
pub enum Fault {
    /// The messages between a minority and the other servers are lost
    Partition,
    /// The messages to one server wait
    Delay,
    /// One server handles no input, but its clock runs
    Pause,
    /// The jobs of one server pause after each item
    Backlog,
    /// The renewal messages of one tick can arrive again at any time
    Duplicate,
    /// One server leaves its role, or a quorum elects a leader
    Timeout,
    /// A server restarts
    Crash,
    /// One server restarts with its other disk, which is empty at first
    Swap,
    /// The client sends no pings
    Silence,
    /// The client resumes its session on any server
    Reconnect,
    /// The same, with a timeout that is one tick longer
    Renegotiate,
    /// Another client sends two writes at once
    Burst,
    /// An operator ends the session
    Revoke,
    /// The session is local until the client acquires its lock
    Upgrade,
}

/// The number of times that each fault can occur.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget([u8; Fault::Upgrade as usize + 1]);

#[derive(Clone, Copy)]
pub struct Bounds {
    pub servers: u8,
    pub session_ms: i64,
    pub last_tick: u8,
    pub budget: Budget,
}

impl Budget {
    pub fn allows(self, fault: Fault) -> bool {
        self.0[fault as usize] > 0
    }

    pub fn without(mut self, fault: Fault) -> Self {
        self.0[fault as usize] -= 1;
        self
    }

    fn list(self) -> Option<String> {
        let all = Fault::value_variants().iter().zip(self.0);
        let names = all.flat_map(|(fault, count)| vec![format!("{fault:?}"); count.into()]);
        (self != Self::default()).then(|| Vec::from_iter(names).join(",").to_lowercase())
    }
}

impl Bounds {
    fn new(servers: u8, session_ms: u16, last_tick: u8, faults: &[Fault]) -> Self {
        let mut budget = Budget::default();
        for fault in faults {
            let count = &mut budget.0[*fault as usize];
            *count = count.saturating_add(1);
        }
        Self {
            servers,
            session_ms: session_ms.into(),
            last_tick,
            budget,
        }
    }

    /// Returns the command-line options that select these bounds.
    pub fn flags(self) -> String {
        let faults = self.budget.list().map(|list| format!(" --faults {list}"));
        format!(
            "--servers {} --session-ms {} --last-tick {}{}",
            self.servers,
            self.session_ms,
            self.last_tick,
            faults.unwrap_or_default()
        )
    }
}

impl Display for Bounds {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let faults = self.budget.list().unwrap_or("no faults".to_owned());
        let faults = faults.replace(',', ", ");
        write!(
            f,
            "({}) {} ms, ticks {}, {faults}",
            self.servers, self.session_ms, self.last_tick
        )
    }
}

struct LeaseModel;

impl Definition for LeaseModel {
    type Bounds = Bounds;
    type Mutant = Bug;
    type Options = Options;

    fn description(&self) -> Description {
        Description {
            name: NAME,
            subject: Some("session leases in real time"),
            about: "whole servers in real time, and a client that holds a lock",
            shared_options: &["servers"],
            invariants: invariants::ALL.iter().map(|it| it.ids).collect(),
            ..Description::default()
        }
    }

    fn recorded(&self) -> Vec<Bounds> {
        use Fault::*;
        vec![
            Bounds::new(3, 4000, 8, &[Partition, Timeout]),
            Bounds::new(3, 4000, 8, &[Partition, Partition]),
            Bounds::new(3, 4500, 8, &[Partition]),
            Bounds::new(3, 30_000, 34, &[Partition]),
            Bounds::new(3, 5000, 5, &[Delay]),
            Bounds::new(3, 10_000, 8, &[Pause, Silence]),
            Bounds::new(5, 4000, 3, &[Partition, Timeout]),
            Bounds::new(5, 6500, 10, &[Partition]),
            Bounds::new(3, 4000, 3, &[Timeout, Upgrade]),
            Bounds::new(3, 4000, 3, &[Partition, Reconnect, Revoke]),
            Bounds::new(3, 4000, 2, &[Partition, Timeout, Swap]),
            Bounds::new(3, 4000, 7, &[Partition, Silence]),
            Bounds::new(2, 4000, 7, &[Delay, Reconnect]),
            Bounds::new(2, 4000, 7, &[Duplicate, Crash, Reconnect]),
            Bounds::new(2, 4000, 4, &[Partition, Backlog, Silence]),
            Bounds::new(2, 4000, 7, &[Backlog, Silence, Burst]),
            Bounds::new(2, 4000, 7, &[Backlog, Renegotiate, Burst]),
            Bounds::new(2, 4000, 7, &[Partition, Delay, Renegotiate]),
        ]
    }

    fn mutants(&self) -> Vec<Case<Bug, Bounds>> {
        vec![Case {
            name: "lease_starts_at_grant",
            mutant: Bug::LeaseStartsAtGrant,
            invariant: "client_warned_before_expiry",
            bounds: Bounds::new(3, 4000, 1, &[Fault::Delay]),
        }]
    }

    fn bounds(&self, options: Options, flags: &Flags) -> Result<Bounds, Error> {
        let servers = flags.value("servers");
        if servers < 2 {
            return Err(Error::Usage(format!(
                "--servers must be at least 2 in the model {NAME}"
            )));
        }
        Ok(Bounds::new(
            servers,
            options.session_ms,
            options.last_tick,
            &options.faults,
        ))
    }

    fn smaller(&self, bounds: Bounds) -> Vec<Bounds> {
        let faults = Fault::value_variants().iter().copied();
        let allowed = faults.filter(|fault| bounds.budget.allows(*fault));
        let budgets = allowed.map(|fault| bounds.budget.without(fault));
        budgets.map(|budget| Bounds { budget, ..bounds }).collect()
    }

    fn build(
        &self,
        bounds: Bounds,
        case: Option<Case<Bug, Bounds>>,
        ids: &[&'static str],
    ) -> Box<dyn Exploration> {
        let invariants = invariants::ALL.iter().filter(|it| ids.contains(&it.ids.id));
        let model = Model {
            code: Code::new(bounds, case.map(|case| case.mutant)),
            mutant: case.map(|case| case.name),
            invariants: invariants.collect(),
        };
        AnyModel::of(model).into()
    }
}
