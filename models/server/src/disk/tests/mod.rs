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

use random::{Random, Verdict};

#[test]
fn directories_are_recovered_by_the_rules() {
    sample(10_000, directories::check);
}

#[test]
fn walks_keep_the_invariants() {
    sample(200, walks::check);
}

#[test]
fn trees_are_recovered_from_the_newest_intact_snapshot() {
    sample(300, trees::check);
}

#[test]
fn threads_store_the_last_save() {
    sample(20, threads::check);
}

#[test]
fn tools_keep_the_persistent_znodes() {
    sample(10, tools::check);
}

fn sample(count: u32, check: fn(&mut Random) -> Verdict) {
    keepright_test_support::seeds::check(count, &|seed| {
        check(&mut Random::new(seed)).map_err(|error| error.to_string())
    });
}
