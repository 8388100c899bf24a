//! A smaller run that fails as well: it is shorter, and has fewer faults and clients.
//!
//! Spec: `spec/11-simulation.md`, "When a run fails". Parts of the run are left out as long as it still fails: first many at a time, in the end one
//! by one. What it must never do: end with another failure than the one that it began with.

use super::{CLIENTS, Failure, Options, run};
use std::collections::BTreeSet;
use std::time::Duration;

/// What of a run is made: by default all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// The faults that happen, by their numbers.
    pub faults: Option<BTreeSet<u64>>,
    /// How many clients take part. The administrator always does.
    pub clients: Option<usize>,
}

impl Part {
    /// Whether the fault of this number does not happen.
    pub(super) fn leaves_out(&self, fault: u64) -> bool {
        let faults = self.faults.as_ref();
        faults.is_some_and(|faults| !faults.contains(&fault))
    }

    /// Whether a client takes no part.
    pub(super) fn is_absent(&self, client: usize) -> bool {
        let clients = self.clients.unwrap_or(CLIENTS);
        (clients..CLIENTS).contains(&client)
    }
}

/// Looks for the smallest run that fails like this one, and says what it is asked for and how it fails.
pub fn shrink(options: &Options, failure: &Failure) -> (Options, Failure) {
    let mut best = (options.clone(), failure.clone());
    let tries = |options: &Options| {
        let failed = run(failure.seed, options).err();
        failed.filter(|failed| kind(&failed.what) == kind(&failure.what))
    };
    while best.0.turmoil >= Duration::from_secs(2) {
        // Whole seconds, as they are asked for.
        let half = Duration::from_secs(best.0.turmoil.as_secs() / 2);
        let shorter = with(&best.0, |options| options.turmoil = half);
        let Some(failure) = tries(&shorter) else {
            break;
        };
        best = (shorter, failure);
    }
    let mut size = best.1.faults.len().div_ceil(2);
    while size > 0 {
        let mut first = 0;
        while first < best.1.faults.len() {
            let happened = (0..).zip(&best.1.faults);
            let kept = happened.filter(|(place, _)| !(first..first + size).contains(place));
            let kept: BTreeSet<u64> = kept.map(|(_, fault)| *fault).collect();
            let fewer = with(&best.0, |options| options.part.faults = Some(kept));
            match tries(&fewer) {
                Some(failure) => best = (fewer, failure),
                None => first += size,
            }
        }
        size = if size > 1 { size.div_ceil(2) } else { 0 };
    }
    for clients in 1..CLIENTS {
        let fewer = with(&best.0, |options| options.part.clients = Some(clients));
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

/// What is wrong, without who and what it was: the first words, but for names and numbers.
fn kind(what: &str) -> Vec<&str> {
    let is_plain = |word: &&str| word.chars().all(|letter| letter.is_ascii_lowercase());
    what.split(' ').filter(is_plain).take(3).collect()
}
