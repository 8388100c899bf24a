//! Tests the invariants and known weaknesses of the protocols, and that these checks can fail.

use keepright_engine::explore::run::Run;
use keepright_engine::explore::summary::{self, Witnesses};
use keepright_engine::search::engine::{End, Limits};
use keepright_protocols::ALL;
use keepright_protocols::bounds::Bounds;
use keepright_protocols::claims::{self, Claimed};
use keepright_protocols::cost::Cost;

const LIMITS: Limits = Limits::none_in_tests(2);

/// Paxos and Multi-Paxos take half a minute, so only `check --all` searches them.
#[test]
fn small_protocols_are_safe_with_every_witness() {
    for kind in ALL.iter().filter(|kind| !kind.info.name.ends_with("paxos")) {
        let name = kind.info.name;
        let runs: Vec<Run> = kind
            .runs(None)
            .iter()
            .map(|run| run.run(LIMITS, ""))
            .collect();
        let verdicts = summary::invariant_table(&runs);
        assert!(
            summary::conclusion(&runs, runs.len(), Witnesses::Required).is_passed(),
            "{name}:\n{verdicts}"
        );
    }
}

/// Returns whether the search finds a claim in a mutant.
fn is_found(protocol: &str, claim: &str, mutant: &str, bounds: Option<Bounds>) -> bool {
    let kind = keepright_protocols::find(protocol).expect("it is there");
    let claimed = kind.claim(claim, bounds.map(|it| kind.within(it)), Some(mutant));
    let model = claimed.expect("both exist").case.exploration();
    model.find_violation(claim, LIMITS, false).0.end == End::Violation
}

#[test]
fn a_claim_that_is_not_true_is_not_found() {
    // Disabling the rule that causes a weakness must remove that weakness.
    assert!(is_found(
        "primary_backup",
        "one_backup_blocks",
        "pb_gap",
        None
    ));
    assert!(!is_found(
        "primary_backup",
        "one_backup_blocks",
        "pb_done_early",
        None
    ));
    assert!(!is_found(
        "scheme_one",
        "dead_holder_deadlocks",
        "lock_for_all",
        None
    ));
    let impatient = Some(Bounds::servers(3).crashes(1).timeouts(1));
    assert!(!is_found(
        "two_phase",
        "coordinator_blocks",
        "tpc_aborts_after_vote",
        impatient
    ));
}

#[test]
fn one_backup_blocks_any_number_of_servers() {
    let kind = keepright_protocols::find("primary_backup").expect("it is there");
    for servers in 2..=4 {
        let claims = kind.claims(Some(Bounds::servers(servers).crashes(1)));
        assert!(
            claims::try_all(&claims, LIMITS)[0].as_claimed(),
            "{servers}"
        );
    }
}

#[test]
fn a_claim_that_is_not_found_fails_the_run() {
    let kind = keepright_protocols::find("paxos").expect("it is there");
    // A single proposer cannot duel, and without crashes no majority is down.
    let claims: Vec<Claimed> = kind.claims(Some(Bounds::roles(1, 3)));
    let found = claims::try_all(&claims, LIMITS);
    assert!(found.iter().all(|found| !found.as_claimed()));
    let conclusion = claims::conclusion(&found, claims.len()).to_string();
    assert!(conclusion.starts_with("FAILED"), "{conclusion}");
    assert!(claims::table(&found).contains("NOT FOUND"));
}

#[test]
fn the_costs_are_those_of_the_textbooks() {
    let cost_of = |name| (keepright_protocols::find(name).expect("it is there").cost)();
    let cost = |messages, delays, saves| Cost {
        messages,
        delays,
        saves,
    };
    // Replicate and Stored, for each of two backups.
    let write = cost(4, 2, 3);
    assert_eq!(cost_of("primary_backup"), (write, Some(write)));
    // Prepare, Vote and Decide for each of two participants. The response is sent with Decide.
    assert_eq!(cost_of("two_phase"), (cost(6, 2, 6), None));
    // CanCommit, Vote, PreCommit, Ack, Decide.
    assert_eq!(cost_of("three_phase"), (cost(10, 4, 8), None));
    // Prepare, Granted, Accept, Accepted.
    assert_eq!(cost_of("scheme_one"), (cost(4, 4, 2), None));
    assert_eq!(cost_of("scheme_two"), (cost(4, 4, 3), None));
    // The same messages for each of three acceptors.
    assert_eq!(cost_of("paxos"), (cost(12, 4, 7), None));
    // Accept, Accepted, Chosen; before the first command Prepare and Promise, once for the leader.
    assert_eq!(
        cost_of("multi_paxos"),
        (cost(10, 2, 6), Some(cost(6, 2, 3)))
    );
    // Append, Appended, Committed; before the first command RequestVote, Vote and the first
    // Committed.
    assert_eq!(cost_of("raft"), (cost(12, 2, 6), Some(cost(6, 2, 3))));
}
