//! Builds the models in which the mutants of the Zab actor are searched.

use crate::bounded::bounds::Bounds;
use crate::bounded::catalogue::{self, Spec};
use crate::bounded::model::{Environment, Setting};
use crate::bugs::{self, case::Case};
use crate::liveness::recovery_time;
use keepright_properties::Mutant;

/// Returns the cases of all mutants and reproduced bugs of the Zab actor.
pub fn all() -> impl Iterator<Item = &'static Case> {
    super::ALL.iter().chain(bugs::REPRODUCED)
}

/// Builds a model that runs `mutant` and knows the mutant's name on the command line. `ids` are
/// the ids of the invariants and liveness properties to check.
pub fn environment(
    setting: Setting,
    bounds: Bounds,
    mutant: Mutant,
    ids: &[&str],
    witnesses: bool,
) -> Environment {
    let matches = |case: &&Case| case.mutant == mutant && case.model == setting.name;
    Environment {
        mutant: all().find(matches).map(|case| case.name),
        ..recovery_time::environment(setting, bounds, mutant, ids, witnesses)
    }
}

impl Case {
    /// Returns the model in which the mutant is searched.
    pub fn spec(&self) -> &'static Spec {
        catalogue::find(self.model).expect("the model of a case exists")
    }

    /// Builds the model of the mutant. It checks only the invariant of this case.
    pub fn environment(&self) -> Environment {
        let setting = self.spec().setting;
        let ids = [self.invariant];
        environment(setting, self.bounds, self.mutant, &ids, false)
    }

    /// Builds the model of the unmodified protocol within the same bounds. It checks liveness if
    /// this case is about liveness, and otherwise every invariant, with partial-order reduction.
    pub fn unmodified(&self) -> Environment {
        let spec = self.spec();
        if recovery_time::IDS.contains(&self.invariant) {
            return recovery_time::ConvergenceModel::new(spec, self.bounds, Mutant::Unmodified)
                .model;
        }
        let reduced = spec.validate(self.bounds.with_por());
        spec.unmodified(reduced.unwrap_or(self.bounds))
    }
}
