//! The models in which what is broken is caught.

use crate::bugs::{self, case::Case};
use crate::liveness::{converge, convergence};
use crate::zab::bounds::Bounds;
use crate::zab::catalogue;
use crate::zab::model::{Environment, Setting};
use explore::exploration::{Exploration, MutantCase};
use zab::Mutant;

/// Every mutant and every bug that a variant brings back, each with where it is caught.
pub fn all() -> impl Iterator<Item = (&'static str, &'static Case)> {
    let mutants = super::ALL.iter().map(|mutant| (mutant.name, &mutant.case));
    mutants.chain(bugs::found())
}

/// The model `setting` of a variant of the protocol, which knows what the command line calls it. The ids are those of
/// invariants and of properties of convergence.
pub fn environment(
    setting: Setting,
    bounds: Bounds,
    variant: Mutant,
    ids: &[&str],
    witnesses: bool,
) -> Environment {
    let is_it = |case: &Case| case.variant == variant && case.model == setting.name;
    Environment {
        mutant: all().find(|(_, case)| is_it(case)).map(|(name, _)| name),
        ..convergence::environment(setting, bounds, variant, ids, witnesses)
    }
}

impl Case {
    /// The model and the bounds, to be read.
    pub fn configuration(&self) -> String {
        format!("{} {}", self.model, self.bounds)
    }

    /// The same within the next smaller bounds: there nothing must be found.
    pub fn smaller(&self) -> impl Iterator<Item = Self> {
        let with = |bounds| Self { bounds, ..*self };
        self.bounds.smaller().into_iter().map(with)
    }

    /// The model of this variant, which checks the one invariant that must fall.
    pub fn environment(&self) -> Environment {
        let spec = catalogue::find(self.model).expect("a case names a model of the catalogue");
        environment(
            spec.setting,
            self.bounds,
            self.variant,
            &[self.invariant],
            false,
        )
    }

    /// The model of the protocol as it should be, within the same bounds and with every invariant, or
    /// asked for convergence if the variant is.
    pub fn faithful(&self) -> Environment {
        let spec = catalogue::find(self.model).expect("a case names a model of the catalogue");
        if convergence::IDS.contains(&self.invariant) {
            return converge::model(spec, self.bounds, Mutant::Unmodified).model;
        }
        spec.unmodified(self.bounds)
    }
}

impl MutantCase for Case {
    fn configuration(&self) -> String {
        Self::configuration(self)
    }

    fn invariant(&self) -> &'static str {
        self.invariant
    }

    fn exploration(&self) -> Box<dyn Exploration> {
        Box::new(self.environment())
    }

    fn smaller_cases(&self) -> Vec<Box<dyn MutantCase>> {
        let smaller = self.smaller();
        smaller
            .map(|case| Box::new(case) as Box<dyn MutantCase>)
            .collect()
    }
}
