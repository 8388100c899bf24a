//! Tests that the refinement check, without any other invariant, rejects every safety mutant.
//!
//! Spec: `spec/verification/proof.md`.

use super::cases;
use crate::bugs::case::Case;
use crate::liveness::recovery_time;
use keepright_engine::search::engine::{self, End, Limits, Progress};
use keepright_properties::refinement::ID;

/// The invariants that describe no safety property of the abstract specification, each with the reason.
/// A mutant is exempt only if all its cases violate one of these or a liveness property.
const NOT_SAFETY: &[(&str, &str)] = &[
    ("highest_vote_wins", "discovery is safe with any leader"),
    (
        "late_joiner_caught_up",
        "an omitted message is the same as a lost one",
    ),
    (
        "recovery_needs_a_later_commit",
        "it protects against a lost promise, which the abstract specification cannot express",
    ),
];

fn is_about_safety(case: &Case) -> bool {
    let is_listed = NOT_SAFETY.iter().any(|(id, _)| *id == case.invariant);
    !is_listed && !recovery_time::IDS.contains(&case.invariant)
}

#[test]
fn refinement_rejects_every_safety_mutant() {
    let mut rejected = Vec::new();
    let mut missed = Vec::new();
    for case in cases::all().filter(|case| is_about_safety(case)) {
        if rejected.contains(&case.mutant) {
            continue;
        }
        let model = Case {
            invariant: ID,
            ..*case
        }
        .environment();
        match engine::search(&model, Limits::none(1), &Progress::default()).end {
            End::Violation => rejected.push(case.mutant),
            _ => missed.push(case),
        }
    }
    missed.retain(|case| !rejected.contains(&case.mutant));
    let missed: Vec<_> = missed.iter().map(|case| case.name).collect();
    assert!(
        missed.is_empty(),
        "rejected {}, but not {missed:?}",
        rejected.len()
    );
    keepright_platform::outln!("The refinement check rejects {} mutants.", rejected.len());
}
