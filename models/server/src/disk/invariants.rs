//! The invariants of the disk model. They are evaluated at the end of each task.
//!
//! Spec: `spec/verification/disk-model.md`, `spec/invariants.toml`.

use crate::disk::bounds::Bounds;
use keepright_engine::explore::checked::{InvariantIds, ids};

/// All invariants, with the ids of their witnesses.
pub const ALL: [InvariantIds; 8] = [
    ids("reported_saves_survive", "interrupted_save_recovered"),
    ids("restart_succeeds", "started_after_interrupted_save"),
    ids("reported_epochs_survive", "accepted_epoch_recovered"),
    ids("empty_disk_does_not_vote", "started_without_promises"),
    ids("recovery_is_idempotent", "recovered_twice"),
    ids("snapshots_are_retained", "snapshot_purged"),
    ids("corruption_is_detected", "corrupt_disk_rejected"),
    ids("redundant_file_repaired", "corrupt_disk_repaired"),
];

pub(crate) const SAVES_SURVIVE: usize = 0;
pub(crate) const STARTS: usize = 1;
pub(crate) const EPOCHS: usize = 2;
pub(crate) const VOTES: usize = 3;
pub(crate) const IDEMPOTENT: usize = 4;
pub(crate) const SNAPSHOTS: usize = 5;
pub(crate) const DETECTED: usize = 6;
pub(crate) const REPAIRED: usize = 7;

/// Returns the indices of the invariants that apply within `bounds`.
pub(crate) fn within(bounds: Bounds) -> Vec<usize> {
    Vec::from_iter(
        0..if bounds.has_corruption() {
            ALL.len()
        } else {
            DETECTED
        },
    )
}

/// The invariants that a step has violated or tested, by their indices.
#[derive(Clone, Default, PartialEq, Hash)]
pub(crate) struct Findings {
    violations: Vec<(usize, String)>,
    witnesses: u8,
}

impl Findings {
    /// Returns the explanation of the violation of an invariant, if the step violated it.
    pub(crate) fn violation(&self, index: usize) -> Option<&String> {
        let found = self.violations.iter().find(|(known, _)| *known == index);
        found.map(|(_, explanation)| explanation)
    }

    pub(crate) fn is_witness(&self, index: usize) -> bool {
        self.witnesses >> index & 1 == 1
    }

    pub(crate) fn witness(&mut self, index: usize, is_tested: bool) {
        self.witnesses |= u8::from(is_tested) << index;
    }

    pub(crate) fn ensure(&mut self, index: usize, holds: bool, explain: &dyn Fn() -> String) {
        if !holds {
            self.violations.push((index, explain()));
        }
    }
}
