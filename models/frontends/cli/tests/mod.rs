//! Tests that the commands that `check` prints are valid, and that invalid commands get useful
//! errors.

mod evidence;
mod specification;
mod traces;

use super::*;
use crate::registry::find_mutant;
use explore::checked::ModelInfo;

#[test]
fn command_definition_is_consistent() {
    help::abridge(Cli::command()).debug_assert();
}

#[test]
fn printed_command_opens_the_same_bounds_mutant_and_invariants() {
    let mut command = Cli::command();
    let mut assert_reopens = |info: ModelInfo| {
        let line = format!("check explore {} {}", info.name, info.flags);
        let matches = command.try_get_matches_from_mut(line.split_whitespace());
        let cli = Cli::from_arg_matches(&matches.expect(&line)).expect(&line);
        let Some(Command::Explore { mutant, bounds, .. }) = cli.command else {
            panic!("{line}: not the explorer");
        };
        let again = select::open(info.name, mutant.as_deref(), &bounds.flags);
        let again = again.expect(&line).model_info();
        assert_eq!(again.heading(), info.heading());
        assert_eq!(again.flags, info.flags);
        let mut invariants = info.invariants.iter();
        assert!(invariants.all(|it| again.invariants.contains(it)), "{line}");
    };
    for model in registry::all() {
        for configuration in &model.recorded {
            assert_reopens(configuration.unmodified().model_info());
        }
        for case in model.cases() {
            assert_reopens(case.exploration().model_info());
        }
    }
    for kind in protocols::ALL.iter() {
        let first = kind.info.bounds[0];
        for bounds in [first.timeouts(0), first.partitions(2).timely()] {
            assert_reopens(kind.within(bounds).unmodified().model_info());
        }
        for claimed in kind.claims(None) {
            assert_reopens(claimed.case.exploration().model_info());
        }
    }
}

/// Returns the example command lines in the help of `command` and its subcommands.
fn examples(command: &clap::Command) -> Vec<String> {
    let help = command.get_after_help().map(ToString::to_string);
    let lines = help.iter().flat_map(|help| help.lines());
    let examples_here = lines.filter_map(|line| line.strip_prefix("  check"));
    // Two spaces separate an example from its description.
    let command_line = |line: &str| format!("check{}", line.split("  ").next().unwrap_or(line));
    let mut all: Vec<_> = examples_here.map(command_line).collect();
    all.extend(command.get_subcommands().flat_map(examples));
    all
}

#[test]
fn every_help_example_is_valid() {
    let examples = examples(&Cli::command());
    assert!(examples.len() > 20, "{examples:?}");
    examples.iter().for_each(|example| assert_valid(example));
}

/// Asserts that a command line parses, and that its model, bounds and names exist.
fn assert_valid(example: &str) {
    let cli = Cli::try_parse_from(example.split_whitespace())
        .unwrap_or_else(|error| panic!("{example}: {error}"));
    let is_known = match cli.command {
        Some(Command::Run { scope, .. } | Command::Exact { scope, .. }) => scope.plan().map(|_| ()),
        Some(Command::Bugs(bugs::Bugs {
            name: Some(name), ..
        })) => zab_models::bugs::find(&name)
            .map(|_| ())
            .ok_or(Error::Usage(name)),
        Some(Command::Mutants(mutants::Mutants {
            name: Some(name), ..
        })) => find_mutant(&name).map(|_| ()).ok_or(Error::Usage(name)),
        Some(Command::Live { options, .. }) => options.checks().map(|_| ()),
        Some(Command::Explore {
            model: Some(model),
            mutant,
            bounds,
            ..
        }) => select::open(&model, mutant.as_deref(), &bounds.flags).map(|_| ()),
        _ => Ok(()),
    };
    is_known.unwrap_or_else(|error| panic!("{example}: {error}"));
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
        ("check live service --worst", "the bounded Zab models"),
        ("check live zab --por", "from every state"),
        ("check run ensemble --por", "for the models zab"),
        ("check run zab --por --link-failures 1", "--por goes with"),
        (
            "check live zab --scenario locks",
            "--scenario does not apply",
        ),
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
        ("check run zab --epochs 2", "--epochs does not apply"),
        (
            "check run unbounded --crashes 1",
            "--crashes does not apply",
        ),
        ("check run unbounded --snapshots 2", "has no budgets"),
        ("check run unbounded --observers 1", "add --epochs 2"),
        (
            "check run unbounded --election --max-in-flight 1",
            "nothing else",
        ),
        ("check live unbounded --servers 5", "only --pending-saves"),
        ("check live zab --mutant no_trunc", "the model unbounded"),
        ("check live alone", "no default bounds"),
        (
            "check live --mutant nothing",
            "unknown mutant nothing; expected one of",
        ),
        ("check live --epochs 0", "1..=40"),
        ("check run ensemble --malformed-votes 2", "at most 1"),
        (
            "check run zab --scenario locks",
            "--scenario does not apply",
        ),
        (
            "check run service --timeouts 2",
            "--servers, --crashes, --snapshots, --unreduced",
        ),
        (
            "check run service --scenario nothing",
            "unknown scenario nothing; expected one of",
        ),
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
        ("check explore service --mutant nothing", "expected one of"),
        ("check --record x", "--all"),
        ("check list no_such_entry", "nothing matches"),
        ("check --record x run zab", "cannot be used with"),
    ] {
        let error = match Cli::try_parse_from(line.split_whitespace()) {
            Err(error) => error.to_string(),
            Ok(cli) => cli.run().expect_err(line).to_string(),
        };
        assert!(error.contains(expected), "{line}: {error}");
    }
}

#[test]
fn reference_page_matches_the_help() {
    use support::reference::{add_sections, assert_up_to_date, help_block};

    const INTRODUCTION: &str = "\
# Commands of check

<!-- Generated by `UPDATE_DOCS=1 cargo test -p keepright-check --lib reference`. Do not edit. -->

This page contains the complete help of every command. Install the program with
`cargo install --path models/frontends/cli`, or run it in a clone with
`cargo run --release --bin check --`.
";
    let mut program = help::abridge(Cli::command());
    program.build();
    let mut page = INTRODUCTION.to_owned() + &help_block(&program);
    add_sections(&mut page, &program, "## `check");
    assert_up_to_date("check.md", &page);
}
