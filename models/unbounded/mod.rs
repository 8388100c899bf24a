//! The replication protocol without budgets: any number of crashes, timeouts, elections, epochs and writes.
//!
//! Spec: `spec/12-unbounded-model.md`. The same environment as that of the model zab, whose budgets are given back after each step and
//! whose states are taken for one if they differ only in numbers (`quotient.rs`). So there are finitely many, as long as only so many
//! transactions are under way at one moment (`bounds.rs`).
//!
//! May use: `zab`, `explore`, `search`, `display`.

pub mod action;
pub mod bounds;
mod checked;
mod election;
pub mod model;
mod normalize;
pub mod quotient;
mod responses;
mod stable_prefix;
mod steps;
#[cfg(test)]
mod tests;

pub use checked::NAME;
pub use model::Unbounded;

use crate::zab::bounds::Reconfiguration;
use crate::zab::catalogue::THREE_EPOCH_INVARIANTS;
use bounds::Bounds;
use zab::Mutant;

pub const ABOUT: &str = "the replication protocol with any number of crashes, timeouts, elections and writes, as long as only so much is alive at one moment";

/// What `check` explores. Larger ones: `spec/0-assumptions.md`, "Without budgets".
pub const BOUNDS: &[Bounds] = &[
    // Some invariants need two transactions to be put to the test.
    Bounds::new(3, 2),
    Bounds::new(3, 1).with_overlap().with_epochs(3),
    Bounds {
        snapshots: true,
        ..Bounds::new(3, 1)
    },
    Bounds {
        pending_saves: true,
        ..Bounds::new(3, 0)
    },
    Bounds {
        pending_saves: true,
        ..Bounds::new(3, 1).with_epochs(2)
    },
    Bounds {
        observers: 1,
        ..Bounds::new(2, 1).with_epochs(3)
    },
    Bounds {
        members: Some(Reconfiguration::of_range(1, 2, 3)),
        ..Bounds::new(2, 1).with_epochs(2)
    },
    Bounds {
        members: Some(Reconfiguration::of_range(1, 1, 1)),
        snapshots: true,
        ..Bounds::new(2, 1).with_epochs(3)
    },
    Bounds::new(5, 0),
    Bounds::ELECTION,
];

/// What is asked where members are replaced.
const RECONFIG_INVARIANTS: [&str; 2] = ["reconfigured_by_both", "activated_after_commit"];

/// The protocol as it should be.
pub fn unmodified(bounds: Bounds) -> Unbounded {
    Unbounded::new(bounds, Mutant::Unmodified, &invariants(bounds))
}

/// The invariants that can be put to the test within `bounds`.
pub fn invariants(bounds: Bounds) -> Vec<&'static str> {
    let mut ids = model::spec(bounds).invariants();
    ids.retain(|id| bounds.members.is_some() || !RECONFIG_INVARIANTS.contains(id));
    ids.retain(|id| {
        bounds.epochs.is_none_or(|epochs| epochs > 2) || !THREE_EPOCH_INVARIANTS.contains(id)
    });
    ids
}
