//! The cases of the mutants in the unbounded model.
//!
//! Most cases have the same ensemble and the same invariant as their bounded counterparts.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use super::cases;
use crate::liveness::convergence;
use crate::unbounded::bounds::Bounds;
use explore::registry;
use verification::Mutant;
use verification::invariants::Group;

/// The case of a mutant or a reproduced bug in the unbounded model.
type Case = registry::Case<Mutant, Bounds>;

/// The cases that violate an assumption of the state reductions. They have no bounded counterpart.
pub(crate) const OF_REDUCTIONS: &[Case] = &[
    Case {
        name: "late_gap_accepted",
        mutant: Mutant::LateGapAccepted,
        invariant: "canonical_steps_match",
        bounds: Bounds::new(3, 2),
    },
    Case {
        name: "epoch_saturates",
        mutant: Mutant::EpochSaturates,
        invariant: "canonical_steps_match",
        bounds: Bounds::new(3, 0),
    },
    Case {
        name: "stale_ack_counts",
        mutant: Mutant::StaleAckCounts,
        invariant: "obsolete_ignored",
        bounds: Bounds::new(3, 0),
    },
];

/// Returns a case for each mutant that violates a safety invariant of the zab or election model.
pub(crate) fn counterparts() -> impl Iterator<Item = Case> {
    let safe = cases::all().filter(|case| !convergence::IDS.contains(&case.invariant));
    // The unbounded model does not check the rules.
    let safe = safe.filter(|case| !Group::Rule.contains(case.invariant));
    safe.filter_map(|case| {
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
        Some(case.with_bounds(bounds))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::UnboundedModel;
    use explore::registry::{Definition as _, Entry};
    use search::engine::{End, Limits};

    #[test]
    fn surviving_mutant_has_no_counterexample() {
        let case = Case {
            name: "unmodified",
            mutant: Mutant::Unmodified,
            bounds: Bounds::new(3, 0),
            invariant: "epochs_ordered",
        };
        let model = UnboundedModel.build(case.bounds, Some(case), &[case.invariant]);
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
        let model = Entry::of(UnboundedModel);
        for case in model.cases() {
            let (outcome, _) = case.exploration().find_violation(case.name, limits, false);
            assert_eq!(outcome.end, End::Violation, "{}", case.name);
        }
        let bounded_only = cases::all().filter(|bounded| model.case(bounded.name).is_err());
        let safety = bounded_only.filter(|case| !convergence::IDS.contains(&case.invariant));
        let safety =
            safety.filter(|it| it.model != "reconfig" && !Group::Rule.contains(it.invariant));
        let names: Vec<_> = safety.map(|case| case.name).collect();
        assert_eq!(
            names,
            ["batch_overlap_logged", "empty_disks_vote",],
            "only the mutants about empty disks and batches need a bounded model"
        );
    }
}
