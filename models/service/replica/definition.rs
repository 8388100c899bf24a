//! Registers the replica model with the checker.

use super::mutants::{self, Mutant};
use super::scenario::{Bounds, Options};
use super::{Model, catalogue, invariants};
use explore::Error;
use explore::checked::ids;
use explore::exploration::Exploration;
use explore::flags::Flags;
use explore::registry::{Case, Definition, Description, Entry};

/// Returns the model's entry in the registry.
pub fn entry() -> Entry {
    Entry::of(ReplicaModel)
}

struct ReplicaModel;

impl Definition for ReplicaModel {
    type Bounds = Bounds;
    type Mutant = Mutant;
    type Options = Options;

    fn description(&self) -> Description {
        Description {
            name: super::NAME,
            subject: Some("whole servers with clients and elections"),
            about: "whole servers: the service on Zab, with real elections and clients",
            invariants: invariants::ALL
                .iter()
                .map(|it| ids(it.id, it.witness_id))
                .collect(),
            scenario_option: "case",
            scenarios: catalogue::ALL
                .iter()
                .map(|it| (it.name, it.about))
                .collect(),
            ..Description::default()
        }
    }

    fn recorded(&self) -> Vec<Bounds> {
        catalogue::recorded()
    }

    fn mutants(&self) -> Vec<Case<Mutant, Bounds>> {
        mutants::ALL.to_vec()
    }

    fn bounds(&self, options: Options, _: &Flags) -> Result<Bounds, Error> {
        let known = catalogue::ALL.iter().map(|scenario| scenario.name);
        let scenario = catalogue::find(&options.case)
            .ok_or_else(|| Error::unknown("case", &options.case, known))?;
        Ok(Bounds::of(scenario, &options.budget))
    }

    fn smaller(&self, bounds: Bounds) -> Vec<Bounds> {
        bounds.smaller().collect()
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
        Model::new(bounds, case.map(|case| case.mutant), ids).into()
    }
}
