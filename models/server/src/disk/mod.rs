//! The disk model: one server's log writer and recovery, on a simulated file system.
//!
//! The model runs the production code of `keepright_storage`, and records its file operations. It
//! then performs these operations one at a time. Before each one, the power can fail, the process
//! can be killed, or the operation can fail. While the server is down, one file can be corrupted.
//! After each restart, the invariants compare the recovered state with the reported saves.
//!
//! Spec: `spec/verification/disk-model.md`.

mod actions;
pub mod bounds;
mod changes;
mod checks;
mod corruption;
mod definition;
mod explain;
pub mod invariants;
mod metadata;
mod model;
pub mod mutants;
mod payload;
mod starts;
mod state;
mod tasks;
#[cfg(test)]
mod tests;

pub use actions::open;
use bounds::{Bounds, Corruptions, Start};
pub use definition::entry;

/// The name of the model on the command line.
pub const NAME: &str = "disk";

/// The configurations that `check-server run disk` and `check-server --all` search.
pub const BOUNDS: &[Bounds] = &[
    Bounds::new(Start::Empty, 2, 1, 2),
    Bounds::new(Start::Empty, 1, 0, 2).disk_error(),
    Bounds::new(Start::Empty, 1, 3, 1).corruption(Corruptions::Loss),
    Bounds::new(Start::Wiped, 2, 2, 1).corruption(Corruptions::Loss),
    Bounds::new(Start::Member, 1, 2, 1).corruption(Corruptions::All),
    Bounds::new(Start::Member, 2, 2, 2),
    Bounds::new(Start::Member, 1, 1, 2).disk_error(),
    Bounds::new(Start::Member, 2, 2, 1)
        .group(2)
        .corruption(Corruptions::Loss),
    Bounds::new(Start::Member, 1, 2, 1).group(2).small_limits(),
    Bounds::new(Start::Member, 1, 3, 1).group(3),
    Bounds::new(Start::Learner, 2, 2, 1).group(2),
    Bounds::new(Start::Learner, 1, 1, 1).corruption(Corruptions::All),
    Bounds::new(Start::Learner, 2, 1, 2).disk_error(),
    Bounds::new(Start::Purging, 2, 1, 1).corruption(Corruptions::All),
    Bounds::new(Start::Purging, 1, 1, 1)
        .small_limits()
        .corruption(Corruptions::All),
    Bounds::new(Start::Zookeeper, 2, 1, 2),
    Bounds::new(Start::Zookeeper, 1, 1, 1).corruption(Corruptions::All),
    Bounds::new(Start::Standalone, 1, 1, 2),
    Bounds::new(Start::Returned, 1, 2, 2),
    Bounds::new(Start::Returned, 1, 1, 1).corruption(Corruptions::All),
    Bounds::new(Start::Returned, 2, 0, 2).corruption(Corruptions::All),
    Bounds::new(Start::Fragmented, 1, 1, 1),
    Bounds::new(Start::Fragmented, 2, 0, 1).corruption(Corruptions::All),
    Bounds::new(Start::Fragmented, 2, 0, 1).corruption(Corruptions::Unmarked),
    Bounds::new(Start::Member, 1, 2, 1).corruption(Corruptions::Unmarked),
    Bounds::new(Start::Zookeeper, 1, 0, 1).corruption(Corruptions::Unmarked),
    Bounds::new(Start::Skipped, 1, 1, 1),
    Bounds::new(Start::Purging, 1, 1, 2).full_disk(),
];
