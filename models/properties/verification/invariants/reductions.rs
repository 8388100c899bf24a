//! The invariants that justify the state reductions of the unbounded model.
//!
//! They concern steps that the search does not take, so no state shows their violation. The model
//! runs those steps separately, and sets a flag in the record.
//!
//! Spec: `spec/verification/unbounded-model.md`.

use super::{Ensemble, Recorded, Verdict, unless_flagged};

/// The ids of the invariants in this module.
pub const REDUCTION_INVARIANTS: [&str; 2] = ["canonical_steps_match", "obsolete_ignored"];

/// Invariant: a server with large epochs and counters, or with other values in its dead fields,
/// takes the same steps as its canonical form.
pub fn canonical_steps_match<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    unless_flagged(e.record.steps_differ)
}

/// Invariant: the handlers ignore the messages that the checker drops as obsolete.
pub fn obsolete_ignored<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    unless_flagged(e.record.obsolete_handled)
}
