//! Tests that the commands that `check` prints are valid, and that invalid commands get useful
//! errors.

mod corpus;
mod traces;

use super::*;

#[test]
fn printed_command_opens_the_same_bounds_mutant_and_invariants() {
    testing::assert_printed_commands_reopen();
}

#[test]
fn every_help_example_is_valid() {
    testing::assert_help_is_valid();
}

#[test]
fn default_report_states_or_excludes_every_promise() {
    let mut sentences = Vec::from_iter(CHECK.outline.statements.iter().map(|it| it.text));
    sentences.extend(CHECK.outline.not_covered);
    let text = sentences.concat().to_lowercase().replace(' ', "_");
    let promises =
        std::fs::read_to_string(keepright_test_support::root().join("spec/promises.md")).unwrap();
    let promises = promises.split(". **`").skip(1);
    let names = Vec::from_iter(promises.filter_map(|it| it.split('`').next()));
    assert!(names.contains(&"one_ensemble"));
    assert!(names.iter().all(|name| text.contains(name)), "{names:?}");
}

#[test]
fn default_searches_check_every_statement() {
    testing::assert_suite_is_consistent();
}

#[test]
fn invalid_commands_are_rejected_with_a_hint() {
    for (line, expected) in [
        ("check --threads 0", "at least 1"),
        ("check --max-time 0", "omit the option"),
        ("check --max-states 1,000", "without separators"),
        ("check run zab --servers 0", "1..=6"),
        ("check run zab --writes 255", "0..=100"),
        (
            "check run nothing",
            "expected one of: election, zab, reconfig, ensemble, replaced, joining, bootstrap",
        ),
        ("check run zab --acceptors 3", "--acceptors does not apply"),
        ("check run paxos --servers 5", "--proposers, --acceptors"),
        ("check run paxos --acceptors 0", "1..=5"),
        (
            "check run paxos --wipes 1 --observers 1",
            "--proposers, --acceptors",
        ),
        ("check run scheme_one --acceptors 3", "one acceptor"),
        (
            "check run two_phase --proposers 2",
            "--servers and --writes",
        ),
        (
            "check run paxos --claim nothing",
            "expected one of: paxos_duel",
        ),
        (
            "check explore paxos --mutant nothing",
            "expected one of: paxos_own_value",
        ),
        (
            "check explore paxos --claim nothing",
            "expected one of: paxos_duel",
        ),
        ("check live paxos --crashes 1", "use check run paxos"),
        ("check live zab --por", "from every state"),
        ("check run reconfig --por", "whole phases"),
        ("check run lifecycle --life lon", "did you mean long?"),
        ("check run lifecycle --servers 2", "--servers 3 or more"),
        (
            "check run zab --invariant agrement",
            "did you mean agreement?",
        ),
        ("check run ensembel", "did you mean ensemble?"),
        ("check mutants no_trunk", "did you mean no_trunc?"),
        ("check mutants zk962", "check bugs zk962"),
        ("check bugs zk49255", "did you mean zk4925?"),
        ("check bugs no_trunc", "check mutants no_trunc"),
        ("check spawn zap", "did you mean zab?"),
        ("check muatnts", "'mutants'"),
        ("check bugs --svg x", "check bugs NAME"),
        ("check live zab --json", "unexpected argument"),
        ("check run --writes 1", "bounds need a model"),
        ("check run zab --wipes 1", "--observers"),
        ("check run zab --disk-errors 1", "--pending-saves"),
        ("check live --fair --servers 5", "at most three"),
        ("check live zab --fair", "the model production"),
        ("check live --mutant no_trunc", "--fair"),
        ("check live alone", "no default bounds"),
        (
            "check live --fair --mutant nothing",
            "unknown mutant nothing; expected one of",
        ),
        ("check run ensemble --malformed-votes 2", "at most 1"),
        ("check live nothing", "expected one of"),
        (
            "check mutants nothing",
            "unknown mutant nothing; expected one of",
        ),
        ("check bugs nothing", "unknown bug nothing; expected one of"),
        (
            "check explore zab --mutant nothing",
            "unknown mutant of zab nothing; expected one of",
        ),
        ("check run --crashes 1 disk", "check-server -- run disk"),
        (
            "check run replica --ticks 1",
            "check-server -- run replica --ticks 1",
        ),
        (
            "check bugs watch_kept",
            "check-server -- mutants watch_kept",
        ),
        ("check mutants lineage_after_history", "unknown mutant"),
        ("check replay .", "check-server -- replay"),
        ("check list no_such_entry", "nothing matches"),
        ("check --all run zab", "cannot be used with"),
    ] {
        let error = testing::error_of(line);
        assert!(error.contains(expected), "{line}: {error}");
    }
}
