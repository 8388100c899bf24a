//! Shrinks a failing run to a shorter one with fewer faults and clients.
//!
//! Faults are removed in large groups first, and then one by one. A removal is kept only if the run
//! still fails in the same way.
//!
//! Spec: `spec/verification/simulation.md`.

use super::{CLIENTS, Failure, FaultKind, Options, run};
use crate::promises;
use std::collections::BTreeSet;
use std::time::Duration;

/// The faults and clients that a run includes. The default includes all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subset {
    /// The sequence numbers of the faults to inject.
    pub faults: Option<BTreeSet<u64>>,
    /// The number of ordinary clients. The administrator client is always included.
    pub clients: Option<usize>,
    /// A kind of fault. A run that does not enable it ends at once.
    pub required: Option<FaultKind>,
}

impl Subset {
    /// Returns whether the fault with this sequence number is skipped.
    pub(super) fn leaves_out(&self, fault: u64) -> bool {
        let faults = self.faults.as_ref();
        faults.is_some_and(|faults| !faults.contains(&fault))
    }

    /// Returns whether a client is excluded.
    pub(super) fn is_absent(&self, client: usize) -> bool {
        let clients = self.clients.unwrap_or(CLIENTS);
        (clients..CLIENTS).contains(&client)
    }
}

/// Searches for a smaller run with the same kind of failure. Returns its options and its failure.
pub fn shrink(options: &Options, failure: &Failure) -> (Options, Failure) {
    let mut best = (options.clone(), failure.clone());
    let tries = |options: &Options| {
        let failed = run(failure.seed, options).err();
        failed.filter(|failed| kind(&failed.what) == kind(&failure.what))
    };
    while best.0.fault_duration >= Duration::from_secs(2) {
        // Use whole seconds, so that `--seconds` can replay the run.
        let half = Duration::from_secs(best.0.fault_duration.as_secs() / 2);
        let shorter = with(&best.0, |options| options.fault_duration = half);
        let Some(failure) = tries(&shorter) else {
            break;
        };
        best = (shorter, failure);
    }
    promises::faults::shrink(&mut best.1.faults.clone(), |kept| {
        let kept = kept.iter().copied().collect();
        let fewer = with(&best.0, |options| options.subset.faults = Some(kept));
        tries(&fewer)
            .map(|failure| best = (fewer, failure))
            .is_some()
    });
    for clients in 1..CLIENTS {
        let fewer = with(&best.0, |options| options.subset.clients = Some(clients));
        if let Some(failure) = tries(&fewer) {
            return (fewer, failure);
        }
    }
    best
}

fn with(options: &Options, change: impl FnOnce(&mut Options)) -> Options {
    let mut changed = options.clone();
    change(&mut changed);
    changed
}

/// Classifies a failure by the first three plain words of its description, which skips ids and
/// numbers.
fn kind(what: &str) -> Vec<&str> {
    let is_plain = |word: &&str| word.chars().all(|letter| letter.is_ascii_lowercase());
    what.split(' ').filter(is_plain).take(3).collect()
}
