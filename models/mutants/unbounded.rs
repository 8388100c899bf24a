//! Where what is broken is caught without budgets.
//!
//! Spec: `spec/12-unbounded-model.md`, "How far to trust it". Each case has the ensemble and the invariant that it has with budgets.

use super::cases;
use crate::liveness::convergence;
use crate::unbounded::Unbounded;
use crate::unbounded::bounds::Bounds;
use explore::exploration::{Exploration, MutantCase};
use zab::Mutant;

/// A mutant or a bug in the model without budgets.
#[derive(Clone, Copy)]
pub struct Case {
    pub name: &'static str,
    variant: Mutant,
    pub bounds: Bounds,
    invariant: &'static str,
}

/// Those that break an invariant of the models zab and election.
pub fn cases() -> impl Iterator<Item = Case> {
    let safe = cases::all().filter(|(_, case)| !convergence::IDS.contains(&case.invariant));
    safe.filter_map(|(name, case)| {
        let like = Bounds::like(case.bounds, case.bounds.writes.max(1));
        let bounds = match (case.model, case.variant) {
            // Each server begins epochs by itself then. That search was not seen to end; the mutant has another case.
            ("election", Mutant::HalfIsQuorum) => return None,
            ("election", _) => Bounds::ELECTION,
            // They do what the order of epochs rests on never being done: go back to an earlier one, or report before all is saved.
            (
                "zab",
                Mutant::StaleEpochAccepted | Mutant::StaleProposalAccepted | Mutant::QueueKept,
            ) => like.with_overlap().with_epochs(2),
            ("zab", Mutant::SnapInParts) => like.with_epochs(1), // To be done sooner.
            ("zab", _) if like.is_in_order() => like,
            ("zab", _) => like.with_epochs(2),
            _ => return None,
        };
        Some(Case {
            name,
            variant: case.variant,
            bounds,
            invariant: case.invariant,
        })
    })
}

/// The same, each with its name.
pub fn all() -> impl Iterator<Item = (&'static str, Box<dyn MutantCase>)> {
    cases().map(|case| (case.name, Box::new(case) as Box<dyn MutantCase>))
}

impl Case {
    /// The model of this variant, which checks the invariants with these ids.
    pub fn model(&self, ids: &[&str]) -> Unbounded {
        let mut model = Unbounded::new(self.bounds, self.variant, ids);
        model.environment.mutant = Some(self.name);
        model
    }
}

impl MutantCase for Case {
    fn configuration(&self) -> String {
        self.bounds.to_string()
    }

    fn invariant(&self) -> &'static str {
        self.invariant
    }

    fn exploration(&self) -> Box<dyn Exploration> {
        Box::new(self.model(&[self.invariant]))
    }

    fn smaller_cases(&self) -> Vec<Box<dyn MutantCase>> {
        Vec::new() // There is no budget to make smaller.
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use search::engine::{self, End, Limits, Progress};

    #[test]
    fn every_mutant_and_every_bug_falls_without_budgets_too() {
        let limits = Limits {
            max_states: Some(400_000),
            ..Limits::none(2)
        };
        for case in cases() {
            let outcome =
                engine::search(&case.model(&[case.invariant]), limits, &Progress::default());
            assert_eq!(outcome.end, End::Violation, "{}", case.name);
        }
        let elsewhere = cases::all().filter(|(name, _)| cases().all(|case| case.name != *name));
        let safety = elsewhere.filter(|(_, case)| !convergence::IDS.contains(&case.invariant));
        let names: Vec<_> = safety.map(|(name, _)| name).collect();
        assert_eq!(
            names,
            [
                "empty_disks_vote",
                "stale_commit_readmits",
                "epoch_ids_ignored"
            ],
            "disks with names have budgets"
        );
    }
}
