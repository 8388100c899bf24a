//! Builds the models in which the mutants of the Zab actor are searched.

use crate::bugs::{self, case::Case};
use crate::liveness::convergence;
use crate::zab::bounds::Bounds;
use crate::zab::catalogue;
use crate::zab::model::{Environment, Setting};
use explore::exploration::{Exploration, MutantCase};
use verification::Mutant;

/// Returns the name and the case of every mutant and every reproduced bug of the Zab actor.
pub fn all() -> impl Iterator<Item = (&'static str, &'static Case)> {
    let mutants = super::ALL.iter().map(|mutant| (mutant.name, &mutant.case));
    mutants.chain(bugs::found())
}

/// Builds a model that runs `variant` and knows the mutant's name on the command line. `ids` are
/// the ids of the invariants and liveness properties to check.
pub fn environment(
    setting: Setting,
    bounds: Bounds,
    variant: Mutant,
    ids: &[&str],
    witnesses: bool,
) -> Environment {
    let matches = |case: &Case| case.variant == variant && case.model == setting.name;
    Environment {
        mutant: all().find(|(_, case)| matches(case)).map(|(name, _)| name),
        ..convergence::environment(setting, bounds, variant, ids, witnesses)
    }
}

impl Case {
    /// Returns the model and its bounds, for display.
    pub fn configuration(&self) -> String {
        format!("{} {}", self.model, self.bounds)
    }

    /// Returns this case within each of the next smaller bounds.
    pub fn smaller(&self) -> impl Iterator<Item = Self> {
        let with = |bounds| Self { bounds, ..*self };
        self.bounds.smaller().into_iter().map(with)
    }

    /// Builds the model of the mutant. It checks only the invariant of this case.
    pub fn environment(&self) -> Environment {
        let spec = catalogue::find(self.model).expect("the model of a case exists");
        environment(
            spec.setting,
            self.bounds,
            self.variant,
            &[self.invariant],
            false,
        )
    }

    /// Builds the model of the unmodified protocol within the same bounds. It checks liveness if
    /// this case is about liveness, and otherwise every invariant.
    pub fn unmodified(&self) -> Environment {
        let spec = catalogue::find(self.model).expect("the model of a case exists");
        if convergence::IDS.contains(&self.invariant) {
            return convergence::ConvergenceModel::new(spec, self.bounds, Mutant::Unmodified).model;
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
