//! Registers the models of Zab with the checker.

use crate::bounded::bounds::{Bounds, BoundsError};
use crate::bounded::catalogue::{self, Spec};
use crate::bounded::model::Environment;
use crate::election_ends::ElectionModel;
use crate::lifecycle::LifecycleModel;
use crate::liveness::recovery_time;
use crate::repair::RepairModel;
use crate::{bugs, mutants};
use keepright_engine::explore::Error;
use keepright_engine::explore::checked::{InvariantIds, ids};
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::registry::{Case, Definition, Description, Entry};
use keepright_properties::{Mutant, Writes};

/// Returns the entries of all models of Zab.
pub fn entries() -> Vec<Entry> {
    let bounded = catalogue::ALL.iter().map(|it| Entry::of(BoundedModel(it)));
    bounded
        .chain([
            Entry::of(LifecycleModel),
            Entry::of(ElectionModel),
            Entry::of(RepairModel),
        ])
        .collect()
}

struct BoundedModel(&'static Spec);

impl BoundedModel {
    fn own(&self, all: &[bugs::case::Case]) -> Vec<Case<Mutant, Bounds>> {
        let own = all.iter().filter(|case| case.model == self.0.setting.name);
        own.map(|case| Case {
            name: case.name,
            mutant: case.mutant,
            invariant: case.invariant,
            bounds: case.bounds,
        })
        .collect()
    }
}

impl Definition for BoundedModel {
    type Bounds = Bounds;
    type Mutant = Mutant;
    type Options = Bounds;

    fn description(&self) -> Description {
        Description {
            name: self.0.setting.name,
            subject: Some(self.0.subject),
            about: self.0.about,
            invariants: with_witnesses(&self.0.invariants()),
            other_properties: recovery_time::IDS.to_vec(),
            ..Description::default()
        }
    }

    fn recorded(&self) -> Vec<Bounds> {
        self.0.bounds.to_vec()
    }

    fn mutants(&self) -> Vec<Case<Mutant, Bounds>> {
        self.own(mutants::ALL)
    }

    fn other_mutants(&self) -> Vec<Case<Mutant, Bounds>> {
        self.own(bugs::REPRODUCED)
    }

    fn bounds(&self, options: Bounds, _: &Flags) -> Result<Bounds, Error> {
        Ok(options)
    }

    fn check(&self, bounds: Bounds) -> Result<(), Error> {
        self.0.validate(bounds)?;
        Ok(())
    }

    fn smaller(&self, bounds: Bounds) -> Vec<Bounds> {
        bounds.smaller()
    }

    fn unmodified(&self, bounds: Bounds) -> Box<dyn Exploration> {
        self.0.unmodified(bounds).into()
    }

    fn build(
        &self,
        bounds: Bounds,
        case: Option<Case<Mutant, Bounds>>,
        ids: &[&'static str],
    ) -> Box<dyn Exploration> {
        let mutant = case.map_or(Mutant::Unmodified, |case| case.mutant);
        let mut model =
            recovery_time::environment(self.0.setting, bounds, mutant, ids, case.is_none());
        model.mutant = case.map(|case| case.name);
        model.into()
    }
}

fn with_witnesses(invariants: &[&str]) -> Vec<InvariantIds> {
    let all = Writes::invariants(invariants);
    all.iter().map(|it| ids(it.id, it.witness_id)).collect()
}

impl From<BoundsError> for Error {
    fn from(error: BoundsError) -> Self {
        Self::Usage(error.to_string())
    }
}

// This conversion instantiates the generic search. That must happen here and not in the `check`
// program, whose crate is built without optimization.
impl From<Environment> for Box<dyn Exploration> {
    #[inline(never)]
    fn from(model: Environment) -> Self {
        Box::new(model)
    }
}
