//! Registers the service model with the checker.

use super::bounds::{Bounds, Options};
use super::hooks::Mutant;
use super::{Model, invariants, mutants, script};
use explore::Error;
use explore::checked::ids;
use explore::exploration::Exploration;
use explore::flags::Flags;
use explore::registry::{Case, Definition, Description, Entry};

/// Returns the model's entry in the registry.
pub fn entry() -> Entry {
    Entry::of(ServiceModel)
}

struct ServiceModel;

impl Definition for ServiceModel {
    type Bounds = Bounds;
    type Mutant = Mutant;
    type Options = Options;

    fn description(&self) -> Description {
        Description {
            name: super::NAME,
            subject: Some("sessions, znodes and watches"),
            about: "client sessions, watches and requests, with an oracle in place of Zab",
            shared_options: &["servers", "crashes", "snapshots", "unreduced"],
            invariants: invariants::ALL
                .iter()
                .map(|it| ids(it.id, it.witness_id))
                .collect(),
            scenario_option: "scenario",
            scenarios: script::ALL.iter().map(|it| (it.name, it.about)).collect(),
            ..Description::default()
        }
    }

    fn recorded(&self) -> Vec<Bounds> {
        super::BOUNDS.to_vec()
    }

    fn mutants(&self) -> Vec<Case<Mutant, Bounds>> {
        mutants::ALL.to_vec()
    }

    fn bounds(&self, options: Options, flags: &Flags) -> Result<Bounds, Error> {
        let known = script::ALL.iter().map(|scenario| scenario.name);
        let scenario = script::find(&options.scenario)
            .ok_or_else(|| Error::unknown("scenario", &options.scenario, known))?;
        Ok(Bounds {
            servers: flags.value("servers"),
            crashes: flags.value("crashes"),
            snapshots: flags.value("snapshots"),
            unreduced: flags.value("unreduced"),
            operations: options.operations,
            elections: options.elections,
            reconnects: options.reconnects,
            expirations: options.expirations,
            sweeps: options.sweeps,
            scenario,
        })
    }

    fn smaller(&self, bounds: Bounds) -> Vec<Bounds> {
        bounds.smaller().collect()
    }

    fn unmodified(&self, bounds: Bounds) -> Box<dyn Exploration> {
        super::unmodified(bounds).into()
    }

    fn build(
        &self,
        bounds: Bounds,
        case: Option<Case<Mutant, Bounds>>,
        ids: &[&'static str],
    ) -> Box<dyn Exploration> {
        let mutant = case.map_or(Mutant::Unmodified, |case| case.mutant);
        Model::new(bounds, mutant, ids, case.is_none()).into()
    }

    fn converging(&self, bounds: Bounds) -> Option<Box<dyn Exploration>> {
        Some(super::converging(bounds).into())
    }
}
