//! Tests that the protocol is live, and that mutants give each kind of counterexample.
//!
//! `check --all` runs the unmodified protocol within larger bounds.

use super::*;

const LIMITS: Limits = Limits::none_in_tests(1);

/// Asserts that a mutant has a counterexample whose text contains all `phrases`.
fn assert_caught(mutant: Mutant, bounds: Bounds, phrases: &[&str]) {
    let outcome = check(bounds, Some(("mutant", mutant)), LIMITS);
    assert!(outcome.failure.is_some() && outcome.diagram.is_some());
    let text = Vec::from_iter(outcome.trace.split_whitespace()).join(" ");
    for phrase in phrases {
        assert!(text.contains(phrase), "{phrase}: {}", outcome.trace);
    }
}

#[test]
fn unmodified_protocol_is_live() {
    let outcome = check(DEFAULT[0], None, LIMITS);
    assert_eq!(outcome.failure, None, "{}", outcome.trace);
    assert!(outcome.is_complete);
}

#[test]
fn catches_a_server_that_rejoins_forever() {
    let phrases = ["eventually_serves", "repeat forever"];
    assert_caught(Mutant::SyncSentOnce, Bounds::new(3, 0, 0, 0), &phrases);
}

#[test]
fn catches_endless_new_epochs() {
    let phrases = ["eventually_serves", "keep proposing new epochs"];
    assert_caught(Mutant::SyncSentOnce, Bounds::new(2, 0, 0, 0), &phrases);
}

#[test]
fn catches_a_write_that_is_never_committed() {
    let phrases = ["eventually_delivers", "stops permanently", "no fair step"];
    assert_caught(Mutant::CommitWaitsForAll, Bounds::new(3, 1, 0, 0), &phrases);
}

/// Covers ZOOKEEPER-3769.
#[test]
fn catches_elections_that_never_end() {
    let phrases = ["eventually_serves", "no fair step"];
    let mut bounds = Bounds::new(3, 0, 0, 0);
    bounds.malformed_votes = 1;
    assert_caught(Mutant::MalformedVoteHaltsElection, bounds, &phrases);
}

#[test]
fn search_that_reaches_a_limit_is_incomplete() {
    let limits = Limits {
        max_states: Some(10),
        ..LIMITS
    };
    let outcome = check(DEFAULT[0], None, limits);
    assert!(outcome.failure.is_none() && !outcome.is_complete);
}
