//! Registers the model with the checker, once for each replication layer.

use crate::service::bounds::{Bounds, FAULTS, Fault};
use crate::service::scenario::{Layer, Scenario};
use crate::service::{Model, Mutant, convergence, invariants, mutants, oracle, replica};
use clap::Args;
use keepright_engine::explore::Error;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::registry::{Case, Definition, Description, Entry};

/// Returns the entries of the models `service` and `replica` in the registry.
pub fn entries() -> [Entry; 2] {
    [Layer::Oracle, Layer::Zab].map(Entry::of)
}

/// The command-line options for bounds that only these models have.
#[derive(Args)]
#[group(id = "service")]
#[command(next_help_heading = "Service and replica models")]
pub struct Options {
    /// Scenario to explore (see `check-server list`). Each budget is 0 unless you set it
    #[arg(long, value_name = "NAME")]
    pub scenario: Option<String>,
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
    /// Maximum number of times that a replica's retransmission timers fire
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub resends: u8,
    /// Maximum number of session ticks of replicas
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub ticks: u8,
}

impl Layer {
    /// Returns the name of the model on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Oracle => "service",
            Self::Zab => "replica",
        }
    }

    /// Returns the scenarios that run on this layer.
    pub fn scenarios(self) -> &'static [Scenario] {
        match self {
            Self::Oracle => oracle::catalogue::ALL,
            Self::Zab => replica::catalogue::ALL,
        }
    }

    fn has(self, fault: Fault) -> bool {
        match fault {
            Fault::Crash | Fault::Reconnect => true,
            Fault::Election | Fault::Expiration | Fault::Snapshot | Fault::Sweep => {
                self == Self::Oracle
            }
            Fault::Partition | Fault::Timeout | Fault::Retransmit | Fault::Tick => {
                self == Self::Zab
            }
        }
    }
}

impl Definition for Layer {
    type Bounds = Bounds;
    type Mutant = Mutant;
    type Options = Options;

    fn description(&self) -> Description {
        let shared = Description {
            name: self.name(),
            invariants: invariants::of(*self).map(|it| it.ids()).collect(),
            scenarios: self
                .scenarios()
                .iter()
                .map(|it| (it.name, it.about))
                .collect(),
            ..Description::default()
        };
        match self {
            Self::Oracle => Description {
                subject: Some("sessions, znodes and watches"),
                about: "client sessions, watches and requests, with an oracle in place of Zab",
                shared_options: &["servers", "crashes", "snapshots", "unreduced"],
                ..shared
            },
            // A scenario on Zab names particular servers, so it also determines their number.
            Self::Zab => Description {
                subject: Some("whole servers with clients and elections"),
                about: "whole servers: the service on Zab, with real elections and clients",
                shared_options: &["crashes", "partitions", "timeouts"],
                ..shared
            },
        }
    }

    fn recorded(&self) -> Vec<Bounds> {
        match self {
            Self::Oracle => oracle::catalogue::RECORDED.to_vec(),
            Self::Zab => replica::catalogue::RECORDED.to_vec(),
        }
    }

    fn mutants(&self) -> Vec<Case<Mutant, Bounds>> {
        let all = mutants::ALL.iter().copied();
        all.filter(|case| case.bounds.scenario.layer == *self)
            .collect()
    }

    fn bounds(&self, options: Options, flags: &Flags) -> Result<Bounds, Error> {
        let all = self.scenarios();
        let name = options.scenario.as_deref().unwrap_or(match self {
            Self::Oracle => "moves",
            Self::Zab => "failover",
        });
        let scenario = all
            .iter()
            .find(|it| it.name == name)
            .ok_or_else(|| Error::unknown("scenario", name, all.iter().map(|it| it.name)))?;
        let given = |option: &str| {
            flags
                .given()
                .any(|it| it == option)
                .then(|| flags.value::<u8>(option))
        };
        let mut bounds = Bounds {
            servers: given("servers").unwrap_or(scenario.servers),
            operations: options.operations,
            unreduced: flags.value("unreduced"),
            ..Bounds::new(scenario)
        };
        for (fault, option) in FAULTS {
            match given(option) {
                Some(count) if self.has(fault) => bounds = bounds.with(fault, count),
                Some(_) => {
                    let problem = format!("--{option} does not apply to the model {}", self.name());
                    return Err(Error::Usage(problem));
                }
                None => {}
            }
        }
        Ok(bounds)
    }

    fn smaller(&self, bounds: Bounds) -> Vec<Bounds> {
        bounds.smaller()
    }

    fn unmodified(&self, bounds: Bounds) -> Box<dyn Exploration> {
        Model::unmodified(bounds).into()
    }

    fn build(
        &self,
        bounds: Bounds,
        case: Option<Case<Mutant, Bounds>>,
        ids: &[&'static str],
    ) -> Box<dyn Exploration> {
        let mutant = case.map_or(Mutant::Unmodified, |case| case.mutant);
        Model::new(bounds, mutant, ids).into()
    }

    fn converging(&self, bounds: Bounds) -> Option<Box<dyn Exploration>> {
        (*self == Self::Oracle).then(|| self.build(bounds, None, &convergence::IDS))
    }
}
