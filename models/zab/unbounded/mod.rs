//! The unbounded model of Zab: any number of crashes, timeouts, elections, epochs and writes.
//!
//! The model wraps the bounded model `zab`. It restores the budgets after each step and merges
//! states that differ only in their epoch numbers and in the prefix that all histories share
//! (`quotient.rs`). The state space is finite if the number of transactions in flight is limited
//! (`bounds.rs`).
//!
//! If all servers vote, the model by default explores only *sorted runs*, in which all steps of an
//! epoch come before the steps of later epochs (`Bounds::sorts_by_epoch`).
//!
//! The reductions make assumptions about the handlers. The model checks them while it searches
//! (`assumptions.rs`).
//!
//! Spec: `spec/verification/unbounded-model.md`. This module may depend on `bounded`, `explore` and
//! `search`.

#![expect(
    clippy::needless_range_loop,
    reason = "an index identifies a server in several arrays"
)]

pub(crate) mod action;
mod assumptions;
pub mod bounds;
pub(crate) mod cache;
mod checked;
pub(crate) mod draft;
mod election;
mod enabled;
mod member;
pub(crate) mod model;
mod normalize;
mod probes;
pub(crate) mod quotient;
mod representative;
mod responses;
mod sequence;
mod stable_prefix;
mod steps;
#[cfg(test)]
mod tests;

pub use checked::NAME;
pub use model::Unbounded;

use crate::bounded::features::{OBSERVER, PENDING, SNAPSHOT};
use bounds::Bounds;
use verification::Mutant;
use verification::invariants::{Group, REDUCTION_INVARIANTS};

/// The recorded configurations. `spec/protocol/assumptions.md` lists larger ones.
pub const BOUNDS: &[Bounds] = &[
    // Some invariants are vacuous with fewer than two transactions.
    Bounds::new(3, 2),
    Bounds::new(3, 1).with_overlap().with_epochs(3),
    Bounds::new(3, 1).with(SNAPSHOT),
    Bounds::new(3, 0).with(PENDING),
    Bounds::new(3, 1).with(PENDING).with_epochs(2),
    Bounds::new(2, 1).with(OBSERVER).with_epochs(3),
    Bounds::new(2, 1).with_members(2, 3).with_epochs(2),
    Bounds::new(2, 1)
        .with_members(1, 1)
        .with(SNAPSHOT)
        .with_epochs(3),
    Bounds::new(5, 0),
    Bounds::ELECTION,
];

/// The invariants that need a reconfiguration.
const RECONFIG_INVARIANTS: [&str; 2] = ["reconfigured_by_both", "activated_after_commit"];

/// Builds the model of the unmodified protocol.
pub fn unmodified(bounds: Bounds) -> Unbounded {
    Unbounded::new(bounds, Mutant::Unmodified, &invariants(bounds))
}

/// Returns the ids of the invariants that apply within `bounds`.
pub fn invariants(bounds: Bounds) -> Vec<&'static str> {
    let mut ids = model::spec(bounds).invariants();
    ids.retain(|id| !Group::Rule.contains(id));
    ids.retain(|id| bounds.shared.reconfigure.is_some() || !RECONFIG_INVARIANTS.contains(id));
    if bounds.epochs.is_some_and(|epochs| epochs < 3) {
        let vacuous = Group::ids(&[Group::ThreeEpoch]);
        ids.retain(|id| !vacuous.contains(id));
    }
    // The model of the election drops no messages.
    let applies = |id: &&str| !(bounds.election && *id == assumptions::OBSOLETE_IGNORED);
    ids.extend(REDUCTION_INVARIANTS.into_iter().filter(applies));
    ids
}
