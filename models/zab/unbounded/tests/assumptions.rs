//! Tests that the checks of the assumptions fail when a handler breaks them, and only then.

use crate::bounded::bounds::{self as budgets, Weights};
use crate::bounded::features::{DISK_ERROR, OBSERVER, PENDING, SNAPSHOT, WIPE};
use crate::unbounded::Unbounded;
use crate::unbounded::bounds::Bounds;
use explore::run::Run;
use search::engine::{self, Limits, Progress};
use verification::Mutant;
use verification::invariants::REDUCTION_INVARIANTS;

/// Returns the explanation of the first broken assumption within the first `max_states` states.
fn broken(mutant: Mutant, bounds: Bounds, max_states: usize) -> Option<String> {
    let model = Unbounded::new(bounds, mutant, &REDUCTION_INVARIANTS);
    let limits = Limits {
        max_states: Some(max_states),
        ..Limits::none(1)
    };
    let outcome = engine::search(&model, limits, &Progress::default());
    Run::of(&model, outcome).counterexample?.trace.explanation
}

#[test]
fn counterexample_names_the_broken_assumption() {
    for (mutant, in_flight, expected) in [
        (Mutant::LateGapAccepted, 2, "absolute value"),
        (Mutant::EpochSaturates, 0, "absolute value"),
        (Mutant::DiffWithHole, 1, "clears as dead"),
        (Mutant::StaleAckCounts, 0, "drops as obsolete"),
    ] {
        let explanation = broken(mutant, Bounds::new(3, in_flight), 100_000);
        let explanation = explanation.unwrap_or_else(|| panic!("{mutant:?} survives"));
        assert!(explanation.contains(expected), "{mutant:?}: {explanation}");
    }
}

/// The recorded configurations do not have these features.
#[test]
fn unmodified_handlers_keep_the_assumptions() {
    let weighted = budgets::Bounds {
        weights: Weights::of_three([3, 1, 1]),
        ..budgets::Bounds::new(3, 0, 0, 0)
    };
    for bounds in [
        Bounds::like(weighted, 1),
        Bounds::new(2, 1).with(DISK_ERROR | SNAPSHOT),
        Bounds::new(1, 2).with(OBSERVER | WIPE).with_epochs(2),
        Bounds::new(1, 1)
            .with(PENDING)
            .with_members(1, 2)
            .with_epochs(2),
    ] {
        assert_eq!(broken(Mutant::Unmodified, bounds, 10_000), None, "{bounds}");
    }
}
