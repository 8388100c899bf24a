//! Tests the commands that `check-server` shares with `check`, and the referrals between them.

use crate::check;
use keepright_check::testing;
use keepright_check_server::CHECK_SERVER;
use keepright_engine::explore::registry::AnyCase;
use std::process::Command;

fn mutants() -> impl Iterator<Item = AnyCase> {
    let models = (CHECK_SERVER.models)().into_iter();
    models.flat_map(|model| model.mutants)
}

#[test]
fn printed_command_opens_the_same_bounds_mutant_and_invariants() {
    CHECK_SERVER.install();
    testing::assert_printed_commands_reopen();
}

#[test]
fn every_help_example_is_valid() {
    CHECK_SERVER.install();
    testing::assert_help_is_valid();
}

#[test]
fn default_searches_check_every_statement() {
    CHECK_SERVER.install();
    testing::assert_suite_is_consistent();
}

#[test]
fn every_mutant_has_a_good_counterexample() {
    CHECK_SERVER.install();
    testing::assert_counterexamples(mutants());
}

#[test]
fn explorer_shows_the_state_after_a_step_that_changes_nothing() {
    CHECK_SERVER.install();
    testing::assert_shows_idle_steps("service");
}

#[test]
fn reports_are_narrow_and_omit_the_models_of_check() {
    for arguments in ["list", "--verbose --max-states 10"] {
        let (text, _) = check(arguments);
        assert!(text.contains("writes_linearizable"), "{text}");
        for unwanted in ["paxos", "zk962", "no_trunc", "check run", "\nzab "] {
            assert!(!text.contains(unwanted), "{unwanted}: {text}");
        }
        testing::assert_narrow(text.split("INCOMPLETE").next().unwrap());
    }
}

#[test]
fn state_counts_do_not_depend_on_the_number_of_workers() {
    let [one, three] = ["", "--workers 3"].map(|workers| {
        let search = "run service --scenario locks --expirations 1 --json";
        let (text, code) = check(&format!("{search} {workers}"));
        assert_eq!(code, Some(0), "{text}");
        let report: serde_json::Value = serde_json::from_str(&text).unwrap();
        ["distinct", "generated", "depth"].map(|it| report["runs"][0][it].as_u64().unwrap())
    });
    assert_eq!(one, three);
}

#[test]
fn check_refers_to_this_program_for_its_commands_models_and_mutants() {
    let mut lines = Vec::new();
    for model in (CHECK_SERVER.models)() {
        lines.push(format!("run {}", model.name()));
        lines.push(format!("mutants {}", model.mutants[0].name));
    }
    lines.extend(["simulate", "merge", "explain", "explore simulation"].map(str::to_owned));
    let program = keepright_test_support::program("check");
    for line in lines {
        let output = Command::new(&program)
            .args(line.split(' '))
            .output()
            .unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            error.contains(&format!("check-server -- {line}")),
            "{line}: {error}"
        );
        assert_eq!(output.status.code(), Some(2), "{line}");
    }
}

#[test]
fn invalid_commands_are_rejected_with_a_hint() {
    CHECK_SERVER.install();
    for (line, expected) in [
        (
            "check-server live service --worst",
            "the bounded Zab models",
        ),
        (
            "check-server live zab --scenario locks",
            "--scenario does not apply",
        ),
        (
            "check-server run zab --scenario locks",
            "--scenario does not apply",
        ),
        (
            "check-server run service --timeouts 2",
            "--servers, --crashes, --snapshots, --unreduced",
        ),
        (
            "check-server run service --scenario nothing",
            "unknown scenario nothing; expected one of",
        ),
        (
            "check-server explore service --mutant nothing",
            "expected one of",
        ),
        ("check-server run servce", "check-server list"),
        ("check-server live disk", "check-server run disk"),
        ("check-server replay x --to 1", "only to journals"),
        ("check-server prove", "check -- prove"),
        ("check-server bugs zk962", "check -- bugs zk962"),
        ("check-server mutants zk962", "check bugs zk962"),
        ("check-server mutants no_trunc", "check -- mutants no_trunc"),
        (
            "check-server run paxos --timely",
            "check -- run paxos --timely",
        ),
    ] {
        let error = testing::error_of(line);
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn report_of_a_replica_lists_its_differences_from_a_server() {
    let (text, _) = crate::check("run replica --scenario sync --max-states 1");
    assert!(text.contains("flow_control=off"), "{text}");
}
