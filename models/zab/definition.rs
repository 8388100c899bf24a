//! Registers the models of Zab with the checker.

use crate::bounded::bounds::{Bounds, BoundsError};
use crate::bounded::catalogue::{self, Spec};
use crate::bounded::model::Environment;
use crate::liveness::convergence;
use crate::repair::RepairModel;
use crate::unbounded::{self, Unbounded};
use crate::{bugs, mutants};
use explore::Error;
use explore::checked::{InvariantIds, ids};
use explore::exploration::Exploration;
use explore::flags::Flags;
use explore::registry::{Case, Definition, Description, Entry};
use verification::{Mutant, Writes};

/// Returns the entries of the bounded models, followed by that of the unbounded model.
pub fn entries() -> Vec<Entry> {
    let bounded = catalogue::ALL.iter().map(|it| Entry::of(BoundedModel(it)));
    bounded
        .chain([Entry::of(RepairModel), Entry::of(UnboundedModel)])
        .collect()
}

struct BoundedModel(&'static Spec);

impl BoundedModel {
    fn own(&self, all: &[bugs::case::Case]) -> Vec<Case<Mutant, Bounds>> {
        let own = all.iter().filter(|case| case.model == self.0.setting.name);
        own.map(|case| case.with_bounds(case.bounds)).collect()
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
            other_properties: convergence::IDS.to_vec(),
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
            convergence::environment(self.0.setting, bounds, mutant, ids, case.is_none());
        model.mutant = case.map(|case| case.name);
        model.into()
    }
}

pub(crate) struct UnboundedModel;

impl Definition for UnboundedModel {
    type Bounds = unbounded::bounds::Bounds;
    type Mutant = Mutant;
    type Options = unbounded::bounds::Options;

    fn description(&self) -> Description {
        let recorded = unbounded::BOUNDS.iter().copied();
        let ids: Vec<_> = recorded.flat_map(unbounded::invariants).collect();
        Description {
            name: unbounded::NAME,
            subject: Some("executions of any length (abstracted)"),
            about: "Zab with any number of crashes, timeouts, elections and writes, and a limit on \
                    transactions in flight",
            shared_options: &[
                "servers",
                "observers",
                "weights",
                "pending-saves",
                "unreduced",
                "snapshots",
                "disk-errors",
                "wipes",
                "reconfigure",
            ],
            invariants: with_witnesses(&ids),
            ..Description::default()
        }
    }

    fn recorded(&self) -> Vec<Self::Bounds> {
        unbounded::BOUNDS.to_vec()
    }

    fn mutants(&self) -> Vec<Case<Mutant, Self::Bounds>> {
        mutants::unbounded::OF_REDUCTIONS.to_vec()
    }

    fn other_mutants(&self) -> Vec<Case<Mutant, Self::Bounds>> {
        mutants::unbounded::counterparts().collect()
    }

    fn bounds(&self, options: Self::Options, flags: &Flags) -> Result<Self::Bounds, Error> {
        let shared: Bounds = flags.group();
        let bounds = options.of(shared);
        if shared != bounds.shared {
            let problem = "the unbounded model has no budgets. With --snapshots 1, --disk-errors 1, \
                           --wipes 1 or --reconfigure 1=IDS, that event can happen any number of times";
            return Err(Error::Usage(problem.to_owned()));
        }
        Ok(bounds)
    }

    fn check(&self, bounds: Self::Bounds) -> Result<(), Error> {
        bounds.shared.validate()?;
        bounds.validate()?;
        Ok(())
    }

    fn smaller(&self, _: Self::Bounds) -> Vec<Self::Bounds> {
        Vec::new() // This model has no budgets to reduce.
    }

    fn unmodified(&self, bounds: Self::Bounds) -> Box<dyn Exploration> {
        unbounded::unmodified(bounds).into()
    }

    fn build(
        &self,
        bounds: Self::Bounds,
        case: Option<Case<Mutant, Self::Bounds>>,
        ids: &[&'static str],
    ) -> Box<dyn Exploration> {
        let mutant = case.map_or(Mutant::Unmodified, |case| case.mutant);
        let mut model = Unbounded::new(bounds, mutant, ids);
        if case.is_some() {
            model = model.without_witnesses();
        }
        model.environment.mutant = case.map(|case| case.name);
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

// These conversions instantiate the generic search for each model. That must happen here and not in
// the `check` program, whose crate is built without optimization.

impl From<Environment> for Box<dyn Exploration> {
    #[inline(never)]
    fn from(model: Environment) -> Self {
        Box::new(model)
    }
}

impl From<Unbounded> for Box<dyn Exploration> {
    #[inline(never)]
    fn from(model: Unbounded) -> Self {
        Box::new(model)
    }
}
