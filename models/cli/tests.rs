//! What is printed to be typed can be typed, and opens what it is said to open.

use super::*;
use crate::mutants::cases;
use crate::service;
use crate::zab::catalogue;
use clap::CommandFactory;
use explore::checked::Checked;

#[test]
fn the_command_line_is_consistent() {
    Cli::command().debug_assert();
}

/// What `check explore` would open with these words behind it.
fn opened(model: &str, flags: &str) -> (Option<String>, Option<Bounds>, Option<Options>) {
    let words = ["check", "explore", model].into_iter();
    let cli = Cli::try_parse_from(words.chain(flags.split_whitespace()));
    let cli = cli.unwrap_or_else(|error| panic!("{model} {flags}: {error}"));
    match cli.command {
        Some(Command::Explore { mutant, bounds, .. }) => (mutant, bounds.shared, bounds.service),
        _ => panic!("{model} {flags}: not the explorer"),
    }
}

#[test]
fn the_command_that_is_printed_opens_the_same_bounds_variant_and_invariant() {
    for (name, case) in cases::all() {
        let flags = case.environment().info().flags;
        let (mutant, bounds, options) = opened(case.model, &flags);
        let bounds = bounds::not_of_service(bounds, options).expect("bounds of the protocol");
        let again = select::to_explore(case.model, mutant.as_deref(), bounds).expect(name);
        let variant = again.zab.config.variant;
        assert_eq!(
            (again.bounds, variant),
            (case.bounds, case.variant),
            "{name}"
        );
        let checks = |property: &stateright::Property<_>| property.name == case.invariant;
        assert!(
            again.properties.iter().any(checks),
            "{name}: {}",
            case.invariant
        );
    }
    for spec in catalogue::ALL {
        for bounds in spec.bounds {
            let name = spec.setting.name;
            let (mutant, again, _) = opened(name, &spec.unmodified(*bounds).info().flags);
            assert_eq!((mutant, again), (None, Some(*bounds)), "{name} {bounds}");
        }
    }
}

#[test]
fn the_command_that_is_printed_opens_the_same_model_of_the_service() {
    for mutant in service::mutants::ALL {
        let case = mutant.case();
        let (name, bounds, options) = opened(service::NAME, &case.model().info().flags);
        let bounds = bounds::of_service(bounds, options).expect("bounds of the service");
        let again = select::service_to_explore(name.as_deref(), bounds).expect(mutant.name);
        let found = (again.bounds, again.mutant);
        assert_eq!(found, (case.bounds, case.mutant), "{}", mutant.name);
        let checks = |named: &explore::checked::InvariantIds| named.id == case.invariant;
        assert!(
            again.info().invariants.iter().any(checks),
            "{}",
            mutant.name
        );
    }
    for bounds in service::BOUNDS {
        let (_, again, options) = opened(service::NAME, &service::unmodified(*bounds).info().flags);
        let again = bounds::of_service(again, options).expect("bounds of the service");
        assert_eq!(again, Some(*bounds));
    }
}

#[test]
fn the_command_that_is_printed_opens_the_same_protocol_bounds_and_claim() {
    for kind in protocols::ALL {
        let card = kind.info();
        let mut all: Vec<_> = card.bounds.to_vec();
        all.extend([
            card.bounds[0].timeouts(0),
            card.bounds[0].partitions(2).timely(),
        ]);
        for bounds in all {
            let words = format!("check explore {} {}", card.name, bounds.flags());
            let cli = Cli::try_parse_from(words.split_whitespace()).expect(&words);
            let Some(Command::Explore { bounds: given, .. }) = cli.command else {
                panic!("{words}: not the explorer");
            };
            let again = bounds::of_protocol(&card, given.shared, given.others.as_ref());
            assert_eq!(again, Ok(Some(bounds)), "{words}");
        }
    }
}

/// The examples in the help of a command and its subcommands: a line that begins with its name.
fn examples(command: &clap::Command) -> Vec<String> {
    let help = command.get_after_help().map(ToString::to_string);
    let lines = help.iter().flat_map(|help| help.lines());
    let examples_here = lines.filter_map(|line| line.strip_prefix("  check"));
    // What an example is about stands after it.
    let command_line = |line: &str| format!("check{}", line.split("  ").next().unwrap_or(line));
    let mut all: Vec<_> = examples_here.map(command_line).collect();
    all.extend(command.get_subcommands().flat_map(examples));
    all
}

#[test]
fn every_example_of_the_help_is_a_command_line() {
    let examples = examples(&Cli::command());
    assert!(examples.len() > 20, "{examples:?}");
    for example in examples {
        let cli = Cli::try_parse_from(example.split_whitespace())
            .unwrap_or_else(|error| panic!("{example}: {error}"));
        let is_known = match cli.command {
            Some(Command::Run { scope, .. } | Command::Exact { scope, .. }) => {
                scope.plan().map(|_| ())
            }
            Some(Command::Live { options, .. }) => options.checks().map(|_| ()),
            Some(Command::Explore {
                model,
                mutant,
                bounds,
                ..
            }) => select::to_open(&model, mutant.as_deref(), bounds).map(|_| ()),
            _ => Ok(()),
        };
        is_known.unwrap_or_else(|error| panic!("{example}: {error}"));
    }
}

#[test]
fn a_bug_of_another_system_is_found_by_its_name() {
    for name in ["akka-raft32", "zk2901"] {
        let cli = Cli::try_parse_from(["check", "bugs", name]).expect(name);
        assert_eq!(cli.run(), Ok(true), "{name}");
    }
}

#[test]
fn what_cannot_be_is_refused_with_the_mistake_and_the_remedy() {
    for (line, words) in [
        ("check --threads 0", "at least 1"),
        ("check --max-time 0", "leave the option out"),
        ("check --max-states 1,000", "without separators"),
        ("check run zab --servers 0", "1..=6"),
        ("check run zab --writes 255", "0..=100"),
        (
            "check run nothing",
            "expected one of: election, zab, ensemble, replaced, alone, links, unbounded, service, primary_backup",
        ),
        ("check run zab --acceptors 3", "the other protocols alone"),
        ("check run paxos --servers 5", "--proposers and --acceptors"),
        ("check run paxos --acceptors 0", "1..=5"),
        (
            "check run paxos --wipes 1 --observers 1",
            "--proposers and --acceptors",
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
        ("check live paxos", "not a model of Zab"),
        ("check live service --worst", "the bounded Zab models"),
        ("check live zab --por", "from every state"),
        ("check run ensemble --por", "for the model zab"),
        ("check run zab --por --link-failures 1", "--por goes with"),
        ("check live zab --scenario locks", "the model service"),
        ("check run ensembel", "did you mean ensemble?"),
        ("check mutants no_trunk", "did you mean no_trunc?"),
        ("check mutants zk962", "check bugs zk962"),
        ("check mutants etcd13766", "check bugs etcd13766"),
        ("check bugs etcd13767", "did you mean etcd13766?"),
        ("check bugs no_trunc", "check mutants no_trunc"),
        ("check muatnts", "'mutants'"),
        ("check bugs --svg x", "check bugs NAME"),
        ("check live zab --json", "unexpected argument"),
        ("check run --writes 1", "bounds need a model"),
        ("check run zab --wipes 1", "--observers"),
        ("check run zab --disk-errors 1", "--pending-saves"),
        ("check run zab --epochs 2", "the model unbounded alone"),
        ("check run unbounded --crashes 1", "has no budgets"),
        ("check run unbounded --snapshots 2", "has no budgets"),
        ("check run unbounded --observers 1", "add --epochs 2"),
        (
            "check run unbounded --election --max-in-flight 1",
            "nothing else",
        ),
        ("check live unbounded --crashes 1", "only --pending-saves"),
        ("check live zab --mutant no_trunc", "the model unbounded"),
        ("check live alone", "no default bounds"),
        (
            "check live --mutant nothing",
            "unknown mutant nothing; expected one of",
        ),
        ("check live --epochs 0", "1..=40"),
        ("check induct --epochs 4", "1..=3"),
        (
            "check induct --mutant nothing",
            "unknown mutant nothing; expected one of",
        ),
        ("check run ensemble --malformed-votes 2", "at most 1"),
        ("check run zab --scenario locks", "the model service"),
        (
            "check run service --timeouts 2",
            "--servers, --crashes, --snapshots and --unreduced",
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
        ("check --record x run zab", "cannot be used with"),
    ] {
        let error = match Cli::try_parse_from(line.split_whitespace()) {
            Err(error) => error.to_string(),
            Ok(cli) => cli.run().expect_err(line),
        };
        assert!(error.contains(words), "{line}: {error}");
    }
}
