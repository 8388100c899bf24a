//! Generated inputs, whose results are compared with small independent specifications.
//!
//! These checks sample the content of inputs, whereas the other scenarios search their
//! interleavings. The seeds are fixed, so every run checks the same inputs.
//!
//! Spec: `spec/verification/replica-model.md`.

/// Returns an error with the formatted context unless both values are equal.
macro_rules! same {
    ($found:expr, $expected:expr, $($context:tt)+) => {{
        let (found, expected) = (&$found, &$expected);
        if found != expected {
            let context = format!($($context)+);
            return Err(format!("{context}: found {found:?}, but expected {expected:?}"));
        }
    }};
}

mod addresses;
mod bench;
mod grammar;
mod histories;
mod messages;
mod requests;

use crate::replica::actor::Actor;
use crate::replica::random::Random;
use crate::replica::violation::{
    FORWARDING, RECONFIG, SNAPSHOTS, SYNCHRONIZED, SYNCS, TRANSFER, TREE, Violation,
};
use bench::Outcome;
use service::replica::State;

/// Runs all checks. `servers` are five voters, of which the first has a client and the last leads.
pub fn check(servers: &[(&Actor, &State)]) -> Result<(), Violation> {
    let (follower, leader) = (servers[0], servers[4]);
    sample(RECONFIG, 3000, requests::check_list)?;
    sample(RECONFIG, 4000, requests::check_reconfiguration)?;
    sample(TRANSFER, 1000, requests::check_transfer)?;
    sample(RECONFIG, 1000, addresses::check)?;
    sample(RECONFIG, 400, |it| {
        histories::check_memberships(it, leader.1)
    })?;
    sample(SYNCHRONIZED, 1000, histories::check_digests)?;
    sample(TREE, 1, histories::check_digest_log)?;
    sample(SNAPSHOTS, 60, histories::check_snapshots)?;
    sample(TREE, 500, histories::check_recovered_tree)?;
    sample(SYNCS, 300, |it| messages::check_rounds(it, leader))?;
    sample(RECONFIG, 300, |it| messages::check_acks(it, leader))?;
    sample(FORWARDING, 100, |it| {
        messages::check_round_trips(it, follower)
    })?;
    sample(SYNCHRONIZED, 50, |it| {
        messages::check_lag_limit(it, follower)
    })?;
    sample(SYNCHRONIZED, 1, |_| messages::check_migration(follower))?;
    sample(RECONFIG, 10_000, requests::check_typing_errors)
}

/// Runs `check` with each seed, and reports its first error as a violation of the invariant `id`.
fn sample(
    id: &'static str,
    seeds: u64,
    check: impl Fn(&mut Random) -> Outcome,
) -> Result<(), Violation> {
    (0..seeds).try_for_each(|seed| {
        let outcome =
            check(&mut Random::new(seed)).map_err(|why| format!("with seed {seed}, {why}"));
        outcome.map_err(|why| Violation { id, why })
    })
}
