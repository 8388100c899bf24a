//! The cases of the mutants in the unbounded model.
//!
//! Most cases have the same ensemble and the same invariant as their bounded counterparts.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use super::cases;
use crate::liveness::convergence;
use crate::unbounded::Unbounded;
use crate::unbounded::bounds::Bounds;
use explore::exploration::{Exploration, MutantCase};
use verification::Mutant;
use verification::invariants::RULES;

/// The case of a mutant or a reproduced bug in the unbounded model.
#[derive(Clone, Copy)]
pub struct Case {
    /// The name of the mutant or the bug on the command line.
    pub name: &'static str,
    /// The wrong decision that the actor makes.
    pub mutant: Mutant,
    /// The bounds of the search.
    pub bounds: Bounds,
    invariant: &'static str,
}

/// The cases that violate an assumption of the state reductions. They have no bounded counterpart.
const OF_REDUCTIONS: &[Case] = &[
    case("late_gap_accepted", Mutant::LateGapAccepted)
        .violates("canonical_steps_match", Bounds::new(3, 2)),
    case("epoch_saturates", Mutant::EpochSaturates)
        .violates("canonical_steps_match", Bounds::new(3, 0)),
    case("stale_ack_counts", Mutant::StaleAckCounts)
        .violates("obsolete_ignored", Bounds::new(3, 0)),
];

const fn case(name: &'static str, mutant: Mutant) -> Case {
    Case {
        name,
        mutant,
        bounds: Bounds::ELECTION,
        invariant: "",
    }
}

/// Returns the cases that exist only in the unbounded model, each with its name.
pub fn of_reductions() -> impl Iterator<Item = super::Named> {
    OF_REDUCTIONS.iter().copied().map(Case::named)
}

/// Returns a case for each mutant that violates a safety invariant of the zab or election model,
/// followed by those of [`of_reductions`].
pub fn cases() -> impl Iterator<Item = Case> {
    let safe = cases::all().filter(|case| !convergence::IDS.contains(&case.invariant));
    // The unbounded model does not check the rules.
    let safe = safe.filter(|case| !RULES.contains(&case.invariant));
    let counterparts = safe.filter_map(|case| {
        let like = Bounds::like(case.bounds, case.bounds.writes.max(1));
        let bounds = match (case.model, case.mutant) {
            // Each server can start epochs alone, and this search has never been seen to finish.
            // The mutant has another case.
            ("election", Mutant::HalfIsQuorum) => return None,
            _ if case.bounds.batches => return None, // This model has no batches.
            ("election", _) => Bounds::ELECTION,
            // Sorting runs by epoch assumes that no server returns to an earlier epoch or reports
            // before its saves are durable. These mutants break that assumption.
            (
                "zab",
                Mutant::StaleEpochAccepted | Mutant::StaleProposalAccepted | Mutant::QueueKept,
            ) => like.with_overlap().with_epochs(2),
            ("zab", Mutant::SnapInParts) => like.with_epochs(1), // Keeps the search short.
            ("zab", _) if like.sorts_by_epoch() => like,
            ("zab", _) => like.with_epochs(2),
            _ => return None,
        };
        Some(Case {
            name: case.name,
            mutant: case.mutant,
            bounds,
            invariant: case.invariant,
        })
    });
    counterparts.chain(OF_REDUCTIONS.iter().copied())
}

/// Returns the same cases as [`cases()`], each with its name.
pub fn all() -> impl Iterator<Item = super::Named> {
    cases().map(Case::named)
}

impl Case {
    const fn violates(self, invariant: &'static str, bounds: Bounds) -> Self {
        Self {
            invariant,
            bounds,
            ..self
        }
    }

    fn named(self) -> super::Named {
        (self.name, Box::new(self))
    }

    /// Builds the model of the mutant, which checks the invariants in `ids`.
    pub fn model(&self, ids: &[&str]) -> Unbounded {
        let mut model = Unbounded::new(self.bounds, self.mutant, ids);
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
        // The report takes the first discovery for the violation, so it must not be a witness.
        Box::new(self.model(&[self.invariant]).without_witnesses())
    }

    fn smaller_cases(&self) -> Vec<Box<dyn MutantCase>> {
        Vec::new() // The unbounded model has no budgets to reduce.
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use search::engine::{self, End, Limits, Progress};

    #[test]
    fn surviving_mutant_has_no_counterexample() {
        let case = Case {
            name: "unmodified",
            mutant: Mutant::Unmodified,
            bounds: Bounds::new(3, 0),
            invariant: "epochs_ordered",
        };
        let model = case.exploration();
        let (outcome, trace) = model.find_violation(case.name, Limits::none(1), true);
        assert_eq!(outcome.end, End::Complete);
        assert!(outcome.discoveries.is_empty() && trace.is_none());
    }

    #[test]
    fn unbounded_model_catches_every_mutant_and_bug() {
        let limits = Limits {
            max_states: Some(400_000),
            ..Limits::none(2)
        };
        for case in cases() {
            let outcome =
                engine::search(&case.model(&[case.invariant]), limits, &Progress::default());
            assert_eq!(outcome.end, End::Violation, "{}", case.name);
        }
        let bounded_only =
            cases::all().filter(|bounded| cases().all(|case| case.name != bounded.name));
        let safety = bounded_only.filter(|case| !convergence::IDS.contains(&case.invariant));
        let safety = safety.filter(|it| it.model != "reconfig" && !RULES.contains(&it.invariant));
        let names: Vec<_> = safety.map(|case| case.name).collect();
        assert_eq!(
            names,
            [
                "joiner_not_awaited",
                "acknowledged_while_joint",
                "unlimited_learner_log",
                "batch_overlap_logged",
                "empty_disks_vote",
                "stale_commit_readmits",
                "bootstrap_without_search",
                "bootstrap_without_search",
                "lineage_gap_ignored",
                "epoch_ids_ignored"
            ],
            "only the mutants about empty disks, flow control and batches need a bounded model"
        );
    }
}
