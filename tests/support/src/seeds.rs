//! Runs properties that generate their input from a seed.

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner, contextualize_config};

/// Checks `property` with the seeds below `count`, and then with a tenth as many from proptest.
///
/// All runs use the same seeds, unless `PROPTEST_CASES` or `PROPTEST_RNG_SEED` is set. A failing
/// seed is not shrunk, because a smaller seed does not give a simpler input.
///
/// # Panics
///
/// Panics with the first seed for which the property returns an error.
#[track_caller]
pub fn check(count: u32, property: &dyn Fn(u64) -> Result<(), String>) {
    for seed in 0..count {
        if let Err(error) = property(seed.into()) {
            panic!("with seed {seed}: {error}");
        }
    }
    let mut runner = TestRunner::new(contextualize_config(Config {
        cases: count.div_ceil(10),
        rng_seed: RngSeed::Fixed(0),
        failure_persistence: None,
        ..Config::default()
    }));
    let seeds = any::<u64>().no_shrink();
    if let Err(error) = runner.run(&seeds, |seed| property(seed).map_err(TestCaseError::fail)) {
        panic!("{error}");
    }
}
