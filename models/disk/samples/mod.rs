//! Checks the storage code with generated inputs, which reach shapes and sizes that the search
//! cannot.
//!
//! This is sampling, not an exhaustive search. The seeds are fixed, so a failure is reproducible.
//!
//! Spec: `spec/verification/disk-model.md`.

/// Fails the current sample unless the condition holds.
macro_rules! require {
    ($holds:expr, $($message:tt)+) => {
        $holds.then_some(()).ok_or_else(|| format!($($message)+))?
    };
}

mod directories;
mod encoding;
mod random;
mod rules;
mod threads;
mod tools;
mod trees;
mod walks;

use crate::invariants::{Findings, SAVES_SURVIVE};
use crate::state::Generator;
use random::{Random, Verdict};

/// Checks the samples of a generator, and reports the first one that fails.
pub(crate) fn check(generator: Generator) -> Findings {
    let (check, count): (fn(&mut Random) -> Verdict, _) = match generator {
        Generator::Directories => (directories::check, 10_000),
        Generator::Walks => (walks::check, 200),
        Generator::Trees => (trees::check, 300),
        Generator::Threads => (threads::check, 20),
        Generator::Tools => (tools::check, 10),
    };
    let mut findings = Findings::default();
    let failure = |seed| Some((seed, check(&mut Random::new(seed)).err()?));
    if let Some((seed, error)) = (0..count).find_map(failure) {
        findings.ensure(SAVES_SURVIVE, false, &|| {
            format!("server 1 fails the sample with seed {seed}: {error}")
        });
    }
    findings
}
